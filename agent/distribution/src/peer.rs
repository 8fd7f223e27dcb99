//! Layers of images between the nodes of a cluster, both ways. Which layer comes from whom is the engine's
//! business (`agent_engine::image::Peers`); here is who the others are and how they are reached.
//!
//! ```text
//! session ── ServicePeers ──► Neighbours ── of a service ──► pull ──► remote ── GetLayer ──► another node's share
//! ```

mod channels;
pub mod copies;
pub mod pace;
mod remote;
pub mod share;

use std::collections::VecDeque;
use std::sync::Arc;

use agent_engine::image::{Peer, Peers};
use agent_identity::Identity;
use parking_lot::{Mutex, MutexGuard};
use proto::v1::{ClusterImages, PeerNode, ServicePeers};
use tokio::sync::watch;

use remote::Remote;

pub use self::channels::Channels;

/// Services whose nodes are remembered; the images of others come from their registries.
const SERVICES: usize = 2048;
/// Nodes that are asked for one image at most.
const NODES: usize = 64;

/// Who can have the images of services from each other, as the controller said last. Clones are the same.
#[derive(Debug, Clone, Default)]
pub struct Neighbours(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    /// With whose certificate others are asked; nobody is as long as there is none.
    identity: Mutex<Option<watch::Receiver<Arc<Identity>>>>,
    /// By service, the one heard of last at the end.
    services: Mutex<VecDeque<ServicePeers>>,
    /// The distributed images that the cluster needs; `None` until a controller has said.
    images: watch::Sender<Option<Arc<ClusterImages>>>,
}

impl Neighbours {
    /// Asks others from now on, as this node.
    pub fn join(&self, identity: watch::Receiver<Arc<Identity>>) {
        *self.0.identity.lock() = Some(identity);
    }

    /// Takes what the controller said.
    pub fn tell(&self, told: Vec<ServicePeers>) {
        let mut services = self.services();
        for mut service in told {
            service.nodes.truncate(NODES);
            services.retain(|other| other.service_id != service.service_id);
            services.push_back(service);
        }
        let surplus = services.len().saturating_sub(SERVICES);
        services.drain(..surplus);
    }

    /// Takes what the controller said of distributed images, if anything.
    pub fn tell_images(&self, images: Option<ClusterImages>) {
        if let Some(images) = images {
            self.0.images.send_replace(Some(Arc::new(images)));
        }
    }

    /// Whom to ask for the image of a service.
    pub fn of(&self, service_id: &str) -> Vec<PeerNode> {
        let services = self.services();
        services
            .iter()
            .find(|service| service.service_id == service_id)
            .map(|service| service.nodes.clone())
            .unwrap_or_default()
    }

    /// All nodes that may have the image that a grant opens, as a controller says now.
    pub async fn search(&self, grant: &str) -> Option<Peers> {
        let identity = self.0.identity.lock().clone()?;
        let nodes = Channels::new(identity).resolve_grant(grant, true).await?.nodes;
        Some(Peers { own: None, ..self.among(&nodes, grant) })
    }

    /// These nodes, to be asked for an image, with its grant if there is one. Connections are made when somebody is
    /// asked, and last for one pull.
    pub fn among(&self, nodes: &[PeerNode], grant: &str) -> Peers {
        let Some(identity) = self.0.identity.lock().clone() else { return Peers::default() };
        let nodes = nodes.get(..NODES).unwrap_or(nodes);
        let own = identity.borrow().node_id.clone();
        let is_own = |node: &&PeerNode| node.node_id == own;
        let others = nodes.iter().filter(|node| !is_own(node));
        let remote = |node: &PeerNode| {
            Arc::new(Remote::new(node.clone(), grant.to_owned(), identity.clone())) as Arc<dyn Peer>
        };
        Peers {
            others: others.map(remote).collect(),
            own: nodes.iter().any(|node| is_own(&node)).then_some(own),
        }
    }

    /// Data behind this lock is valid between any two statements.
    fn services(&self) -> MutexGuard<'_, VecDeque<ServicePeers>> {
        self.0.services.lock()
    }
}

#[cfg(test)]
mod tests;
