//! The networks of this host by name: records, and the interface of each.
//!
//! # Vocabulary
//! - `bridge`, `host` and `none` are **always there** and in no record; `bridge` is what the engine was opened with.
//! - All others have a **record**, by id. A bridge's interface is called after the id and is in the interface group of
//!   its engine.
//!
//! # Lifecycle
//! [`Networks::create`] makes the interface, then the record; [`Networks::remove`] forgets the record, then deletes the
//! interface. What a crash leaves in between is an interface without a record, which the next open deletes; a record
//! without an interface (after a reboot) gets one. So each change costs one write that waits for the disk.
//!
//! Containers on them are the business of `join`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, OnceLock};

use agent_base::counted::{Counted, Guard};
use agent_base::events::{Events, Subject};
use agent_base::{new_id, now_ms, problems};
use agent_records::{Durability, Table};
use ipnet::{IpNet, Ipv6Net};
use tokio::sync::{mpsc, oneshot};

use super::bridge::Bridge;
use super::disposal::Disposal;
use super::entry::Entry;
use super::error::NetworkError;
use super::interface::{Interface, Notes};
use super::known::{Known, Record, filter_rules, interface};
use super::range::{first_host, own_ipv6};
use super::spec::{AddressPool, Driver, NetworkSpec};
use super::subnet::container_mac;
use super::{Network, rules};
use crate::addresses::Lease;
use crate::dns::{Directory, Zone};
use crate::options::PREFIX;

/// The networks of a host. Clones share everything.
#[derive(Debug, Clone)]
pub struct Networks {
    pub(super) inner: Arc<Inner>,
}

#[derive(Debug)]
pub(super) struct Inner {
    pub(super) host: Network,
    table: Table,
    entries: Counted<BTreeMap<String, Arc<Entry>>>,
    /// The interfaces of containers, by container.
    pub(super) joined: Counted<BTreeMap<String, Vec<Held>>>,
    pub(super) notes: Notes,
    /// The interface group of this engine.
    pub(super) group: u32,
    disposal: Disposal,
    own_ipv6: Ipv6Net,
    names: Directory,
    told: Events,
    /// Gives addresses on the networks of the cluster.
    pub(super) cluster: Answerer,
}

impl Networks {
    /// Opens the networks: makes interfaces that are missing, and deletes those that belong to none. They are made with
    /// the host's network, and their names and events told to the others. `instance` tells engines of one host apart, and
    /// is stable.
    pub async fn open(
        known: Known,
        host: Network,
        names: Directory,
        told: Events,
        instance: &str,
    ) -> Result<Self, NetworkError> {
        let Known { table, networks } = known;
        // 31 bits: programs that show more as a negative number do not take it back.
        let group = (u32::from_str_radix(instance, 16).unwrap_or_default() >> 1).max(1);
        let own_ipv6 = own_ipv6(instance);
        let mut entries = BTreeMap::new();
        for entry in permanent(&host, instance) {
            entries.insert(entry.id.clone(), entry);
        }
        for (id, record) in networks {
            let interface = interface(&id, &record.spec)?;
            entries.insert(id.clone(), Entry::new(id, record, interface, true));
        }
        let notes = Notes::open(&host.inner.config.run_dir)?;
        let entries = Counted::new(entries);
        let joined = Counted::default();
        let disposal = Disposal::start(Arc::clone(&host.inner.links));
        let inner = Inner {
            host,
            table,
            entries,
            joined,
            notes,
            group,
            disposal,
            own_ipv6,
            names,
            told,
            cluster: Answerer::default(),
        };
        let networks = Self { inner: Arc::new(inner) };
        for entry in networks.list() {
            networks.name(&entry);
        }
        networks.recover().await?;
        Ok(networks)
    }

