//! `init` and `join`. Both end with the node ready in its cluster, or with the host as it was.

use std::net::{IpAddr, TcpListener};
use std::time::Duration;

use agent_engine::network::host_address;
use agent_identity::store::read_admin;
use agent_identity::tls::DialError;
use agent_identity::{Identity, JoinError, JoinToken, join};
use agent_node::{error, rootless};
use proto::v1::controllers_client::ControllersClient;
use proto::v1::key_lock_client::KeyLockClient;
use proto::v1::node::Availability;
use proto::v1::node_entry_client::NodeEntryClient;
use proto::v1::swarm_client::SwarmClient;
use proto::v1::{self, NodeOptions};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;
use tonic::{Code, Status};
use tracing::{info, warn};

use super::addresses::{self, Addresses};
use super::controller::Begin;
use super::service::{connect, failed, in_time};
use super::{Running, Shared};

/// For the first session, and for a new controller to get its vote.
const READY_TIMEOUT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(25);
const MAX_CONTROLLERS: usize = 16;
/// Swarm's default pool. The network `ingress` is then taken from the controller's own default, which lies within it.
const SWARM_POOL: &str = "10.0.0.0/8";

impl Shared {
    pub(super) async fn init(
        &self,
        request: v1::InitClusterRequest,
    ) -> Result<v1::InitClusterResponse, Status> {
        let running = &mut *self.running.lock().await;
        let asked = request.node.clone().unwrap_or_default();
        let is_recovery = request.force_new_cluster && self.controller.has_data() && !self.is_clone();
        if request.force_new_cluster && !is_recovery && running.is_some() && !self.is_clone() {
            return Err(Status::already_exists(
                "this node is already in a cluster, as a worker, and only a manager can go on alone. If all managers are \
                 lost, run here: ctl cluster init --restore DESTINATION --secret-file FILE",
            ));
        }
        if !is_recovery {
            self.check_alone(running.as_ref())?;
        }
        let addresses = self.choose(&asked, None).await?;
        let node_id = match is_recovery {
            true => self.force_new_cluster(running, &addresses, &request.unlock_key).await?,
            false => {
                let listener = self.begin(&addresses)?;
                let founded = self.found(request, &addresses).await;
                self.complete(running, founded, listener).await?
            }
        };
        Ok(v1::InitClusterResponse {
            node_id,
            local_address: addresses.local(),
            advertised_address: addresses.advertise,
            admin_bundle: self.controller.admin_bundle().display().to_string(),
        })
    }

    pub(super) async fn join(
        &self,
        request: v1::JoinClusterRequest,
    ) -> Result<v1::JoinClusterResponse, Status> {
        let running = &mut *self.running.lock().await;
        self.check_alone(running.as_ref())?;
        let asked = request.node.unwrap_or_default();
        let token: JoinToken = request
            .token
            .parse()
            .map_err(|why| Status::invalid_argument(format!("invalid join token: {why}")))?;
        let controllers: Result<Vec<_>, _> =
            request.controllers.iter().map(|text| addresses::remote(text, &asked)).collect();
        let controllers = controllers.map_err(Status::invalid_argument)?;
        let Some(first) = controllers.first().filter(|_| controllers.len() <= MAX_CONTROLLERS) else {
            return Err(Status::invalid_argument(format!(
                "joining needs the addresses of 1 to {MAX_CONTROLLERS} managers"
            )));
        };
        let resolved = tokio::net::lookup_host(first.as_str()).await.ok().and_then(|mut found| found.next());
        let addresses = self.choose(&asked, resolved.map(|address| address.ip())).await?;
        let listener = self.begin(&addresses)?;
        let joined =
            self.enter(&controllers, &token, &request.replaces, asked.availability(), &addresses).await;
        let node_id = self.complete(running, joined, listener).await?;
        let findings = self.check_join().await.unwrap_or_default();
        Ok(v1::JoinClusterResponse { node_id, is_manager: self.controller.has_data(), findings })
    }

    /// Findings about the paths between this node and the others; `None` if the controllers cannot tell.
    async fn check_join(&self) -> Option<Vec<v1::Finding>> {
        let mut entry = NodeEntryClient::new(self.parts.store.connect().await.ok()?);
        Some(
            timeout(READY_TIMEOUT, entry.check_join(v1::CheckJoinRequest {}))
                .await
                .ok()?
                .ok()?
                .into_inner()
                .findings,
        )
    }

    pub(super) fn check_alone(&self, running: Option<&Running>) -> Result<(), Status> {
        if running.is_some() || self.controller.has_data() || self.is_clone() {
            return Err(Status::already_exists(
                "this node is already in a cluster; leave that first: ctl cluster leave",
            ));
        }
        if agent_engine::is_rootless() {
            return Err(Status::failed_precondition(rootless::NO_CLUSTER));
        }
        Ok(())
    }

    pub(super) async fn choose(
        &self,
        asked: &NodeOptions,
        toward: Option<IpAddr>,
    ) -> Result<Addresses, Status> {
        let host = host_address::all().await.map_err(|error| failed(error::describe(&error)))?;
        let mut addresses = Addresses::choose(asked, &self.parts.options, &host, addresses::routed(toward))
            .map_err(Status::invalid_argument)?;
        addresses.follow(&host);
        Ok(addresses)
    }

