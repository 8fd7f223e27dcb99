//! The host's packet filter table: translation of published ports and virtual addresses, masquerade, and what keeps
//! containers from being reached any other way. Spoken to over netlink in process; no `nft` program is run.
//!
//! Everything is one table of family `inet`, so removing the table removes all of it. What changes while the agent
//! runs is elements of sets and maps; each change is one atomic transaction of what differs: packets see the old
//! state or the new one, established connections see neither. An agent that comes later reads the elements back and
//! touches only what is to be otherwise.
//!
//! Other tables on the host are left alone, but for those that would refuse everything of containers (`firewall`): in
//! nftables a packet must pass every table.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;

use ipnet::IpNet;

use self::attribute::Attributes;
use self::batch::Sees;
use self::entry::Key;
use self::set::Set;
use self::socket::Socket;
use self::state::{Change, State};
use self::turns::Turns;
use super::error::NetworkError;
use super::port::HostPorts;
use super::sysctl;
use crate::relay::Targets;

mod asleep;
mod attribute;
pub(crate) mod base;
mod batch;
mod connections;
pub(crate) mod entry;
pub(crate) mod expression;
mod firewall;
mod networks;
mod overlay;
mod published;
pub(crate) mod set;
mod socket;
mod spoof;
pub(crate) mod state;
mod teams;
mod track;
mod turns;
pub(crate) mod underlay;
mod unfiltered;

pub use connections::{Inbound, inbound};
pub(crate) use connections::{Orphan, Tuple, orphans, untrack};
pub(crate) use entry::octets;
pub use networks::{BridgeRules, OverlayRules};
pub use spoof::Sender;
pub(super) use track::stale;
pub use underlay::UnderlayRules;

/// The name of the table of the default bridge; other bridges' tables carry their name too, so that two agents
/// on one host do not share a table.
const TABLE: &str = "roadstead";
const DEFAULT_BRIDGE: &str = "roadstead0";

/// Attribute numbers of listings (`NFTA_RULE_*`, `NFTA_SET_ELEM_LIST_*`).
const RULE_CHAIN: u16 = 2;
const RULE_USER_DATA: u16 = 7;
const ELEMENTS: u16 = 3;

/// The table of one agent, in the network namespace of the thread that opened it.
#[derive(Debug)]
pub(crate) struct Filter {
    socket: Socket,
    sees: Sees,
    table: String,
    state: State,
    /// Whether the rules for networks of the cluster are there.
    has_overlays: bool,
    /// Subnets of the bridges whose containers go out under their own addresses.
    routed: BTreeSet<IpNet>,
    removed: bool,
    /// See [`Filter::tells_unanswered`]; `None` before it was tried.
    tells_unanswered: Option<bool>,
}

impl Filter {
    /// Makes the table or adopts the one that is there: base rules are replaced by this version's, all else stays as
    /// it is until it is set. The table has its name from the agent's first bridge.
    pub(super) fn open(bridge: &str) -> Result<Self, NetworkError> {
        let mut filter = Self::found(bridge, Sees::Inet)?;
        filter.has_overlays = !filter.state.keys(&networks::OVERLAYS).is_empty();
        filter
            .commit(&Change::default(), true)
            .map_err(|error| filter.failed("write the base rules", error))?;
        filter.remove_predecessor();
        Ok(filter)
    }

    /// The table as it is now, if it is there.
    fn found(bridge: &str, sees: Sees) -> Result<Self, NetworkError> {
        let table = match bridge {
            DEFAULT_BRIDGE => TABLE.to_owned(),
            bridge => format!("{TABLE}-{bridge}"),
        };
        let socket = Socket::open().map_err(|source| NetworkError::Filter {
            action: "open the packet filter",
            table: table.clone(),
            source,
        })?;
        let state = State::default();
        let has_overlays = false;
        let routed = BTreeSet::new();
        let removed = false;
        let tells_unanswered = None;
        let mut filter = Self { socket, sees, table, state, has_overlays, routed, removed, tells_unanswered };
        filter.read_back().map_err(|error| filter.failed("list the existing rules", error))?;
        Ok(filter)
    }

    /// Makes the kernel serve exactly these ports, whatever it served before.
    pub(super) fn set_ports<'a>(
        &mut self,
        ports: impl Iterator<Item = (HostPorts, &'a Targets)>,
    ) -> Result<(), NetworkError> {
        let change = |filter: &mut Self| {
            let mut wanted = State::default();
            for (ports, targets) in ports {
                filter.state.publish(&mut wanted, ports, targets)?;
            }
            filter.replace(filter.state.keys(&published::SETS), wanted)
        };
        change(self).map_err(|error| self.failed("change the published ports", error))
    }

