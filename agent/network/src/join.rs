//! Putting containers on networks and taking them off.
//!
//! [`Networks::plug`] brings the interfaces of a container in line with the networks it is to be on: it is a start, a
//! connect, a disconnect and the taking over by a new agent, and can be repeated. What is to be made is written down
//! first, so that whoever comes after a crash finds it; what is gone is forgotten last.
//!
//! A place on the default network may have been made in advance (`pool`); then it only has to be claimed.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use agent_runtime::process::UnmappedUsers;

use super::addresses::Lease;
use super::entry::Entry;
use super::error::NetworkError;
use super::guard;
use super::interface::{self, Interface, host_end, overlay_end};
use super::netns::{self, Netns};
use super::networks::Networks;
use super::options::Options;
use super::propagation::wait_until;
use super::reaper::Plug;
use super::spec::{Driver, EndpointSpec};
use super::subnet::container_mac;
use super::wiring::{Medium, Wire};
use crate::networks::Held;

/// Docker's option for what an interface is called in its container.
const INTERFACE_NAME: &str = "com.docker.network.endpoint.ifname";

/// Most link-local addresses of one interface.
const MAX_LINK_LOCAL: usize = 64;

impl Networks {
    /// On a node of a cluster, waits a moment for those of these networks that it has not heard of.
    pub async fn await_known(&self, wanted: &[EndpointSpec]) {
        let is_missing =
            |spec: &EndpointSpec| matches!(self.find(&spec.network), Err(NetworkError::NotFound(_)));
        // Every cluster has at least its ingress network.
        let is_in_cluster = || self.entries().values().any(|entry| entry.driver() == Driver::Overlay);
        wait_until(|| !wanted.iter().any(is_missing) || !is_in_cluster()).await;
    }

    /// Gives a container these interfaces and no others, in a namespace that is made if it is not there; answers them
    /// in the order of `wanted`. Addresses in `spared` are given to nobody who does not ask for them.
    ///
    /// # Errors
    /// A network that is gone, an address that cannot be had, or what the kernel refused. Calling it again with what
    /// the container had before takes back what was half done.
    pub async fn plug(
        &self,
        container: &str,
        wanted: &[EndpointSpec],
        spared: impl FnOnce() -> BTreeSet<IpAddr>,
    ) -> Result<Vec<Interface>, NetworkError> {
        let entries = wanted.iter().map(|spec| self.find(&spec.network)).collect::<Result<Vec<_>, _>>()?;
        // Nobody removes them meanwhile. All take them in one order, or two could wait for each other.
        let mut by_id: Vec<_> = entries.iter().collect();
        by_id.sort_by_key(|entry| &entry.id);
        let mut held = Vec::new();
        for entry in by_id {
            let usable = entry.usable.read().await;
            if !*usable {
                return Err(NetworkError::NotFound(entry.name().to_owned()));
            }
            held.push(usable);
        }
        let host = &self.inner.host;
        host.inner.parked.postpone();
        let is_plain = self.is_plain(wanted);
        let mut is_wired = host.inner.pool.claim(container);
        if is_wired && (!is_plain || host.in_order(container).await.is_none()) {
            host.detach(container).await?;
            is_wired = false;
        }
        let lock = host.lock(container);
        let _busy = lock.lock().await;
        self.take_off(container, &entries).await?;
        if is_wired {
            return Ok(self.interfaces(container));
        }
        let is_overlay_only = entries.iter().all(|entry| entry.driver() == Driver::Overlay);
        let spared = if is_plain || is_overlay_only { BTreeSet::new() } else { spared() };
        for (spec, entry) in wanted.iter().zip(&entries) {
            self.reserve_place(container, spec, entry, &spared).await?;
        }
        let interfaces = self.in_order(container, &entries)?;
        let mut wires = Vec::with_capacity(entries.len());
        for (interface, entry) in interfaces.iter().zip(&entries) {
            wires.push(self.wire_of(interface.clone(), entry).await?);
        }
        host.wire(container, wires).await?;
        Ok(interfaces)
    }

