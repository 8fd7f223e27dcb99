//! Containers that have rights over their network could send as anybody: the packet filter knows who they are.

use std::collections::BTreeMap;

use super::ports::Ports;
use super::record::{Entry, Record};
use crate::EngineError;
use crate::network::Sender;

impl Record {
    /// Whether the kernel lets it send packets that it made itself. A container with users of its own has a network
    /// that belongs to the host's, unless it asked for such rights.
    pub(crate) fn has_rights_over_network(&self) -> bool {
        let isolation = &self.config.isolation;
        isolation.confinement.privileged
            || isolation.namespaces.user_host == Some(true)
            || isolation.owns_network()
    }
}

impl Ports {
    /// Brings what is watched in line with the containers that are connected.
    pub(crate) async fn watch_senders(&self) -> Result<(), EngineError> {
        let entries = self.registry.all();
        let senders: BTreeMap<String, Sender> =
            entries.iter().flat_map(|entry| self.senders(entry)).collect();
        Ok(self.network.filter(move |filter| filter.set_senders(&senders)).await?)
    }

    /// Who a container is on each of its interfaces, by their host ends; nobody when it needs no watching.
    fn senders(&self, entry: &Entry) -> Vec<(String, Sender)> {
        let is_watched = {
            let live = entry.live();
            live.addresses().next().is_some() && live.record.has_rights_over_network()
        };
        if !is_watched {
            return Vec::new();
        }
        let sender = |one: crate::network::interface::Interface| {
            let addresses = one.all_addresses().map(|(address, _)| address).collect();
            Some((one.host_end?, Sender { mac: one.mac, addresses }))
        };
        self.networks.interfaces(&entry.id).into_iter().filter_map(sender).collect()
    }
}
