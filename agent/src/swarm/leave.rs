//! `leave`: the node's tasks, networks, certificate and controller go. Volumes, images and other containers stay.

use std::time::Duration;

use agent_node::error::describe;
use agent_routes::router;
use agent_task::assignment::Change;
use proto::v1::SetNodeRoleRequest;
use proto::v1::swarm_client::SwarmClient;
use tokio::time::{sleep, timeout};
use tonic::Status;
use tracing::{info, warn};

use super::Shared;
use super::service::{connect, failed};

/// For the other managers to go on without this one.
const DEMOTE_TIMEOUT: Duration = Duration::from_secs(12);
/// For the containers of tasks to stop, before they are killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(25);

impl Shared {
    pub(super) async fn leave(&self, force: bool) -> Result<(), Status> {
        let running = &mut *self.running.lock().await;
        let is_manager = self.controller.has_data();
        if running.is_none() && !is_manager {
            return Err(Status::not_found("this node is not in a cluster"));
        }
        let has_others = self.parts.link.borrow().controllers.len() > 1;
        if is_manager && !force {
            return Err(Status::failed_precondition(match has_others {
                true => {
                    "Demote this manager first, so that the others keep their quorum. Use `--force` to ignore this message."
                }
                false => {
                    "Removing the last manager erases all current state of the swarm. Use `--force` to ignore this message."
                }
            }));
        }
        if is_manager && has_others {
            self.step_down().await;
        }
        if self.parts.config.join.is_some() {
            self.files.note_left(self.parts.config.token.as_ref()).map_err(failed)?;
        }
        self.files.begin().map_err(failed)?;
        self.disconnect(running).await;
        self.erase().await?;
        info!("left the cluster");
        Ok(())
    }

    /// Takes this manager out of the quorum, if the others answer.
    pub(super) async fn step_down(&self) {
        let late = |_| Err(Status::unavailable("no answer"));
        if let Err(status) = timeout(DEMOTE_TIMEOUT, self.demote()).await.unwrap_or_else(late) {
            warn!(error = status.message(), "the cluster still counts this node as a manager");
        }
    }

    /// Also waits until the controller has learnt of it and exited: until then its vote may be needed.
    async fn demote(&self) -> Result<(), Status> {
        let Some(identity) = self.parts.store.load().map_err(failed)? else { return Ok(()) };
        let request = SetNodeRoleRequest { node: identity.node_id.clone(), manager: false, controller: 0 };
        SwarmClient::new(connect(&identity).await?).set_node_role(request).await?;
        while self.controller.pid().is_some() && !self.controller.is_locked() {
            sleep(POLL).await;
        }
        Ok(())
    }

    /// Removes all that the node has of its cluster. The session has ended. It can be repeated.
    pub(super) async fn erase(&self) -> Result<(), Status> {
        let parts = &self.parts;
        parts.api.engine.set_image_gc(parts.config.image_gc(false));
        parts.link.send_modify(|link| {
            link.node_id.clear();
            link.node_name.clone_from(&parts.node.name);
            link.controllers.clear();
        });
        self.erase_controller().await?;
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
        parts.store.remove().and_then(|()| self.files.remove_addresses()).map_err(failed)?;
        self.files.finish().map_err(failed)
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
