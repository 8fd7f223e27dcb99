//! What this node does for the cluster: tasks, its networks and the ports that lead to them.

use agent_cluster_volumes::ClusterVolumes;
use agent_distribution::registry;
use agent_identity::rejoin::EndDuties;
use agent_overlay::fabric::Fabric;
use agent_routes::floating::Floating;
use agent_routes::router::Router;
use agent_supervisor::supervisor::Handle;
use agent_task::assignment::Change;
use futures::future::BoxFuture;

/// Where the cluster's wishes go.
#[derive(Debug, Clone)]
pub struct Duties {
    /// The containers of its tasks.
    pub tasks: Handle,
    /// Its networks, if there is a host to have them.
    pub fabric: Option<Fabric>,
    /// Its routes.
    pub router: Router,
    /// Its floating addresses.
    pub floating: Floating,
    /// Its cluster volumes.
    pub volumes: Option<ClusterVolumes>,
    /// Its registry and trust rules.
    pub registry: Option<std::sync::Arc<registry::Registry>>,
}

impl EndDuties for Duties {
    fn end(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            self.floating.tell(None, true);
            self.router.tell(None, true);
            self.volumes.iter().for_each(|volumes| volumes.tell(None, true));
            self.tasks.assign(Change::Whole(Vec::new())).await;
            if let Some(fabric) = &self.fabric {
                fabric.tell("", None, true).await;
            }
        })
    }
}