    /// Takes the port of the node's API.
    pub(super) fn listen(&self, addresses: &Addresses) -> Result<TcpListener, Status> {
        let address = addresses.node.as_ref().map_or(self.parts.options.listen, |node| node.listen);
        agent_engine::network::host_network::listen(address).map_err(|error| {
            failed(format!("cannot listen on {address}: {error}; choose another address with --listen"))
        })
    }

    pub(super) fn begin(&self, addresses: &Addresses) -> Result<TcpListener, Status> {
        let listener = self.listen(addresses)?;
        self.files.begin().map_err(failed)?;
        Ok(listener)
    }

    /// Starts the session of a node that has been admitted, and returns its ID. After any failure, erases all of it.
    pub(super) async fn complete(
        &self,
        running: &mut Option<Running>,
        admitted: Result<Identity, Status>,
        listener: TcpListener,
    ) -> Result<String, Status> {
        let outcome = async {
            let identity = admitted?;
            let node_id = identity.node_id.clone();
            self.parts.store.save(&identity).map_err(failed)?;
            *running = Some(self.start(Some(identity), Some(listener)));
            self.wait_for_session().await?;
            self.files.finish().map_err(failed)?;
            info!(node = node_id, "joined");
            Ok(node_id)
        };
        let outcome: Result<String, Status> = outcome.await;
        if outcome.is_err() {
            if running.is_some() && self.controller.has_data() {
                self.step_down().await;
            }
            self.disconnect(running).await;
            if let Err(status) = self.erase().await {
                warn!(error = status.message(), "cannot clean up after a failed join; the next start will");
            }
        }
        outcome
    }

    pub(super) async fn wait_for_session(&self) -> Result<(), Status> {
        let mut link = self.parts.link.subscribe();
        let waited = timeout(READY_TIMEOUT, link.wait_for(|link| link.connected)).await.map(drop);
        waited.map_err(|_| {
            Status::unavailable("this node got no session with a manager; its agent's log says why")
        })
    }

    /// Starts the first controller, and has it admit this node.
    async fn found(
        &self,
        request: v1::InitClusterRequest,
        addresses: &Addresses,
    ) -> Result<Identity, Status> {
        self.files.save_addresses(addresses).map_err(failed)?;
        let mut pools = request.networks.clone().unwrap_or_default().address_pools;
        let is_range = |pool: &str| pool.parse().is_ok_and(|range: ipnet::Ipv4Net| range == range.trunc());
        if let Some(pool) = pools.iter().find(|pool| !is_range(pool)) {
            return Err(Status::invalid_argument(format!(
                "invalid address pool {pool:.100?}: expected a range such as 10.20.0.0/16"
            )));
        }
        pools.retain(|pool| pool != SWARM_POOL);
        self.start_controller(Begin::Init { address_pools: &pools }, addresses).await?;
        let admin = read_admin(&self.controller.admin_bundle(), addresses.local()).map_err(failed)?;
        let admin = connect(&admin).await?;
        let mut swarm = SwarmClient::new(admin.clone());
        let settings = v1::UpdateSwarmRequest {
            version: 0,
            settings: request.settings,
            networks: request.networks,
            rotate_worker_token: true,
            rotate_manager_token: true,
        };
        in_time(swarm.update_swarm(settings)).await?;
        if !request.trusted_networks.is_empty() {
            let trust = v1::SetUnderlayRequest {
                encrypt: None,
                sets_trusted_networks: true,
                trusted_networks: request.trusted_networks,
            };
            in_time(v1::steer_client::SteerClient::new(admin.clone()).set_underlay(trust)).await?;
        }
        let token = in_time(swarm.show_join_tokens(v1::ShowJoinTokensRequest {})).await?.worker;
        let identity =
            certificate(&[addresses.local()], &token.parse().map_err(failed)?, &self.parts.name, false)
                .await?;
        complete_join(connect(&identity).await?, request.node.unwrap_or_default().availability()).await?;
        let role = v1::SetNodeRoleRequest { node: identity.node_id.clone(), manager: true, controller: 1 };
        in_time(swarm.set_node_role(role)).await?;
        if request.autolock {
            let lock = v1::LockKeysRequest { locked: true, another_key: false };
            in_time(KeyLockClient::new(admin).lock_keys(lock)).await?;
        }
        Ok(identity)
    }

    /// Has a cluster admit this node, and its controller if the token is for a manager.
    async fn enter(
        &self,
        controllers: &[String],
        token: &JoinToken,
        replaces: &str,
        availability: Availability,
        addresses: &Addresses,
    ) -> Result<Identity, Status> {
        self.files.save_addresses(addresses).map_err(failed)?;
        let identity = match replaces {
            "" => certificate(controllers, token, &self.parts.name, false).await?,
            name => certificate(controllers, token, name, true).await?,
        };
        let channel = connect(&identity).await?;
        let entered = async {
            if complete_join(channel.clone(), availability).await? {
                self.join_controller(&identity).await?;
                self.wait_for_vote(channel.clone(), addresses).await?;
            }
            Ok::<(), Status>(())
        };
        let Err(status) = entered.await else { return Ok(identity) };
        if let Err(left) = in_time(NodeEntryClient::new(channel).cancel_join(v1::CancelJoinRequest {})).await
        {
            warn!(
                node = identity.node_id,
                error = left.message(),
                "the cluster still lists the node whose join failed"
            );
        }
        Err(status)
    }