    /// Whether these are the default network alone, without any option: what the pool prepares.
    pub fn is_plain(&self, wanted: &[EndpointSpec]) -> bool {
        let [spec] = wanted else { return false };
        let found = self.find(&spec.network).ok().zip(self.default_network());
        found.is_some_and(|(found, default)| found.id == default.id)
            && *spec == EndpointSpec { network: spec.network.clone(), ..EndpointSpec::default() }
    }

    /// For a container that is to have rights over its network, before [`Networks::plug`]: gives it a namespace that belongs
    /// to new users, from the pool if that has one for it. The container joins these users.
    ///
    /// # Errors
    /// What the kernel refused.
    pub async fn own_namespace(
        &self,
        container: &str,
        wanted: &[EndpointSpec],
    ) -> Result<UnmappedUsers, NetworkError> {
        let host = &self.inner.host;
        if let Some(users) = host.inner.pool.take_users(container)
            && self.is_plain(wanted)
            && host.in_order(container).await.is_some()
        {
            return Ok(users);
        }
        // A pooled network that does not fit, or what an end that failed half-way has left.
        host.inner.pool.claim(container);
        self.unplug(container).await?;
        host.make_owned_namespace(container).await
    }

    /// Checks whether a container could be on a network as it asks for, other containers aside.
    ///
    /// # Errors
    /// [`NetworkError::Rule`] with what cannot be.
    pub fn check(&self, entry: &Entry, wanted: &EndpointSpec) -> Result<(), NetworkError> {
        if let Some(unknown) = wanted
            .options
            .keys()
            .find(|name| *name != INTERFACE_NAME && !super::spec::is_foreign_option(name))
        {
            return Err(entry.refused(format!(
                "option {unknown:?} is unknown; the only supported option is {INTERFACE_NAME}"
            )));
        }
        if let Some(name) = wanted.options.get(INTERFACE_NAME) {
            super::check_bridge(name)?;
        }
        if wanted.mac.is_some_and(|mac| mac[0] & 1 == 1 || mac == [0; 6]) {
            return Err(entry.refused("the MAC address must not be multicast or all zeros"));
        }
        check_link_local(entry, &wanted.link_local)?;
        let pools = &entry.spec().pools;
        for address in [wanted.ipv4.map(IpAddr::from), wanted.ipv6.map(IpAddr::from)].into_iter().flatten() {
            if !pools.iter().any(|pool| super::rules::is_usable(pool.subnet, address)) {
                let ranges: Vec<_> = pools.iter().map(|pool| pool.subnet.to_string()).collect();
                let rule = format!("{address} is not a valid container address in {}", ranges.join(", "));
                return Err(entry.refused(rule));
            }
        }
        Ok(())
    }

    /// Takes away the interfaces on networks that are not among these.
    async fn take_off(&self, container: &str, stay: &[Arc<Entry>]) -> Result<(), NetworkError> {
        let surplus: Vec<Held> = {
            let mut joined = self.inner.joined.lock();
            let held = joined.entry(container.to_owned()).or_default();
            if held.is_empty() {
                held.extend(self.on_default(container));
            }
            let is_surplus = |held: &mut Held| !stay.iter().any(|entry| entry.id == held.interface.network);
            held.extract_if(.., is_surplus).collect()
        };
        if surplus.is_empty() {
            return Ok(());
        }
        let path = self.inner.host.netns_path(container);
        if surplus.iter().any(|held| held.interface.host_end.is_none()) && netns::is_namespace(&path) {
            let unpaired = surplus.iter().filter(|held| held.interface.host_end.is_none());
            let names: Vec<String> = unpaired.map(|held| held.interface.name.clone()).collect();
            netns::on_thread(move || {
                let (netns, _) = Netns::ensure(&path, false)?;
                names.iter().try_for_each(|name| netns.delete(name))
            })
            .await?;
        }
        let links = surplus.iter().filter_map(|held| held.interface.host_end.clone()).collect();
        let leases = surplus.into_iter().flat_map(|held| held.leases).collect();
        self.inner.host.inner.reaper.delete(Plug { links, leases, ..Plug::default() }).await?;
        self.note(container)
    }

