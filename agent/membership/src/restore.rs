//! `init --restore`: this host becomes the manager of a cluster that is restored from its backup. It may be a new host, or a
//! worker of that cluster.

use agent_identity::Identity;
use agent_identity::store::read_admin;
use proto::v1;
use proto::v1::control_client::ControlClient;
use proto::v1::node::Availability;
use proto::v1::recoveries_client::RecoveriesClient;
use proto::v1::swarm_client::SwarmClient;
use tonic::Status;
use tonic::transport::Channel;
use tracing::warn;

use super::Shared;
use super::addresses::Addresses;
use super::controller::Begin;
use super::enter::{certificate, complete_join};
use super::service::{connect, failed, in_time};

/// A pipe takes so much without a reader.
const MAX_PASSWORD_BYTES: usize = 4096;

impl Shared {
    pub(super) async fn plan_restore(&self, source: &v1::RestoreSource) -> Result<v1::RestorePlan, Status> {
        if source.old_password.len() > MAX_PASSWORD_BYTES {
            return Err(Status::invalid_argument(format!(
                "the old password has more than {MAX_PASSWORD_BYTES} bytes"
            )));
        }
        if self.controller.has_data() {
            return Err(Status::already_exists(
                "this host is a manager already. A restore that was begun here goes on by itself: ctl status. If it has lost its quorum: ctl cluster init --force-new-cluster; to erase \
                 what it knows and restore the backup instead, first run: ctl cluster leave --force",
            ));
        }

        let plan = self.controller.plan_restore(source).await;
        let plan = plan.map_err(|error| Status::failed_precondition(error.to_string()))?;
        let Some(own) = self.own_identity()? else {
            return Ok(v1::RestorePlan { own_name: self.parts.name.clone(), ..plan });
        };

        if own.cluster_id != plan.cluster_id || source.rehearse {
            let why = if source.rehearse {
                "a rehearsal needs a spare host"
            } else {
                "the backup is of another one"
            };
            return Err(Status::already_exists(format!(
                "this node is already in a cluster, and {why}; use another host, or leave first: ctl cluster leave"
            )));
        }
        Ok(v1::RestorePlan {
            own_name: self.parts.link.borrow().node_name.clone(),
            is_own_node: true,
            ..plan
        })
    }

    fn own_identity(&self) -> Result<Option<Identity>, Status> {
        if self.parts.link.borrow().node_id.is_empty() {
            return Ok(None);
        }
        self.parts.store.load().map_err(failed)
    }

    pub(super) async fn restore(
        &self,
        request: v1::RestoreClusterRequest,
    ) -> Result<v1::InitClusterResponse, Status> {
        let source = request.source.unwrap_or_default();
        let asked = request.node.unwrap_or_default();
        let running = &mut *self.running.lock().await;

        let (node_id, addresses) = if let Some(identity) = self.own_identity()? {
            self.plan_restore(&source).await?;
            let addresses = match self.files.addresses() {
                Some(saved) => saved,
                None => Addresses { node: None, ..self.choose(&asked, None).await? },
            };
            self.restore_on_worker(&source, &identity, &addresses).await?;
            (identity.node_id, addresses)
        } else {
            self.check_alone(running.as_ref())?;
            let addresses = self.choose(&asked, None).await?;
            let listener = self.begin(&addresses)?;
            let admitted = self.restore_on_new_host(&source, &request.replaces, &addresses).await;
            (self.complete(running, admitted, listener).await?, addresses)
        };

        Ok(v1::InitClusterResponse {
            node_id,
            local_address: addresses.local(),
            advertised_address: addresses.advertise,
            admin_bundle: self.controller.admin_bundle().display().to_string(),
        })
    }

    /// Restores the controller and starts it. Returns the administrator's connection to it.
    async fn start_restored(
        &self,
        source: &v1::RestoreSource,
        addresses: &Addresses,
    ) -> Result<Channel, Status> {
        self.files.save_addresses(addresses).map_err(failed)?;
        self.controller
            .restore(source)
            .await
            .map_err(|error| Status::failed_precondition(error.to_string()))?;
        self.start_controller(Begin::Resume, addresses).await?;

        connect(&read_admin(&self.controller.admin_bundle(), addresses.local()).map_err(failed)?).await
    }

    async fn become_manager(&self, admin: Channel, node_id: &str) -> Result<(), Status> {
        let controller =
            self.controller.number().ok_or_else(|| failed("the restored controller has no number"))?;
        let role = v1::SetNodeRoleRequest { node: node_id.to_owned(), manager: true, controller };
        in_time(SwarmClient::new(admin).set_node_role(role)).await.map(drop)
    }

    async fn restore_on_new_host(
        &self,
        source: &v1::RestoreSource,
        replaces: &str,
        addresses: &Addresses,
    ) -> Result<Identity, Status> {
        let name = if replaces.is_empty() { &self.parts.name } else { replaces };
        self.parts.link.send_modify(|link| name.clone_into(&mut link.node_name));
        let admin = self.start_restored(source, addresses).await?;

        if !replaces.is_empty() {
            let request = v1::ReplaceNodeRequest { node: replaces.to_owned(), dry_run: false };
            in_time(RecoveriesClient::new(admin.clone()).replace_node(request)).await?;
        }
        let token = in_time(SwarmClient::new(admin.clone()).show_join_tokens(v1::ShowJoinTokensRequest {}))
            .await?
            .worker;
        let identity =
            certificate(&[addresses.local()], &token.parse().map_err(failed)?, name, false).await?;
        complete_join(connect(&identity).await?, Availability::Active).await?;

        self.become_manager(admin, &identity.node_id).await?;
        Ok(identity)
    }

    /// The node keeps its session's settings and its tasks. After a failure it is the worker that it was.
    async fn restore_on_worker(
        &self,
        source: &v1::RestoreSource,
        identity: &Identity,
        addresses: &Addresses,
    ) -> Result<(), Status> {
        let restored = async {
            let admin = self.start_restored(source, addresses).await?;
            self.parts.link.send_modify(|link| link.controllers.insert(0, addresses.local()));
            if let Err(status) = self.wait_for_session().await {
                return Err(if is_unknown(admin, &identity.node_id).await {
                    not_in_backup()
                } else {
                    status
                });
            }
            self.become_manager(admin, &identity.node_id).await
        };

        let Err(status) = restored.await else { return Ok(()) };
        if let Err(left) = self.erase_controller().await {
            warn!(error = left.message(), "cannot remove the controller of a failed recovery");
        }
        Err(status)
    }
}

/// Whether the controller answers, and does not have this node.
async fn is_unknown(admin: Channel, node_id: &str) -> bool {
    let listed = in_time(ControlClient::new(admin).list_nodes(v1::ListNodesRequest::default())).await;
    listed.is_ok_and(|listed| listed.nodes.iter().all(|node| node.id != node_id))
}

fn not_in_backup() -> Status {
    Status::failed_precondition(
        "this host was removed from the cluster before that backup. Run `ctl cluster leave`, which keeps its volumes, and then \
         this command again",
    )
}
