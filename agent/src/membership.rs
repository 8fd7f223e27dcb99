//! Starts the cluster's features when this node joins, and removes them when it leaves.

use std::net::TcpListener;
use std::sync::Once;
use std::time::Duration;

use agent_identity::Identity;
use agent_membership::Features;
use agent_membership::addresses::Addresses;
use agent_node::error::describe;
use agent_overlay::attach::Membership;
use agent_routes::router;
use agent_task::assignment::Change;
use futures::future::BoxFuture;
use tokio::sync::mpsc;
use tokio::task::{JoinError, JoinHandle};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tracing::warn;

use crate::cluster::Cluster;
use crate::failure::Failure;

/// For the containers of tasks to stop, before they are killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(25);

#[derive(Debug)]
pub(crate) struct ClusterFeatures {
    parts: Cluster,
    /// The engine gives its requests for addresses to the first who asks, so one listener outlives all memberships.
    addresses_for_containers: Once,
    failed: mpsc::Sender<Failure>,
}

impl ClusterFeatures {
    /// Also returns a future that fails when one of the features does, and otherwise ends with the agent.
    pub(crate) fn new(parts: Cluster) -> (Self, impl Future<Output = Result<(), Failure>>) {
        let (failed, mut failures) = mpsc::channel(1);
        let stop = parts.stop.clone();
        let outcome =
            async move { stop.run_until_cancelled(failures.recv()).await.flatten().map_or(Ok(()), Err) };
        (Self { parts, addresses_for_containers: Once::new(), failed }, outcome)
    }

    /// Waits for the supervisor to remove the containers of tasks, and kills those that take too long.
    async fn remove_tasks(&self) {
        let engine = &self.parts.api.engine;
        let remaining = || engine.list().into_iter().filter(|container| container.config.task.is_some());
        let waiting = async {
            while remaining().count() > 0 {
                sleep(POLL).await;
            }
        };
        if timeout(STOP_TIMEOUT, waiting).await.is_ok() {
            return;
        }
        let ids: Vec<_> = remaining().map(|container| container.id.clone()).collect();
        for id in ids {
            if let Err(error) = engine.remove(&id, true).await
                && !matches!(error, agent_engine::EngineError::NoSuchContainer(_))
            {
                warn!(container = id, error = describe(&error), "cannot remove the container of a task");
            }
        }
    }
}

impl Features for ClusterFeatures {
    fn start(
        &self,
        identity: Option<Identity>,
        listener: Option<TcpListener>,
        addresses: Option<Addresses>,
        stop: CancellationToken,
    ) -> JoinHandle<()> {
        let mut parts = Cluster { stop, ..self.parts.clone() };
        parts.api.engine.set_image_gc(parts.config.image_gc(true));
        self.addresses_for_containers.call_once(|| {
            let members = Membership { engine: parts.api.engine.clone(), store: parts.store.clone() };
            tokio::spawn(members.run(self.parts.stop.clone()));
        });
        if let Some(Addresses { listen, node, .. }) = addresses {
            parts.controller_port = Some(listen.port());
            if let Some(node) = node {
                parts.config.listen = node.listen;
                parts.node.address = node.advertise;
                parts.node.data_address = node.data_address;
            }
        }
        let failed = self.failed.clone();
        let session = tokio::spawn(Box::pin(parts.run(identity, listener)));
        tokio::spawn(async move {
            let panicked =
                |error: JoinError| Err(Failure::System("a component of the agent failed", error.into()));
            if let Err(failure) = session.await.unwrap_or_else(panicked) {
                // One failure is enough to end the agent.
                let _ = failed.try_send(failure);
            }
        })
    }

    fn remove(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let parts = &self.parts;
            parts.api.engine.set_image_gc(parts.config.image_gc(false));
            router::stop(&parts.config.run_dir).await;
            // The networks go after the tasks, which may need them to stop in good order.
            parts.tasks.assign(Change::Whole(Vec::new())).await;
            self.remove_tasks().await;
            parts.api.engine.clear_task_logs().await;
            parts.fabric.close().await;
            let network = parts.api.engine.host_network();
            if let Err(error) = network.filter(|filter| filter.set_control_ports(&[])).await {
                warn!(error = describe(&error), "the cluster's ports stay closed to containers");
            }
        })
    }

    fn disown_volumes(&self) -> BoxFuture<'_, Result<(), Status>> {
        Box::pin(async {
            let disowned = self.parts.api.volumes.disown_all().await;
            disowned.map_err(|error| {
                Status::internal(format!(
                    "cannot make the volumes this host's own: {}; run the command again",
                    describe(&error)
                ))
            })
        })
    }
}
