//! Addresses on the networks of a cluster. The cluster gives them, so whoever speaks with it is asked; the engine itself
//! knows none.

use std::net::IpAddr;

use tokio::sync::{mpsc, oneshot};

use super::entry::Entry;
use super::error::NetworkError;
use super::networks::Networks;
use super::spec::EndpointSpec;
use crate::networks::AddressRequest;

/// Containers that may wait for an address; others wait to ask.
const WAITING: usize = 64;

impl Networks {
    /// From now on requests come here. The first caller gets them all.
    pub fn address_requests(&self) -> mpsc::Receiver<AddressRequest> {
        let (sender, requests) = mpsc::channel(WAITING);
        // A second one gets a channel that nobody sends to.
        let _ = self.inner.cluster.0.set(sender);
        requests
    }

    /// The addresses of a container on a network of the cluster.
    pub(super) async fn cluster_addresses(
        &self,
        container: &str,
        spec: &EndpointSpec,
        entry: &Entry,
    ) -> Result<Vec<IpAddr>, NetworkError> {
        let addresses: Vec<IpAddr> =
            spec.ipv4.map(IpAddr::from).into_iter().chain(spec.ipv6.map(IpAddr::from)).collect();
        let Some(cluster) = self.inner.cluster.0.get() else {
            let refused =
                entry.refused("its addresses come from a controller, but this host is not in a cluster");
            return if addresses.is_empty() { Err(refused) } else { Ok(addresses) };
        };
        let (answer, answered) = oneshot::channel();
        let container = container.to_owned();
        let network = entry.id.clone();
        let aliases = spec.aliases.clone();
        // Without a receiver the answer is dropped, too.
        let _ = cluster.send(AddressRequest { container, network, addresses, aliases, answer }).await;
        let answered = answered.await.unwrap_or_else(|_| Err("the agent is stopping".to_owned()));
        answered.map_err(|reason| entry.refused(reason))
    }
}
