//! Who is on which network, and what they are called there. Filled by whoever plugs containers in and by whoever
//! follows the cluster's services; the server only reads it.

use std::{
    collections::{BTreeSet, HashMap},
    net::IpAddr,
    sync::Arc,
};

use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::sync::watch;

use super::records::{Owner, Records};
use crate::teams::Teams;

/// A network as the server sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Zone {
    /// The network's name: `web` on the network `front` is also found as `web.front`.
    pub name: String,
    /// The host's addresses on it, where questions are answered.
    pub gateways: Vec<IpAddr>,
    /// Nothing outside is reached from it: who is only on such networks learns no names but theirs.
    pub internal: bool,
}

/// A container of this host on a network.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Member {
    /// Id of the container; the same on all its networks.
    pub owner: String,
    /// Its addresses on this network. It is known by them when it asks.
    pub addresses: Vec<IpAddr>,
    /// By which others find it: name, short id, aliases. The first is what a reverse look-up gives.
    pub names: Vec<String>,
    /// Name servers that it wants asked instead of the host's.
    pub resolvers: Vec<IpAddr>,
    /// Domains in which a name of one word is looked for that nobody here has, instead of the host's.
    pub search: Option<Vec<String>>,
    /// Names of others, and what it calls them besides.
    pub links: Vec<(String, String)>,
}

/// All names of this host's networks; cheap to clone, every clone is the same directory. Calls wait for nothing but each
/// other, can be repeated, and come in any order. Names are compared without regard to case.
#[derive(Debug, Clone)]
pub struct Directory {
    tables: Arc<RwLock<Tables>>,
    gateways: watch::Sender<BTreeSet<IpAddr>>,
    is_complete: watch::Sender<bool>,
}

impl Default for Directory {
    fn default() -> Self {
        let gateways = watch::Sender::new(BTreeSet::new());
        Self { tables: Arc::default(), gateways, is_complete: watch::Sender::new(false) }
    }
}

#[derive(Debug, Default)]
struct Tables {
    networks: HashMap<String, Records>,
    /// Containers by address.
    askers: HashMap<IpAddr, String>,
    containers: HashMap<String, Container>,
    teams: Arc<Teams>,
}

#[derive(Debug, Default)]
struct Container {
    /// In the order of joining, with the addresses there.
    networks: Vec<(String, Vec<IpAddr>)>,
    resolvers: Arc<[IpAddr]>,
    search: Option<Arc<[String]>>,
    links: Vec<(String, String)>,
}

impl Container {
    /// The name by which everybody knows what it asks for.
    fn meant<'a>(&'a self, subject: Subject<'a>) -> Subject<'a> {
        let Subject::Name(name) = subject else { return subject };
        let link = self.links.iter().find(|(_, alias)| alias.eq_ignore_ascii_case(name));
        Subject::Name(link.map_or(name, |(other, _)| other))
    }
}

/// What is asked for.
#[derive(Debug, Clone, Copy)]
pub(super) enum Subject<'a> {
    /// Addresses of a name: lower case, no dot at the end.
    Name(&'a str),
    /// The name of an address.
    Address(IpAddr),
}

/// What the directory says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Found {
    /// Who asks is neither a container on a network nor this host.
    Stranger,
    /// The name is there; it may have no address just now.
    Addresses(Vec<IpAddr>),
    /// The name of the address.
    Name(String),
    /// Not ours; these may know.
    Elsewhere(Servers),
}

/// Who is asked for names that are not ours.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Servers {
    /// Nobody: nothing of the question leaves this host.
    Nobody,
    /// The host's resolvers.
    Host,
    /// The container's own list.
    These(Arc<[IpAddr]>),
}

impl Directory {
    /// All is known again that the agent before knew. Questions that have waited for this one are answered from now on:
    /// before that the answer could be that there is no such name.
    pub fn complete(&self) {
        self.is_complete.send_replace(true);
    }

    /// Returns after [`Directory::complete`].
    pub(super) async fn completed(&self) {
        // The sender is a part of this very call.
        let _ = self.is_complete.subscribe().wait_for(|is_complete| *is_complete).await;
    }

    /// Makes the network known, or changes it. Its names stay.
    pub fn set_network(&self, network: &str, zone: Zone) {
        let mut tables = self.write();
        tables.networks.entry(network.to_owned()).or_default().set_zone(zone);
        self.announce(&tables);
    }

    /// Forgets the network with all that is on it.
    pub fn remove_network(&self, network: &str) {
        let mut tables = self.write();
        tables.networks.remove(network);
        let members: Vec<String> = tables
            .containers
            .iter()
            .filter(|(_, container)| container.networks.iter().any(|(name, _)| name == network))
            .map(|(owner, _)| owner.clone())
            .collect();
        for owner in members {
            tables.unplug(network, &owner);
        }
        self.announce(&tables);
    }

    /// Puts a container on a network, or changes how it is there.
    pub fn join(&self, network: &str, member: Member) {
        let mut tables = self.write();
        let Member { owner, addresses, names, resolvers, search, links } = member;
        let container = tables.containers.entry(owner.clone()).or_default();
        container.resolvers = resolvers.into();
        container.search = search.map(Into::into);
        container.links = links.into_iter().map(|(name, alias)| (name.to_ascii_lowercase(), alias)).collect();
        let before = match container.networks.iter_mut().find(|(name, _)| name == network) {
            Some((_, there)) => std::mem::replace(there, addresses.clone()),
            None => {
                container.networks.push((network.to_owned(), addresses.clone()));
                Vec::new()
            }
        };
        tables.forget_askers(&owner, &before);
        tables.askers.extend(addresses.iter().map(|address| (*address, owner.clone())));
        let names = names.into_iter().map(|name| (name, addresses.clone())).collect();
        tables.networks.entry(network.to_owned()).or_default().set(Owner::Container(owner.into()), names);
    }