    /// Leads connections to each virtual address to its targets in turn; one without targets leads nowhere. Others
    /// stay as they are, unless these are `all` there are.
    pub(super) fn set_services(
        &mut self,
        services: &[(IpAddr, Vec<IpAddr>)],
        all: bool,
    ) -> Result<(), NetworkError> {
        let change = |filter: &mut Self| {
            let sets = [Set::Services4, Set::Services6];
            let key =
                |address: IpAddr| Key::new(sets[usize::from(address.is_ipv6())], entry::octets(address));
            let mut wanted = State::default();
            for (address, targets) in services.iter().filter(|(_, targets)| !targets.is_empty()) {
                let targets = targets.iter().map(|target| (*target, 0)).collect();
                filter.state.take_turns(&mut wanted, key(*address), turns::Kind::Addresses, &targets)?;
            }
            let old = if all {
                filter.state.keys(&sets)
            } else {
                services.iter().map(|(address, _)| key(*address)).collect()
            };
            filter.replace(old, wanted)
        };
        change(self).map_err(|error| self.failed("change the virtual addresses", error))
    }

    /// Writes everything again if somebody flushed the table or the whole rule set; else does nothing.
    pub(super) fn restore(&mut self) -> Result<(), NetworkError> {
        if self.removed {
            return Ok(());
        }
        let mut rules = 0u32;
        let list = |sequence| batch::list_rules(self.sees, &self.table, Some(base::NEVER_EMPTY), sequence);
        let listed = self.socket.request(list, |_| rules += 1);
        let restored = match listed {
            Ok(()) if rules > 0 => Ok(()),
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => self.write_again(),
        };
        restored.map_err(|error| self.failed("restore the rules", error))
    }

    /// Lets what containers send and are sent pass the host's own firewall as well, if it has one.
    pub(super) fn pass_firewalls(&mut self, containers: &[&str]) -> io::Result<()> {
        if self.removed {
            return Ok(());
        }
        let ours = firewall::Ours { table: &self.table, containers, ports: &self.node_ports() };
        firewall::pass(&mut self.socket, &ours)
    }

    /// The kernel's number of the socket that all changes of this table come from.
    pub(super) fn port(&self) -> u32 {
        self.socket.port
    }

    /// Bytes that the kernel was told since this was opened.
    pub(super) fn told(&self) -> u64 {
        self.socket.sent
    }