    /// What the kernel says a container has on the default network.
    fn on_default(&self, container: &str) -> Option<Held> {
        let address = guard(&self.inner.host.inner.leases).get(&super::host_end(container))?;
        let interface = self.inner.host.default_interface(container, address, &self.default_network()?.id);
        Some(Held { interface, leases: Vec::new() })
    }

    /// Chooses name and addresses of an interface that is not there yet.
    async fn reserve_place(
        &self,
        container: &str,
        spec: &EndpointSpec,
        entry: &Arc<Entry>,
        spared: &BTreeSet<IpAddr>,
    ) -> Result<(), NetworkError> {
        let is_there = |held: &Vec<Held>| held.iter().any(|held| held.interface.network == entry.id);
        if self.inner.joined.lock().get(container).is_some_and(is_there) {
            return Ok(());
        }
        let is_default = entry.is_permanent();
        let host_end = match entry.driver() {
            Driver::Bridge if is_default => Some(super::host_end(container)),
            Driver::Bridge => Some(host_end(container, &entry.id)),
            Driver::Overlay => Some(overlay_end(container, &entry.id)),
            _ => None,
        };
        let (addresses, leases) = match &host_end {
            _ if entry.driver() == Driver::Overlay => {
                (self.cluster_addresses(container, spec, entry).await?, Vec::new())
            }
            Some(name) if is_default => {
                let address = self.inner.host.address_for(name, spec.ipv4).await?;
                (self.inner.host.endpoint(container, address).addresses(), Vec::new())
            }
            _ => {
                let leases = entry.lease(container, spec, spared)?;
                (leases.iter().map(Lease::address).collect(), leases)
            }
        };
        let mut joined = self.inner.joined.lock();
        let held = joined.entry(container.to_owned()).or_default();
        let is_free = |name: &String| !held.iter().any(|held| held.interface.name == *name);
        let name = match spec.options.get(INTERFACE_NAME) {
            Some(name) => Some(name.clone()).filter(is_free),
            None => (0..=held.len()).map(|number| format!("eth{number}")).find(is_free),
        };
        let name = name.ok_or_else(|| entry.refused("another interface of the container has this name"))?;
        let mut interface = Interface {
            network: entry.id.clone(),
            name,
            host_end,
            mac: spec.mac.unwrap_or_else(|| mac(&addresses)),
            ipv4: None,
            ipv6: None,
            gateway_ipv4: None,
            gateway_ipv6: None,
            link_local: spec.link_local.clone(),
            priority: spec.gateway_priority,
        };
        interface.place(entry, &addresses);
        held.push(Held { interface, leases });
        Ok(())
    }

    /// The interfaces of a container in the order of its networks; writes them down.
    fn in_order(&self, container: &str, entries: &[Arc<Entry>]) -> Result<Vec<Interface>, NetworkError> {
        if let Some(held) = self.inner.joined.lock().get_mut(container) {
            held.sort_by_key(|held| entries.iter().position(|entry| entry.id == held.interface.network));
        }
        self.note(container)?;
        Ok(self.interfaces(container))
    }

    /// Writes down what the kernel's list of links would not tell a new agent: all but a plain place on the default network.
    fn note(&self, container: &str) -> Result<(), NetworkError> {
        let interfaces = self.interfaces(container);
        match (&interfaces[..], self.on_default(container)) {
            ([only], Some(plain)) if *only == plain.interface => {
                interface::forget(&self.inner.notes.path(container))
            }
            _ => self.inner.notes.write(container, &interfaces),
        }
    }

