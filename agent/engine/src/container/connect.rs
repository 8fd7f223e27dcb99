//! Putting a container on a network and taking it off, whether it runs or not. The record changes first: an agent that
//! comes after a crash brings the interfaces in line with it.

use std::sync::Arc;

use super::files;
use super::isolation::NetworkMode;
use super::plug::Networking;
use super::record::Entry;
use crate::EngineError;
use crate::network::NetworkError;
use crate::network::spec::EndpointSpec;
use crate::records::Durability;

impl Networking {
    pub(crate) async fn connect(
        &self,
        entry: &Arc<Entry>,
        mut endpoint: EndpointSpec,
    ) -> Result<(), EngineError> {
        self.networks.await_known(std::slice::from_ref(&endpoint)).await;
        let network = self.networks.find(&endpoint.network)?;
        if network.spec().pools.is_empty() {
            let rule = format!("network {} can only be chosen when a container is created", network.name());
            return Err(EngineError::invalid("network", rule));
        }
        self.networks.check(&network, &endpoint)?;
        let _work = entry.work.lock().await;
        let mut networks = self.changeable(entry)?;
        let known = networks.iter().position(|known| known.network == network.id);
        if known.is_some() && entry.state().is_alive() {
            let container = entry.live().record.name.clone();
            let network = network.name().to_owned();
            return Err(NetworkError::Joined { container, network }.into());
        }
        endpoint.network.clone_from(&network.id);
        match known {
            Some(index) => networks[index] = endpoint,
            None => networks.push(endpoint),
        }
        self.change_networks(entry, networks).await?;
        if entry.state().is_alive() {
            self.networks.tell("connect", &network, &[("container", &entry.id)]);
        }
        Ok(())
    }

    pub(crate) async fn disconnect(&self, entry: &Arc<Entry>, wanted: &str) -> Result<(), EngineError> {
        let _work = entry.work.lock().await;
        let mut networks = self.changeable(entry)?;
        let network = match self.networks.find(wanted) {
            // One that is gone is still in the container's record.
            Err(NetworkError::NotFound(_)) if networks.iter().any(|known| known.network == wanted) => None,
            found => Some(found?),
        };
        let id = network.as_ref().map_or(wanted, |network| &network.id);
        let before = networks.len();
        networks.retain(|known| known.network != id);
        if networks.len() == before {
            let name = network.map_or(wanted.to_owned(), |network| network.name().to_owned());
            return Err(EngineError::invalid("network", format!("the container is not on {name}")));
        }
        self.networks.names().leave(id, &entry.id);
        self.change_networks(entry, networks).await?;
        if let Some(network) = network.filter(|_| entry.state().is_alive()) {
            self.networks.tell("disconnect", &network, &[("container", &entry.id)]);
        }
        Ok(())
    }

    /// The networks of a container by their ids, if they may change.
    fn changeable(&self, entry: &Entry) -> Result<Vec<EndpointSpec>, EngineError> {
        let record = entry.live().record.clone();
        if entry.live().record.life.removed {
            return Err(EngineError::NoSuchContainer(entry.id.clone()));
        }
        if record.config.task.is_some() {
            return Err(EngineError::invalid(
                "network",
                "a task's networks are set by its service; use `ctl service update`",
            ));
        }
        if record.config.isolation.namespaces.network != NetworkMode::Bridge {
            let rule = "a container with --network host, none or container:NAME cannot be connected to other networks";
            return Err(EngineError::invalid("network", rule));
        }
        let mut networks = record.networks();
        for endpoint in &mut networks {
            if let Ok(network) = self.networks.find(&endpoint.network) {
                endpoint.network.clone_from(&network.id);
            }
        }
        Ok(networks)
    }

    /// Writes the networks down and, while it runs, makes them so. The caller holds its `work` lock.
    async fn change_networks(&self, entry: &Entry, networks: Vec<EndpointSpec>) -> Result<(), EngineError> {
        let before = entry.live().record.config.networks.clone();
        let result = self.set_networks(entry, self.short(networks)).await;
        if result.is_err()
            && let Err(error) = self.set_networks(entry, before).await
        {
            tracing::warn!(container = entry.id, %error, "cannot undo a failed change of networks");
        }
        let has_ports = !entry.live().record.config.ports.is_empty();
        if has_ports && entry.state().is_alive() {
            // They lead to another address now.
            for refused in self.ports.publish().await? {
                tracing::warn!(container = entry.id, error = %refused, "cannot publish a port after a change of networks");
            }
        }
        result
    }

    async fn set_networks(&self, entry: &Entry, networks: Vec<EndpointSpec>) -> Result<(), EngineError> {
        let record = entry.change(|live| live.record.config.networks = networks);
        self.registry.put(&record, Durability::Synced).await?;
        match entry.state().is_alive() {
            true => {
                let before = self.plug_of(entry)?;
                // A new interface is filtered from before it exists, and opened once its addresses are known.
                let is_watched = record.has_rights_over_network();
                if is_watched {
                    self.ports.watch_senders().await?;
                }
                let after = self.plug_in(entry).await?;
                if is_watched {
                    self.ports.watch_senders().await?;
                }
                let dir = self.config.container_dir(&entry.id);
                files::refresh(&dir, &before.named(&record), &after.named(&record))
            }
            false => Ok(()),
        }
    }
}