    /// Takes over what containers have, then sees to the interfaces of the host.
    async fn recover(&self) -> Result<(), NetworkError> {
        for (container, interfaces) in self.inner.notes.read()? {
            let hold = |interface: Interface| {
                let entry = self.entries().get(&interface.network).cloned();
                let leases = entry.map(|entry| entry.adopt(&container, &interface)).unwrap_or_default();
                Held { interface, leases }
            };
            let held = interfaces.into_iter().map(hold).collect();
            self.inner.joined.lock().insert(container, held);
        }
        let links = &self.inner.host.inner.links;
        let there: BTreeSet<String> = links.group(self.inner.group).await?.into_iter().collect();
        let entries: Vec<_> =
            self.entries().values().filter(|entry| !entry.is_permanent()).cloned().collect();
        let made = entries.iter().map(|entry| async {
            let is_there = entry.interface.as_ref().is_some_and(|name| there.contains(name));
            let made = match is_there {
                true => self.make(entry, true).await,
                false => self.make_again(entry).await,
            };
            if let Err(error) = made {
                // The others work, and so does the host.
                tracing::error!(network = entry.name(), %error, "cannot create the interface of a network");
            }
        });
        futures::future::join_all(made).await;
        let mut strangers = there;
        for name in entries.iter().filter_map(|entry| entry.interface.as_ref()) {
            strangers.remove(name);
        }
        for held in self.inner.joined.lock().values().flatten() {
            held.interface.host_end.as_ref().map(|name| strangers.remove(name));
        }
        for name in strangers {
            if let Some(index) = self.inner.host.link_index(&name) {
                self.inner.disposal.take(name, index);
            }
        }
        Ok(())
    }

    /// Makes a network and answers it.
    ///
    /// # Errors
    /// When the name or a range is taken, what was asked for breaks a rule, or the host refuses; then nothing was made.
    pub async fn create(&self, spec: NetworkSpec) -> Result<Arc<Entry>, NetworkError> {
        let spec = rules::complete(spec)?;
        let links = &self.inner.host.inner.links;
        let ranges: Vec<IpNet> = match spec.driver {
            Driver::Bridge => spec.pools.iter().map(|pool| pool.subnet).collect(),
            // The host is on the same wire.
            _ => Vec::new(),
        };
        let is_within = |address: Ipv4Addr| ranges.iter().any(|range| range.contains(&IpAddr::V4(address)));
        let own = if ranges.is_empty() { None } else { links.own_address(None, is_within).await? };
        let routed = links.routed().await?;
        let entry = self.reserve(spec, &routed, own)?;
        let mut usable = entry.usable.write().await;
        let mut made = self.make(&entry, false).await.map(drop);
        if made.is_ok() {
            made =
                self.inner.table.put(&entry.id, &entry.record, Durability::Synced).await.map_err(Into::into);
        }
        if let Err(error) = made {
            if let Err(left) = self.delete_interface(&entry).await {
                tracing::warn!(network = entry.name(), %left, "cannot clean up after a failed network creation; will retry at the next start");
            }
            self.entries().remove(&entry.id);
            return Err(error);
        }
        self.name(&entry);
        *usable = true;
        entry.show(true);
        drop(usable);
        self.tell("create", &entry, &[]);
        Ok(entry)
    }

    /// Makes exactly these networks of the cluster known, by id; one that is known already stays as it is. The next engine
    /// knows them from the start: it may find containers on them before it hears of the cluster.
    pub async fn set_cluster(&self, wanted: BTreeMap<String, NetworkSpec>) -> Result<(), NetworkError> {
        let known: Vec<_> = self
            .entries()
            .values()
            .filter(|entry| entry.driver() == Driver::Overlay)
            .map(|entry| entry.id.clone())
            .collect();
        for id in known.iter().filter(|id| !wanted.contains_key(*id)) {
            self.inner.table.delete(id, Durability::Synced).await?;
            self.entries().remove(id);
            self.inner.names.remove_network(id);
            problems::clear(id);
        }
        let new: Vec<_> = wanted.into_iter().filter(|(id, _)| !known.contains(id)).collect();
        let routed = if new.is_empty() {
            Vec::new()
        } else {
            self.inner.host.inner.links.routed_outside_cluster().await?
        };
        // A provider's 10.0.0.0/8 or a VPN's 0.0.0.0/1 is no sign of hosts in a network's range.
        let (catch_all, routed): (Vec<IpNet>, Vec<IpNet>) =
            routed.iter().partition(|net| net.prefix_len() <= 8);
        for (id, spec) in new {
            rules::overlaps(&spec, &catch_all).for_each(|overlap| tracing::warn!("{overlap}"));
            problems::set(&id, rules::overlaps(&spec, &routed));
            // Not of this host: nobody removes it here.
            let record = Record { spec, created_at_ms: 0 };
            self.inner.table.put(&id, &record, Durability::Synced).await?;
            let entry = Entry::new(id.clone(), record, None, true);
            self.name(&entry);
            self.entries().insert(id, entry);
        }
        Ok(())
    }

