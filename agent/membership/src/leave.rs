//! `leave`: the node's tasks, networks, certificate and controller go. Volumes, images and other containers stay.

use std::time::Duration;

use proto::v1::SetNodeRoleRequest;
use proto::v1::swarm_client::SwarmClient;
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};
use tracing::{info, warn};

use super::Shared;
use super::service::{connect, failed};

/// For the other managers to go on without this one.
const DEMOTE_TIMEOUT: Duration = Duration::from_secs(12);
const POLL: Duration = Duration::from_millis(25);
const RETRY: Duration = Duration::from_millis(250);

impl Shared {
    pub(super) async fn leave(&self, force: bool) -> Result<(), Status> {
        let running = &mut *self.running.lock().await;
        // The controller of a clone is a copy too, and the cluster counts only the original.
        let is_manager = self.controller.has_data() && !self.is_clone();
        if running.is_none() && !is_manager && !self.is_clone() {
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
        // The demotion of a clone would hit the original.
        if is_manager && has_others && !self.turns_out_to_be_clone().await {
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

    /// Takes this manager out of the quorum, if the others answer. A failure may only mean that one of them is slow or
    /// that they are electing a leader, so the request is repeated.
    pub(super) async fn step_down(&self) {
        let mut problem = "no answer".to_owned();
        let stepping_down = async {
            while let Err(status) = self.demote().await {
                // Only a worker is denied: an earlier request worked, although its answer was lost.
                if status.code() == Code::PermissionDenied {
                    break;
                }
                status.message().clone_into(&mut problem);
                sleep(RETRY).await;
            }

            // The controller's vote may be needed until it has learnt of its removal and exited.
            while self.controller.pid().is_some() && !self.controller.is_locked() {
                sleep(POLL).await;
            }
        };

        if timeout(DEMOTE_TIMEOUT, stepping_down).await.is_err() {
            warn!(error = problem, "the cluster still counts this node as a manager");
        }
    }

    async fn demote(&self) -> Result<(), Status> {
        let Some(identity) = self.parts.store.load().map_err(failed)? else { return Ok(()) };
        let request = SetNodeRoleRequest { node: identity.node_id.clone(), manager: false, controller: 0 };
        SwarmClient::new(connect(&identity).await?).set_node_role(request).await?;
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
        if self.is_clone() {
            self.forget_original().await?;
        }
        parts.store.remove().and_then(|()| self.files.remove_addresses()).map_err(failed)?;
        parts.link.send_modify(|link| link.is_clone = false);
        self.files.finish().map_err(failed)
    }
}