    /// The interfaces of a container.
    pub fn interfaces(&self, container: &str) -> Vec<Interface> {
        let joined = self.inner.joined.lock();
        joined.get(container).into_iter().flatten().map(|held| held.interface.clone()).collect()
    }

    /// Where a container on these networks asks for names: the host's address on the first that has one.
    pub fn resolver(&self, interfaces: &[Interface]) -> Option<IpAddr> {
        let entries = interfaces.iter().filter_map(|interface| self.find(&interface.network).ok());
        let mut served = entries.filter(|entry| matches!(entry.driver(), Driver::Bridge | Driver::Overlay));
        served.find_map(|entry| entry.spec().pools.iter().find_map(|pool| pool.gateway))
    }

    /// Whether a container is on any network, or was to be.
    pub fn is_joined(&self, container: &str) -> bool {
        self.inner.joined.lock().contains_key(container)
    }

    /// Containers that are on a network at this moment.
    pub(super) fn joined_on(&self, network: &str) -> Vec<String> {
        let joined = self.inner.joined.lock();
        let is_on = |held: &Vec<Held>| held.iter().any(|held| held.interface.network == network);
        joined.iter().filter(|(_, held)| is_on(held)).map(|(container, _)| container.clone()).collect()
    }

    /// What an interface on this network is connected to.
    async fn wire_of(&self, interface: Interface, entry: &Arc<Entry>) -> Result<Wire, NetworkError> {
        let Options { mtu, isolated, .. } = entry.options()?;
        let medium = match entry.driver() {
            Driver::Overlay => Medium::Overlay,
            Driver::Bridge if entry.is_permanent() => self.inner.host.default_medium().await?,
            Driver::Bridge => {
                Medium::Bridge { index: self.bridge(entry).await?, group: Some(self.inner.group), isolated }
            }
            _ => Medium::Macvlan(entry.interface.clone().unwrap_or_default()),
        };
        Ok(Wire { interface, medium, mtu })
    }

    /// The index of a network's bridge, which is made again, with those who were on it, if somebody deleted it.
    async fn bridge(&self, entry: &Arc<Entry>) -> Result<u32, NetworkError> {
        let name = entry.interface.clone().unwrap_or_default();
        if let Some(index) = self.inner.host.link_index(&name) {
            return Ok(index);
        }
        tracing::warn!(network = entry.name(), "the bridge was deleted by another program; recreating it");
        self.make_again(entry).await
    }

    /// Makes the interface of a network that has none, and puts on it who was on it.
    pub(super) async fn make_again(&self, entry: &Entry) -> Result<u32, NetworkError> {
        let index = self.make(entry, false).await?;
        for container in self.joined_on(&entry.id) {
            let interfaces = self.interfaces(&container);
            let ours = interfaces.iter().filter(|one| one.network == entry.id);
            for name in ours.filter_map(|one| one.host_end.as_ref()) {
                if self.inner.host.link_index(name).is_some() {
                    self.inner.host.inner.links.put_on_bridge(name, index).await?;
                }
            }
        }
        Ok(index)
    }

    /// Takes a container off all networks. When it returns nothing of it is left and its addresses are free.
    ///
    /// # Errors
    /// An unusable id, or what the kernel refused.
    pub async fn unplug(&self, container: &str) -> Result<(), NetworkError> {
        let rest = self.rest(container);
        self.inner.host.detach_with(container, rest).await
    }

    /// As [`Networks::unplug`] of a container that never comes back, without waiting for the kernel.
    ///
    /// # Errors
    /// An unusable id.
    pub async fn retire(&self, container: &str) -> Result<(), NetworkError> {
        let rest = self.rest(container);
        self.inner.host.retire_with(container, rest).await
    }

    /// As [`Networks::unplug`], but interfaces on overlay networks may only be switched off, and deleted when the host is idle.
    ///
    /// # Errors
    /// As [`Networks::unplug`].
    pub async fn park(&self, container: &str) -> Result<(), NetworkError> {
        let interfaces = self.interfaces(container);
        if interfaces.is_empty() || !interfaces.iter().all(Interface::is_routed) {
            return self.unplug(container).await;
        }
        self.inner.host.park_with(container, self.rest(container)).await
    }

