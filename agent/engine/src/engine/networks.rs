//! Networks by the engine's handle: the verbs people have, and who is on what.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Engine, to_its_end};
use crate::EngineError;
use crate::container::PruneFilter;
use crate::network::entry::Entry;
use crate::network::spec::{EndpointSpec, NetworkInfo, NetworkSpec};
use crate::network::{AddressRequest, NetworkError};
use agent_base::events::Subject;

impl Engine {
    /// Makes a network of this host.
    ///
    /// # Errors
    /// When the name or a range of addresses is taken, what was asked for breaks a rule, or the host refuses; then
    /// nothing was made.
    pub async fn create_network(&self, spec: NetworkSpec) -> Result<NetworkInfo, EngineError> {
        self.context.registry.check_open()?;
        let engine = self.clone();
        let entry = to_its_end(async move { Ok(engine.context.networks.create(spec).await?) }).await?;
        Ok(self.with_endpoints(&entry))
    }

    /// Makes exactly these networks of the cluster known, by id: containers can be on them with addresses that are given.
    pub async fn set_cluster_networks(
        &self,
        networks: BTreeMap<String, NetworkSpec>,
    ) -> Result<(), EngineError> {
        Ok(self.context.networks.set_cluster(networks).await?)
    }

    /// From now on containers that start on a network of the cluster ask here for their addresses. The first caller gets
    /// all requests.
    pub fn address_requests(&self) -> tokio::sync::mpsc::Receiver<AddressRequest> {
        self.context.networks.address_requests()
    }

    /// All networks, by name; `bridge`, `host` and `none` are always among them.
    pub fn networks(&self) -> Vec<NetworkInfo> {
        self.context.networks.list().iter().map(|entry| self.with_endpoints(entry)).collect()
    }

    /// Whether interfaces of stopped containers wait for their turn to be deleted.
    #[must_use]
    pub fn has_teardown_backlog(&self) -> bool {
        self.context.networks.has_teardown_backlog()
    }

    /// One network, by id, name or unique beginning of the id.
    pub fn network(&self, network: &str) -> Result<NetworkInfo, EngineError> {
        let entry = self.context.networks.find(network)?;
        Ok(self.with_endpoints(&entry))
    }

    /// Removes a network. When it answers, nothing of it is left on the host.
    pub async fn remove_network(&self, network: &str) -> Result<(), EngineError> {
        self.context.registry.check_open()?;
        let engine = self.clone();
        let entry = self.context.networks.find(network)?;
        let name = |engine: &Engine, id: String| {
            let entry = engine.context.registry.get(&id);
            entry.map_or(id, |entry| entry.live().record.name.clone())
        };
        to_its_end(async move {
            engine.duties.lifecycle.see_off().await;
            Ok(engine.context.networks.remove(&entry, |id| name(&engine, id)).await?)
        })
        .await
    }

    /// Removes the networks that no container is on, be it one that does not run; answers their names.
    ///
    /// # Errors
    /// When the host refuses; those before are gone.
    pub async fn prune_networks(&self, filter: &PruneFilter) -> Result<Vec<String>, EngineError> {
        let is_unused = |entry: &Arc<Entry>| {
            let info = entry.info();
            !entry.is_permanent()
                && filter.admits(&info.spec.labels, info.created_at_ms)
                && !self.context.registry.is_wanted(&entry.id)
        };
        self.duties.lifecycle.see_off().await;
        let unused: Vec<_> = self.context.networks.list().into_iter().filter(is_unused).collect();
        let removed =
            futures::future::join_all(unused.iter().map(|entry| self.remove_network(&entry.id))).await;
        let mut names = Vec::new();
        let mut refused = None;
        for (entry, removed) in unused.iter().zip(removed) {
            match removed {
                Ok(()) => names.push(entry.name().to_owned()),
                Err(EngineError::Network(NetworkError::InUse { .. } | NetworkError::NotFound(_))) => {}
                Err(error) => refused = Some(error),
            }
        }
        self.context.told.tell_pruned(Subject::Network, 0);
        refused.map_or(Ok(names), Err)
    }

    /// Puts a container on one more network: at once if it runs, else from its next start on.
    ///
    /// # Errors
    /// When either is not there, it is on that network already, or cannot be on it as asked; then it is on the networks
    /// it was on.
    pub async fn connect_network(&self, container: &str, endpoint: EndpointSpec) -> Result<(), EngineError> {
        self.context.registry.check_open()?;
        let engine = self.clone();
        let entry = self.context.registry.resolve(container)?;
        to_its_end(async move { engine.duties.networking.connect(&entry, endpoint).await }).await
    }

    /// Takes a container off a network. With `force`, a container that is not there any more is fine.
    pub async fn disconnect_network(
        &self,
        network: &str,
        container: &str,
        force: bool,
    ) -> Result<(), EngineError> {
        self.context.registry.check_open()?;
        let entry = match self.context.registry.resolve(container) {
            Err(EngineError::NoSuchContainer(_)) if force => return Ok(()),
            found => found?,
        };
        let engine = self.clone();
        let network = network.to_owned();
        to_its_end(async move { engine.duties.networking.disconnect(&entry, &network).await }).await
    }

    fn with_endpoints(&self, entry: &Entry) -> NetworkInfo {
        let mut info = entry.info();
        let containers = self.context.registry.all();
        let all = containers.iter().flat_map(|container| self.duties.networking.endpoints(container));
        info.endpoints = all.filter(|endpoint| endpoint.network == info.id && endpoint.is_live()).collect();
        info
    }
}
