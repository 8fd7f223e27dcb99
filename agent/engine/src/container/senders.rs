//! Containers that have rights over their network could send as anybody: the packet filter knows who they are.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use agent_base::problems;

use super::ContainerConfig;
use super::ports::Ports;
use super::record::{Entry, Record};
use crate::EngineError;
use crate::host::kernel::KernelVersion;
use crate::network::Sender;
use crate::network::spec::{Driver, EndpointSpec};

/// The first long-term kernel that has `net.core` in the network of a user namespace.
const SHOWS_ALL_SYSCTLS: KernelVersion = KernelVersion { major: 6, minor: 6 };

/// A sender from which nothing passes.
const NOBODY: Sender = Sender { mac: [0; 6], addresses: Vec::new() };

impl ContainerConfig {
    /// Whether its network namespace belongs to its own user namespace.
    pub(crate) fn owns_network(&self) -> bool {
        self.raw_sockets || self.isolation.owns_network()
    }
}

impl Record {
    /// Whether the kernel lets it send packets that it made itself. A container with users of its own has a network
    /// that belongs to the host's, unless it asked for such rights.
    pub(crate) fn has_rights_over_network(&self) -> bool {
        let isolation = &self.config.isolation;
        isolation.confinement.privileged
            || isolation.namespaces.user_host == Some(true)
            || self.config.owns_network()
    }
}

impl Ports {
    /// Whether a new container can have raw sockets that it did not ask for with `--cap-add`.
    pub(crate) async fn allows_raw_sockets(&self, config: &ContainerConfig) -> bool {
        let mut granted = config.isolation.clone();
        granted.grant_raw_sockets();
        granted.owns_network()
            && (!granted.sets_hidden_sysctl() || KernelVersion::running() >= SHOWS_ALL_SYSCTLS)
            && !self.has_macvlan(&config.networks)
            && self.can_watch().await
    }

    /// What is sent on a macvlan network passes no bridge of ours, and so no filter.
    pub(crate) fn has_macvlan(&self, networks: &[EndpointSpec]) -> bool {
        let mut found = networks.iter().filter_map(|endpoint| self.networks.find(&endpoint.network).ok());
        found.any(|network| network.driver() == Driver::Macvlan)
    }

    /// Whether the rules depend on this container. On an overlay network the route back to it proves who it is.
    pub(super) fn needs_watching(&self, entry: &Entry) -> bool {
        let is_overlay = |endpoint: &EndpointSpec| {
            self.networks.find(&endpoint.network).is_ok_and(|network| network.driver() == Driver::Overlay)
        };
        let networks = entry.live().record.networks();
        !networks.iter().all(is_overlay) && entry.live().record.has_rights_over_network()
    }

    /// Whether this kernel filters on bridges. It is tried until it has worked once.
    async fn can_watch(&self) -> bool {
        let mut has_worked = self.watching.lock().await;
        if !*has_worked {
            let mut senders = self.all_senders();
            senders.insert("rs-trial".to_owned(), NOBODY);
            let tried = self.set_senders(senders).await;
            if let Err(error) = tried.and(self.set_senders(self.all_senders()).await) {
                problems::failed(
                    "raw sockets",
                    "containers get no raw sockets, for lack of anti-spoofing rules",
                    &error,
                );
                return false;
            }
            *has_worked = true;
        }
        true
    }

    /// Brings what is watched in line with the containers that are connected.
    pub(crate) async fn watch_senders(&self) -> Result<(), EngineError> {
        // One at a time, so that an older set never replaces a newer one.
        let _turn = self.watching.lock().await;
        self.has_watched.store(true, Ordering::Relaxed);
        self.set_senders(self.all_senders()).await
    }

    async fn set_senders(&self, senders: BTreeMap<String, Sender>) -> Result<(), EngineError> {
        Ok(self.network.filter(move |filter| filter.set_senders(&senders)).await?)
    }

    fn all_senders(&self) -> BTreeMap<String, Sender> {
        self.registry.all().iter().flat_map(|entry| self.senders(entry)).collect()
    }

    /// Who a container is on each of its interfaces, by their host ends; nobody when it needs no watching. On an
    /// interface that it is about to get, it may send nothing yet.
    fn senders(&self, entry: &Entry) -> BTreeMap<String, Sender> {
        let wanted = {
            let live = entry.live();
            let is_connected = live.addresses().next().is_some() || live.record.life.pid.is_some();
            if !is_connected || !live.record.has_rights_over_network() {
                return BTreeMap::new();
            }
            live.record.networks()
        };
        let port =
            |endpoint: &EndpointSpec| self.networks.find(&endpoint.network).ok()?.bridge_port(&entry.id);
        let mut senders: BTreeMap<_, _> = wanted.iter().filter_map(port).map(|name| (name, NOBODY)).collect();
        let sender = |one: crate::network::interface::Interface| {
            let addresses = one.all_addresses().map(|(address, _)| address).collect();
            Some((one.host_end?, Sender { mac: one.mac, addresses }))
        };
        senders.extend(
            self.networks.interfaces(&entry.id).into_iter().filter(|one| !one.is_routed()).filter_map(sender),
        );
        senders
    }
}