    /// Takes a container off a network.
    pub fn leave(&self, network: &str, owner: &str) {
        let mut tables = self.write();
        if let Some(records) = tables.networks.get_mut(network) {
            records.set(Owner::Container(owner.into()), Vec::new());
        }
        tables.unplug(network, owner);
    }

    /// Says what a service is called on a network and which addresses that gives: its own, those of its tasks, of each
    /// slot. Replaces what this owner had there; an empty list takes it away. A name without addresses exists and is
    /// asked of nobody else.
    pub fn set_names(&self, network: &str, owner: &str, names: Vec<(String, Vec<IpAddr>)>) {
        let mut tables = self.write();
        tables.networks.entry(network.to_owned()).or_default().set(Owner::Service(owner.into()), names);
    }

    /// Sets who resolves whom on the ingress network.
    pub fn set_teams(&self, teams: Arc<Teams>) {
        self.write().teams = teams;
    }

    /// What who has the address `source` is told.
    pub(super) fn find(&self, source: IpAddr, subject: Subject<'_>) -> Found {
        let tables = self.read();
        let find_on = |network: &String, subject: Subject<'_>| {
            let teams = (*network == tables.teams.network).then_some(&*tables.teams);
            tables.networks.get(network)?.find(subject, source, teams)
        };
        let Some(owner) = tables.askers.get(&source) else {
            // The host itself asks from the very address that it asks.
            return match tables.networks.iter().find(|(_, records)| records.is_gateway(source)) {
                Some((network, records)) => {
                    find_on(network, subject).unwrap_or(Found::Elsewhere(match records.is_internal() {
                        true => Servers::Nobody,
                        false => Servers::Host,
                    }))
                }
                None => Found::Stranger,
            };
        };
        let Some(container) = tables.containers.get(owner) else { return Found::Stranger };
        let subject = container.meant(subject);
        let networks = || container.networks.iter().filter_map(|(name, _)| tables.networks.get(name));
        let find = |subject: Subject<'_>| {
            container.networks.iter().find_map(|(network, _)| find_on(network, subject))
        };
        if let Some(found) = find(subject) {
            return found;
        }
        // This host reaches every container, and must not carry a team's questions to those of others.
        let is_team = tables.teams.at(source).is_some_and(|service| service.is_team);
        let is_foreign = |address: IpAddr| {
            tables.networks.values().any(|records| records.has(address))
                && find(Subject::Address(address)).is_none()
        };
        let allowed =
            container.resolvers.iter().filter(|resolver| !(is_team && is_foreign(resolver.to_canonical())));
        // This host asks for the container, and only containers reach a virtual IP.
        let reachable = allowed.flat_map(|resolver| {
            networks()
                .find_map(|records| records.tasks_behind(*resolver))
                .unwrap_or(std::slice::from_ref(resolver))
        });
        Found::Elsewhere(match networks().all(Records::is_internal) {
            true => Servers::Nobody,
            false if container.resolvers.is_empty() => Servers::Host,
            false => Servers::These(reachable.copied().collect()),
        })
    }

    /// Where who has this address looks for names of one word; `None`: where the host does.
    pub(super) fn search(&self, source: IpAddr) -> Option<Arc<[String]>> {
        let tables = self.read();
        tables.containers.get(tables.askers.get(&source)?)?.search.clone()
    }

    /// Whether who has this address gets answers.
    pub(super) fn knows(&self, source: IpAddr) -> bool {
        self.read().askers.contains_key(&source) || self.is_gateway(source)
    }

    /// Whether this is an address of ours: asking it would lead back here.
    pub(super) fn is_gateway(&self, address: IpAddr) -> bool {
        self.gateways.borrow().contains(&address)
    }

    /// Where questions are to be answered, and every change of that.
    pub(super) fn gateways(&self) -> watch::Receiver<BTreeSet<IpAddr>> {
        self.gateways.subscribe()
    }

    fn announce(&self, tables: &Tables) {
        let now: BTreeSet<IpAddr> =
            tables.networks.values().flat_map(|records| records.gateways().iter().copied()).collect();
        self.gateways.send_if_modified(|known| {
            let changed = *known != now;
            *known = now;
            changed
        });
    }

    fn read(&self) -> RwLockReadGuard<'_, Tables> {
        self.tables.read()
    }

    fn write(&self) -> RwLockWriteGuard<'_, Tables> {
        self.tables.write()
    }
}

impl Tables {
    fn unplug(&mut self, network: &str, owner: &str) {
        let Some(container) = self.containers.get_mut(owner) else { return };
        let place = container.networks.iter().position(|(name, _)| name == network);
        let Some((_, addresses)) = place.map(|place| container.networks.remove(place)) else { return };
        if container.networks.is_empty() {
            self.containers.remove(owner);
        }
        self.forget_askers(owner, &addresses);
    }

    /// An address may belong to the next container already.
    fn forget_askers(&mut self, owner: &str, addresses: &[IpAddr]) {
        for address in addresses {
            if self.askers.get(address).is_some_and(|holder| holder == owner) {
                self.askers.remove(address);
            }
        }
    }
}