    /// Removes the table with everything in it, for good.
    pub(super) fn remove(&mut self) -> Result<(), NetworkError> {
        let ours = firewall::Ours { table: &self.table, containers: &[], ports: &self.node_ports() };
        if self.sees == Sees::Inet
            && let Err(error) = firewall::leave(&mut self.socket, &ours)
        {
            tracing::warn!(%error, "cannot remove the agent's rules from the host's firewall");
        }
        self.removed = true;
        self.state = State::default();
        let mut batch = self.socket.batch(self.sees, &self.table);
        batch.delete_table();
        match self.socket.commit(batch) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(self.failed("delete the rules", error))
            }
            _ => Ok(()),
        }
    }

    /// Makes `wanted` of all that `old` names, in one transaction of what differs.
    fn replace(&mut self, old: Vec<Key>, wanted: State) -> io::Result<()> {
        let change = self.state.change(old, wanted);
        if change.is_empty() {
            return Ok(());
        }
        match self.commit(&change, false) {
            Err(error) if error.kind() == io::ErrorKind::NotFound || socket::was_lost(&error) => {
                self.write_again()?;
                self.commit(&change, false)?;
            }
            result => result?,
        }
        self.state.apply(change);
        Ok(())
    }

    fn write_again(&mut self) -> io::Result<()> {
        tracing::warn!(
            table = self.table,
            "the nftables rules were flushed by another program, or a reply of the kernel was lost; restoring them"
        );
        // What is left of it may be half of it.
        let mut batch = self.socket.batch(self.sees, &self.table);
        batch.add_table();
        batch.delete_table();
        self.write(&mut batch, &self.state.whole(), true);
        self.socket.commit(batch)?;
        self.forget_unfiltered();
        Ok(())
    }

    fn commit(&mut self, change: &Change, with_base: bool) -> io::Result<()> {
        let mut batch = self.socket.batch(self.sees, &self.table);
        self.write(&mut batch, change, with_base);
        self.socket.commit(batch)
    }

    fn write(&self, batch: &mut batch::Batch, change: &Change, with_base: bool) {
        match self.sees {
            Sees::Bridge if with_base => spoof::write(batch),
            _ if with_base => {
                base::write(batch, !sysctl::bridges_filter_ipv6());
                if self.has_overlays {
                    overlay::write(batch);
                }
            }
            _ => {}
        }
        change.write(batch);
    }

    /// Makes connection tracking forget flows whose translation is out of date.
    pub(super) fn forget(&mut self, stale: &[track::Stale]) {
        for flows in stale {
            if matches!(flows, track::Stale::Unanswered(..)) && !self.tells_unanswered() {
                continue;
            }
            let request = |sequence| batch::delete_flows(flows.family(), &flows.attributes(), sequence);
            let deleted = match self.socket.request(request, |_| {}) {
                Err(error)
                    if matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported) =>
                {
                    self.forget_one_by_one(*flows)
                }
                deleted => deleted,
            };
            match deleted {
                // There are none.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                // Everything is as wanted already: those flows end by themselves once their clients are silent for
                // two minutes.
                Err(error) => tracing::warn!(?flows, %error, "cannot delete stale conntrack entries"),
                Ok(()) => {}
            }
        }
    }

    /// Whether the kernel can forget connections that are not answered, and no others.
    fn tells_unanswered(&mut self) -> bool {
        let socket = &mut self.socket;
        *self.tells_unanswered.get_or_insert_with(|| {
            let request = |sequence| batch::delete_flows(expression::Family::Ipv4, &track::trial(), sequence);
            socket.request(request, |_| {}).is_err_and(|error| error.kind() == io::ErrorKind::InvalidInput)
        })
    }

    /// For kernels that cannot delete by a filter, such as Linux 6.1.
    fn forget_one_by_one(&mut self, flows: track::Stale) -> io::Result<()> {
        let family = flows.family();
        // Their filter is trusted to shorten lists of IPv4 only.
        let filter = if family == expression::Family::Ipv4 { flows.attributes() } else { Default::default() };
        self.forget_listed(family, &filter, |flow| flows.exactly(flow))
    }

    /// Lists the flows that fit `filter`, and deletes those for which `request` gives the attributes.
    fn forget_listed(
        &mut self,
        family: expression::Family,
        filter: &Attributes,
        request: impl Fn(&[u8]) -> Option<Attributes>,
    ) -> io::Result<()> {
        let mut found = Vec::new();
        let list = |sequence| batch::list_flows(family, filter, sequence);
        self.socket.request(list, |flow| found.extend(request(flow)))?;
        for flow in found {
            match self.socket.request(|sequence| batch::delete_flows(family, &flow, sequence), |_| {}) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    fn read_back(&mut self) -> io::Result<()> {
        let state = &mut self.state;
        let mut is_there = false;
        self.socket.request(
            |sequence| batch::list_rules(self.sees, &self.table, None, sequence),
            |rule| {
                is_there = true;
                let chain = attribute::find(rule, RULE_CHAIN).and_then(attribute::text);
                let comment = attribute::find(rule, RULE_USER_DATA).and_then(batch::decode_comment);
                let chain = chain.and_then(turns::number);
                state.turns.extend(chain.zip(comment.and_then(Turns::parse)));
            },
        )?;
        for set in Set::ALL.iter().filter(|set| is_there && set.of() == self.sees) {
            let list = |sequence| batch::list_elements(self.sees, &self.table, *set, sequence);
            let listed = self.socket.request(list, |message| {
                let elements = attribute::find(message, ELEMENTS).unwrap_or_default();
                let decoded =
                    attribute::each(elements).filter_map(|(_, element)| entry::decode(*set, element));
                state.entries.extend(decoded);
            });
            match listed {
                // A version before this one had no such set.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                result => result?,
            }
        }
        Ok(())
    }

    /// Versions before this one had a table of family `ip`, which would translate ports too, and rules in a chain of Docker's.
    fn remove_predecessor(&mut self) {
        if let Err(error) = firewall::remove_predecessor(&mut self.socket, &self.table) {
            tracing::warn!(%error, "cannot remove the rules of an earlier version from Docker's chain DOCKER-USER");
        }
        let mut batch = self.socket.batch(Sees::Ipv4, &self.table);
        batch.delete_table();
        // It is not there, as a rule.
        let _ = self.socket.commit(batch);
    }

    fn failed(&self, action: &'static str, source: io::Error) -> NetworkError {
        NetworkError::Filter { action, table: self.table.clone(), source }
    }
}