    /// Takes the name and the ranges, in one step with becoming known.
    /// `own` is an address of the host that lies in what was asked for.
    fn reserve(
        &self,
        mut spec: NetworkSpec,
        routed: &[IpNet],
        own: Option<(Ipv4Addr, String)>,
    ) -> Result<Arc<Entry>, NetworkError> {
        let failed = |source| NetworkError::File { action: "read", path: "/dev/urandom".into(), source };
        let id = new_id().map_err(failed)?;
        let interface = interface(&id, &spec)?;
        let mut entries = self.entries();
        if entries.values().any(|other| other.name() == spec.name) {
            return Err(NetworkError::Exists { name: spec.name });
        }
        if let Some(other) =
            entries.values().find(|other| interface.is_some() && other.interface == interface)
        {
            let rule = format!(
                "its interface {} is that of network {}",
                interface.unwrap_or_default(),
                other.name()
            );
            return Err(NetworkError::Rule { name: spec.name, rule });
        }
        let ranges: Vec<(String, IpNet)> = entries.values().flat_map(|other| other.ranges()).collect();
        rules::choose_ranges(&mut spec, &ranges, routed, self.inner.own_ipv6)?;
        if let Some((address, link)) = own {
            let rule = format!(
                "its subnet contains {address}, the address of this host on interface '{link}'; choose another --subnet"
            );
            return Err(NetworkError::Rule { name: spec.name, rule });
        }
        let entry = Entry::new(id.clone(), Record { spec, created_at_ms: now_ms().max(1) }, interface, false);
        entries.insert(id, Arc::clone(&entry));
        Ok(entry)
    }

    /// Makes the interface of a network, or gives one that is there what it lacks; answers its index.
    pub(super) async fn make(&self, entry: &Entry, is_there: bool) -> Result<u32, NetworkError> {
        let Some(name) = entry.interface.clone() else { return Ok(0) };
        if entry.driver() == Driver::Macvlan {
            let is_own = entry.options()?.parent.is_none();
            return self.inner.host.inner.links.ensure_parent(&name, is_own, self.inner.group).await;
        }
        let pools = &entry.record.spec.pools;
        let address = |pool: &AddressPool| Some((pool.gateway?, pool.subnet.prefix_len()));
        let addresses: Vec<_> = pools.iter().filter_map(address).collect();
        let bridge = Bridge {
            name,
            group: self.inner.group,
            mtu: entry.options()?.mtu,
            mac: bridge_mac(&addresses, &entry.id),
            addresses,
        };
        if !is_there && self.inner.host.link_index(&bridge.name).is_some() {
            return Err(entry.refused(format!("this host already has an interface {}", bridge.name)));
        }
        // The rules are in place before anything is forwarded.
        let interface = bridge.name.clone();
        let rules = filter_rules(&entry.record.spec)?;
        self.inner.host.filter(move |filter| filter.set_bridge(&interface, Some(rules))).await?;
        self.inner.host.inner.links.ensure_network(&bridge, is_there).await
    }