    /// Whether interfaces of stopped containers wait for their turn to be deleted.
    #[must_use]
    pub fn has_teardown_backlog(&self) -> bool {
        self.inner.host.inner.reaper.has_backlog()
    }

    /// What a container has beyond the default network.
    fn rest(&self, container: &str) -> Plug {
        let Some(held) = self.inner.joined.lock().remove(container) else { return Plug::default() };
        let links = held.iter().filter_map(|held| held.interface.host_end.clone()).collect();
        let leases = held.into_iter().flat_map(|held| held.leases).collect();
        Plug { links, leases, notes: Some(self.inner.notes.path(container)), netns: None }
    }

    /// Removes what belongs to none of the containers that are known to run; answers names.
    ///
    /// # Errors
    /// As [`super::Network::sweep`].
    pub async fn sweep(&self, running: &BTreeSet<String>) -> Result<Vec<String>, NetworkError> {
        let strangers: Vec<String> =
            self.inner.joined.lock().keys().filter(|id| !running.contains(*id)).cloned().collect();
        let gone = futures::future::join_all(strangers.iter().map(|id| self.unplug(id))).await;
        gone.into_iter().collect::<Result<(), _>>()?;
        let mut swept = self.inner.host.sweep(running).await?;
        swept.extend(strangers);
        Ok(swept)
    }
}

fn check_link_local(entry: &Entry, addresses: &[IpAddr]) -> Result<(), NetworkError> {
    if addresses.len() > MAX_LINK_LOCAL {
        return Err(entry.refused(format!("at most {MAX_LINK_LOCAL} link-local addresses are allowed")));
    }
    for address in addresses {
        let rule = match address {
            _ if entry.driver() == Driver::Overlay => {
                "cannot be reached on an overlay network, which is routed"
            }
            IpAddr::V4(address) if !address.is_link_local() => "is not in 169.254.0.0/16",
            IpAddr::V6(address) if !address.is_unicast_link_local() => "is not in fe80::/10",
            IpAddr::V6(_) if !entry.spec().ipv6 => "needs a network with IPv6",
            _ => continue,
        };
        return Err(entry.refused(format!("link-local address {address} {rule}")));
    }
    Ok(())
}

impl Interface {
    /// Gives it these addresses of a network, and its gateways if it leads anywhere.
    fn place(&mut self, entry: &Entry, addresses: &[IpAddr]) {
        for address in addresses {
            let spec = entry.spec();
            let Some(pool) = spec.pools.iter().find(|pool| pool.subnet.contains(address)) else { continue };
            let prefix = pool.subnet.prefix_len();
            let gateway = pool.gateway.filter(|_| !spec.internal);
            match address {
                IpAddr::V4(address) => {
                    self.ipv4 = ipnet::Ipv4Net::new(*address, prefix).ok();
                    self.gateway_ipv4 = gateway.and_then(|gateway| match gateway {
                        IpAddr::V4(gateway) => Some(gateway),
                        IpAddr::V6(_) => None,
                    });
                }
                IpAddr::V6(address) => {
                    self.ipv6 = ipnet::Ipv6Net::new(*address, prefix).ok();
                    self.gateway_ipv6 = gateway.and_then(|gateway| match gateway {
                        IpAddr::V6(gateway) => Some(gateway),
                        IpAddr::V4(_) => None,
                    });
                }
            }
        }
    }
}

/// A hardware address that follows from the first address, so that neighbours who remember it are right.
fn mac(addresses: &[IpAddr]) -> [u8; 6] {
    let number = addresses.first().map(|address| super::range::number(*address)).unwrap_or_default();
    container_mac(u32::try_from(number & u128::from(u32::MAX)).unwrap_or_default().into())
}
