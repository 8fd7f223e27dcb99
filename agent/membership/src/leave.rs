//! `leave`: the node's tasks, networks, certificate and controller go. Volumes, images and other containers stay.

use std::time::Duration;

use proto::v1::SetNodeRoleRequest;
use proto::v1::swarm_client::SwarmClient;
use tokio::time::{sleep, timeout};
use tonic::Status;
use tracing::{info, warn};

use super::Shared;
use super::service::{connect, failed};

/// For the other managers to go on without this one.
const DEMOTE_TIMEOUT: Duration = Duration::from_secs(12);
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
        if self.parts.options.join.is_some() {
            self.files.note_left(self.parts.options.token.as_ref()).map_err(failed)?;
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

        parts.link.send_modify(|link| {
            link.node_id.clear();
            link.node_name.clone_from(&parts.name);
            link.controllers.clear();
        });
        self.erase_controller().await?;
        parts.features.remove().await;
        parts.store.remove().and_then(|()| self.files.remove_addresses()).map_err(failed)?;
        self.files.finish().map_err(failed)
    }
}