    /// Removes a network, unless containers are on it; they are told by the name that `name_of` has for their id.
    ///
    /// # Errors
    /// [`NetworkError::InUse`], [`NetworkError::Permanent`], or the host's.
    pub async fn remove(
        &self,
        entry: &Arc<Entry>,
        name_of: impl Fn(String) -> String,
    ) -> Result<(), NetworkError> {
        let name = || entry.name().to_owned();
        if entry.is_permanent() {
            return Err(NetworkError::Permanent { name: name() });
        }
        let mut usable = entry.usable.write().await;
        if !*usable {
            return Err(NetworkError::NotFound(name()));
        }
        let containers: Vec<String> = self.joined_on(&entry.id).into_iter().map(name_of).collect();
        if !containers.is_empty() {
            return Err(NetworkError::InUse { name: name(), containers });
        }
        self.inner.table.delete(&entry.id, Durability::Synced).await?;
        *usable = false;
        entry.show(false);
        self.inner.names.remove_network(&entry.id);
        // Its name and ranges are free when the host is not on it any more.
        let deleted = self.delete_interface(entry).await;
        self.entries().remove(&entry.id);
        self.tell("destroy", entry, &[]);
        deleted
    }

    /// Deletes the interfaces of all networks; the next open makes them again.
    pub async fn withdraw(&self) -> Result<(), NetworkError> {
        let entries: Vec<_> =
            self.entries().values().filter(|entry| !entry.is_permanent()).cloned().collect();
        let there = self.inner.host.inner.links.group(self.inner.group).await?;
        // Also those of removed networks that still wait for it.
        let is_theirs = |name: &String| {
            name.starts_with(PREFIX) || entries.iter().any(|entry| entry.interface.as_ref() == Some(name))
        };
        self.delete(there.into_iter().filter(is_theirs).collect()).await
    }

    /// Deletes the interface of a network, if the engine made it.
    async fn delete_interface(&self, entry: &Entry) -> Result<(), NetworkError> {
        let Some(name) = entry.interface.clone() else { return Ok(()) };
        let links = &self.inner.host.inner.links;
        match self.inner.host.link_index(&name) {
            // Nobody will want the name again.
            Some(index) if name.starts_with(PREFIX) => {
                let pools = entry.spec().pools.iter().filter(|_| entry.driver() == Driver::Bridge);
                for (gateway, prefix) in
                    pools.filter_map(|pool| Some((pool.gateway?, pool.subnet.prefix_len())))
                {
                    links.remove_address(index, &name, gateway, prefix).await?;
                }
                self.inner.disposal.take(name.clone(), index);
            }
            // A name that people chose may be somebody else's.
            Some(_) if links.group(self.inner.group).await?.contains(&name) => {
                self.delete(vec![name.clone()]).await?;
            }
            _ => {}
        }
        match entry.driver() {
            Driver::Bridge => self.inner.host.filter(move |filter| filter.set_bridge(&name, None)).await,
            _ => Ok(()),
        }
    }

    /// Deletes interfaces one by one, for the reason that [`Disposal`] has.
    async fn delete(&self, links: Vec<String>) -> Result<(), NetworkError> {
        for name in links {
            if let Some(index) = self.inner.host.link_index(&name) {
                self.inner.host.inner.links.delete_bridge(&name, index).await?;
            }
        }
        Ok(())
    }

    /// Has names answered on a network, where this host has an address on it.
    fn name(&self, entry: &Entry) {
        if matches!(entry.driver(), Driver::Bridge | Driver::Overlay) {
            let gateways = entry.spec().pools.iter().filter_map(|pool| pool.gateway).collect();
            let zone = Zone { name: entry.name().to_owned(), gateways, internal: entry.spec().internal };
            self.inner.names.set_network(&entry.id, zone);
        }
    }

    /// The names that containers find each other by.
    pub fn names(&self) -> &Directory {
        &self.inner.names
    }

    /// Tells of what happened to a network, in Docker's words.
    pub fn tell(&self, action: &str, entry: &Entry, more: &[(&str, &str)]) {
        let attributes = [("name", entry.name()), ("type", entry.record.spec.driver.name())];
        let attributes = attributes.iter().chain(more);
        let attributes = attributes.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        self.inner.told.tell(Subject::Network, action, &entry.id, attributes);
    }