    /// A controller gets its vote once the leader has reached it.
    async fn wait_for_vote(&self, channel: Channel, addresses: &Addresses) -> Result<(), Status> {
        let number = self.controller.number();
        let votes = |one: &v1::Controller| {
            Some(one.number) == number && ["voter", "leader"].contains(&one.status.as_str())
        };
        let mut client = ControllersClient::new(channel);
        let polling = async {
            while !client
                .list_controllers(v1::ListControllersRequest {})
                .await
                .is_ok_and(|list| list.get_ref().controllers.iter().any(votes))
            {
                sleep(POLL).await;
            }
        };
        timeout(READY_TIMEOUT, polling).await.map_err(|_| {
            let address = &addresses.advertise;
            Status::unavailable(format!("the other managers cannot reach this one at {address}: check the advertise address and the firewall"))
        })
    }

    /// Goes on as the only manager, at new addresses. Services and tasks stay.
    async fn force_new_cluster(
        &self,
        running: &mut Option<Running>,
        addresses: &Addresses,
        unlock_key: &str,
    ) -> Result<String, Status> {
        let missing =
            || failed("this node's certificate is missing: restore the whole of the agent's data directory");
        let mut identity = self.parts.store.load().map_err(failed)?.ok_or_else(missing)?;
        if unlock_key.is_empty() && identity.controllers.len() > 1 && self.controller.has_locked_keys() {
            return Err(Status::failed_precondition(
                "the cluster has autolock; put its unlock key in a file, and run: ctl cluster init --force-new-cluster \
                 --unlock-key-file FILE",
            ));
        }

        self.controller.stop().await;
        // The only manager can go on without a recovery. After any other refusal the controller is started again as it was.
        if let Err(error) = self.controller.run("recover", &["--unlock-key-file=-"], unlock_key).await
            && identity.controllers.len() > 1
        {
            return Err(Status::failed_precondition(error.to_string()));
        }
        self.disconnect(running).await;
        identity.controller = addresses.local();
        identity.controllers = vec![addresses.advertise.clone()];
        let saved = self.files.save_addresses(addresses).and_then(|()| self.parts.store.save(&identity));
        // The session's server closes its port in a task of its own.
        sleep(POLL * 4).await;
        let (listener, listening) = match self.listen(addresses) {
            Ok(listener) => (Some(listener), Ok(())),
            Err(status) => (None, Err(status)),
        };
        let started = self.start_controller(Begin::Resume, addresses).await;
        *running = Some(self.start(Some(identity.clone()), listener));
        saved.map_err(failed).and(listening).and(started)?;
        if self.controller.is_locked() && !unlock_key.is_empty() {
            self.controller.run("unlock", &[], unlock_key).await.map_err(failed)?;
        }
        if !self.controller.is_locked() {
            self.wait_for_session().await?;
        }
        Ok(identity.node_id)
    }
}

/// The node's certificate, from the first controller that answers.
pub(super) async fn certificate(
    controllers: &[String],
    token: &JoinToken,
    name: &str,
    replaces: bool,
) -> Result<Identity, Status> {
    let mut status = Status::unavailable("no manager was named");
    for address in controllers {
        let joining = async {
            if replaces {
                join::replace(address, token, name).await
            } else {
                join::join(address, token, name).await
            }
        };
        let joining = timeout(READY_TIMEOUT, Box::pin(joining)).await;
        status = match joining {
            Ok(Ok(identity)) => return Ok(identity),
            Ok(Err(JoinError::Refused(_))) => {
                return Err(Status::invalid_argument(
                    "A valid join token is necessary to join this cluster: this one is unknown, expired or was rotated",
                ));
            }
            Ok(Err(error @ JoinError::Irreplaceable(_))) => {
                return Err(Status::failed_precondition(error.to_string()));
            }
            Ok(Err(error @ JoinError::Dial(DialError::Untrusted { .. }))) => {
                Status::invalid_argument(error.to_string())
            }
            Ok(Err(error)) => Status::unavailable(error.to_string()),
            Err(_) => Status::unavailable(format!("the manager at {address} did not answer")),
        };
    }
    Err(status)
}

/// Whether the node is a manager.
pub(super) async fn complete_join(channel: Channel, availability: Availability) -> Result<bool, Status> {
    let request = v1::CompleteJoinRequest { availability: availability.into() };
    match in_time(NodeEntryClient::new(channel).complete_join(request)).await {
        // An older controller has only workers.
        Err(status) if status.code() == Code::Unimplemented && availability == Availability::Active => {
            Ok(false)
        }
        answer => Ok(answer?.is_manager),
    }
}