    /// A network by id, name or unique beginning of the id, in this order.
    pub fn find(&self, wanted: &str) -> Result<Arc<Entry>, NetworkError> {
        let entries = self.entries();
        let mut shown = entries.values().filter(|entry| entry.is_shown());
        if let Some(entry) = shown.clone().find(|entry| entry.id == wanted || entry.name() == wanted) {
            return Ok(Arc::clone(entry));
        }
        let mut matching = shown.by_ref().filter(|entry| !wanted.is_empty() && entry.id.starts_with(wanted));
        match (matching.next(), matching.count()) {
            (Some(entry), 0) => Ok(Arc::clone(entry)),
            (Some(_), more) => Err(NetworkError::Ambiguous(wanted.to_owned(), more + 1)),
            (None, _) => Err(NetworkError::NotFound(wanted.to_owned())),
        }
    }

    /// The one that containers are on who ask for none.
    pub(super) fn default_network(&self) -> Option<Arc<Entry>> {
        self.entries()
            .values()
            .find(|entry| entry.is_permanent() && entry.driver() == Driver::Bridge)
            .cloned()
    }

    /// All networks, by name.
    pub fn list(&self) -> Vec<Arc<Entry>> {
        let mut all: Vec<_> = self.entries().values().filter(|entry| entry.is_shown()).cloned().collect();
        all.sort_by(|one, other| one.name().cmp(other.name()));
        all
    }

    pub(super) fn entries(&self) -> Guard<'_, BTreeMap<String, Arc<Entry>>> {
        self.inner.entries.lock()
    }

    /// Grows with each change of a network.
    pub fn changes(&self) -> u64 {
        self.inner.entries.changes()
    }
}

/// `bridge`, `host` and `none`, with ids that stay the same.
fn permanent(host: &Network, instance: &str) -> [Arc<Entry>; 3] {
    let config = &host.inner.config;
    let subnet = config.subnet;
    let ipv4 = ipnet::Ipv4Net::new_assert(subnet.network(), subnet.prefix());
    let pool = |subnet: IpNet| AddressPool {
        subnet,
        gateway: Some(first_host(subnet)),
        range: None,
        reserved: BTreeMap::new(),
    };
    let pools = std::iter::once(ipv4.into()).chain(config.ipv6.map(IpNet::from)).map(pool).collect();
    let of = |name: &str, driver, pools, interface| {
        use sha2::{Digest, Sha256};
        let id = hex::encode(Sha256::digest(format!("{instance}/{name}").as_bytes()));
        let ipv6 = config.ipv6.is_some() && driver == Driver::Bridge;
        let spec = NetworkSpec { name: name.to_owned(), driver, pools, ipv6, ..NetworkSpec::default() };
        Entry::new(id, Record { spec, created_at_ms: 0 }, interface, true)
    };
    [
        of("bridge", Driver::Bridge, pools, Some(config.bridge.clone())),
        of("host", Driver::Host, Vec::new(), None),
        of("none", Driver::None, Vec::new(), None),
    ]
}

/// With an address of its own the bridge does not take over that of a port that comes or goes.
fn bridge_mac(addresses: &[(IpAddr, u8)], id: &str) -> [u8; 6] {
    let ipv4 = addresses.iter().find_map(|(address, _)| match address {
        IpAddr::V4(address) => Some(*address),
        IpAddr::V6(_) => None,
    });
    // Without one: digits of the id, which nobody else has either.
    let digits = || u32::from_str_radix(id.get(..8).unwrap_or_default(), 16).unwrap_or_default();
    container_mac(ipv4.unwrap_or_else(|| digits().into()))
}

/// An interface with what it has of its network.
#[derive(Debug)]
pub(crate) struct Held {
    pub(super) interface: Interface,
    pub(super) leases: Vec<Lease>,
}

/// Who is asked, once somebody answers.
#[derive(Debug, Default)]
pub(super) struct Answerer(pub(crate) OnceLock<mpsc::Sender<AddressRequest>>);

/// A container that is about to be on a network of the cluster.
#[derive(Debug)]
pub struct AddressRequest {
    /// Its id.
    pub container: String,
    /// The network's.
    pub network: String,
    /// Those it is to have: of a task, given by the cluster already; of others, as somebody wishes.
    pub addresses: Vec<IpAddr>,
    /// Its further names there.
    pub aliases: Vec<String>,
    /// Takes the addresses that it gets, or in words why it gets none.
    pub answer: oneshot::Sender<Result<Vec<IpAddr>, String>>,
}
