//! The connection to a controller, and the calls that several resources need.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use proto::v1::control_client::ControlClient;
use proto::v1::key_lock_client::KeyLockClient;
use proto::v1::local_cluster_server::LocalCluster;
use proto::v1::secrets_client::SecretsClient;
use proto::v1::steer_client::SteerClient;
use proto::v1::swarm_client::SwarmClient;
use proto::v1::{self, ErrorReason};
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use crate::error::ApiError;

/// For one call, including an election.
const TIMEOUT: Duration = Duration::from_secs(30);
/// For a request that is mainly about this host, such as `/info`.
const BEST_EFFORT_TIMEOUT: Duration = Duration::from_secs(2);
/// Enough for all tasks of a large cluster.
const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// Scripts for Swarm look for these sentences.
pub(crate) const LOCKED: &str = "Swarm is encrypted and needs to be unlocked before it can be used. Please use \"docker \
                                 swarm unlock\" to unlock it.";
const WORKER: &str =
    "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state.";

/// This node's place in its cluster.
#[derive(Debug, Clone)]
pub struct Member {
    /// The node's id.
    pub node_id: String,
    /// Whether it has a session with a controller now.
    pub connected: bool,
    /// Its `host:port`; empty before its first session.
    pub address: String,
    /// The controllers.
    pub controllers: Vec<v1::ManagerAddress>,
    /// Whether its agent is to run a controller.
    pub is_promoted: bool,
    /// Whether that controller waits for the unlock key.
    pub is_locked: bool,
    /// Why that controller does not run; empty if it does.
    pub problem: String,
    /// The agent's UDP port for overlay networks, unless the cluster has its own.
    pub data_port: u16,
}

/// How the agent enters, reaches and leaves its cluster.
pub trait Controllers: LocalCluster + fmt::Debug {
    /// `None` while this node is in no cluster.
    fn member(&self) -> Option<Member>;
    /// Opens a connection to any controller, with this node's certificate. The error says why that failed.
    fn connect(&self) -> BoxFuture<'_, Result<Channel, String>>;
}

/// The cluster that this node is in, or may join later. Clones share one connection.
#[derive(Debug, Clone)]
pub struct Cluster(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    controllers: Box<dyn Controllers>,
    /// With the ID of the node that opened it: the host may have left that cluster since.
    channel: Mutex<Option<(String, Channel)>>,
    /// Whether the last call was refused because this node has no grant.
    lacks_grant: AtomicBool,
}

/// Clients of the controller's services, on one connection.
pub(crate) struct Clients(Channel);

impl Clients {
    pub(crate) fn control(self) -> ControlClient {
        ControlClient::new(self.0).max_decoding_message_size(MAX_RESPONSE_BYTES)
    }

    pub(crate) fn secrets(self) -> SecretsClient {
        SecretsClient::new(self.0).max_decoding_message_size(MAX_RESPONSE_BYTES)
    }

    pub(crate) fn swarm(self) -> SwarmClient {
        SwarmClient::new(self.0)
    }

    pub(crate) fn key_lock(self) -> KeyLockClient {
        KeyLockClient::new(self.0)
    }

    pub(crate) fn steer(self) -> SteerClient {
        SteerClient::new(self.0).max_decoding_message_size(MAX_RESPONSE_BYTES)
    }
}

/// `call!(cluster, control.list_nodes(request))`: makes one call and evaluates to its result.
macro_rules! call {
    ($cluster:expr, $service:ident.$method:ident($request:expr)) => {
        $cluster
            .call($request, |clients, request| {
                Box::pin(async move { clients.$service().$method(request).await })
            })
            .await
    };
}
pub(crate) use call;

type Call<Q, A> = fn(Clients, Q) -> BoxFuture<'static, Result<Response<A>, Status>>;

impl Cluster {
    /// Connects when the first request needs it.
    pub fn new(controllers: impl Controllers + 'static) -> Self {
        Self(Arc::new(Shared {
            controllers: Box::new(controllers),
            channel: Mutex::default(),
            lacks_grant: AtomicBool::default(),
        }))
    }

    pub(crate) fn member(&self) -> Option<Member> {
        self.0.controllers.member()
    }

    /// The agent's own calls to enter and leave a cluster.
    pub(crate) fn local(&self) -> &dyn Controllers {
        &*self.0.controllers
    }

    pub(crate) fn lacks_grant(&self) -> bool {
        self.0.lacks_grant.load(Ordering::Relaxed)
    }

    /// Makes a call. If an old connection turns out to be unusable, the call is repeated once on a new one.
    pub(crate) async fn call<Q: Clone, A>(&self, request: Q, call: Call<Q, A>) -> Result<A, ApiError> {
        let node = match self.member() {
            Some(member) if member.is_locked => return Err(ApiError::NoSwarm(LOCKED)),
            member => member.map(|member| member.node_id).unwrap_or_default(),
        };
        let attempts = async {
            let known = self.channel().clone().filter(|(opened_by, _)| *opened_by == node);
            if let Some((_, channel)) = known {
                match call(Clients(channel), request.clone()).await {
                    // Both codes mean that nothing was done. A connection can outlive its certificate.
                    Err(status) if matches!(status.code(), Code::Unavailable | Code::Unauthenticated) => {}
                    outcome => return outcome,
                }
            }
            let unreachable = |why| Status::unavailable(format!("cannot reach a controller: {why}"));
            let channel = self.0.controllers.connect().await.map_err(unreachable)?;
            *self.channel() = Some((node.clone(), channel.clone()));
            call(Clients(channel), request).await
        };
        let late = |_| Err(Status::unknown(format!("no controller answered within {} s", TIMEOUT.as_secs())));
        let outcome = tokio::time::timeout(TIMEOUT, attempts).await.unwrap_or_else(late);
        let failure = outcome.as_ref().err();
        if failure.is_some_and(|status| matches!(status.code(), Code::Unknown | Code::Cancelled)) {
            *self.channel() = None;
        }
        let lacks_grant = failure.is_some_and(|status| {
            let reason = status.metadata().get("roadstead-reason");
            reason.is_some_and(|reason| reason == ErrorReason::NodeNotGranted.as_str_name())
        });
        self.0.lacks_grant.store(lacks_grant, Ordering::Relaxed);
        match outcome {
            Ok(answer) => Ok(answer.into_inner()),
            Err(status) if lacks_grant => {
                let why = format!(
                    "{WORKER} Run this command on a manager, or promote this node ({})",
                    status.message()
                );
                Err(Status::unavailable(why).into())
            }
            Err(status) => Err(status.into()),
        }
    }

    /// Awaits calls for a request that must also work without the cluster, and so must not wait long for it.
    pub(crate) async fn best_effort<T>(
        &self,
        calls: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        let unreachable = || Status::unavailable("this node cannot reach a controller at the moment").into();
        if !self.member().is_some_and(|member| member.connected) {
            return Err(unreachable());
        }
        tokio::time::timeout(BEST_EFFORT_TIMEOUT, calls).await.unwrap_or_else(|_| Err(unreachable()))
    }

    fn channel(&self) -> MutexGuard<'_, Option<(String, Channel)>> {
        self.0.channel.lock()
    }

    pub(crate) async fn nodes(&self) -> Result<Vec<v1::Node>, ApiError> {
        Ok(call!(self, control.list_nodes(v1::ListNodesRequest::default()))?.nodes)
    }

    pub(crate) async fn services(&self) -> Result<Vec<v1::Service>, ApiError> {
        Ok(call!(self, control.list_services(v1::ListServicesRequest {}))?.services)
    }

    pub(crate) async fn tasks(&self, request: v1::ListTasksRequest) -> Result<Vec<v1::Task>, ApiError> {
        Ok(call!(self, control.list_tasks(request))?.tasks)
    }

    pub(crate) async fn networks(&self) -> Result<Vec<v1::Network>, ApiError> {
        Ok(call!(self, control.list_networks(v1::ListNetworksRequest::default()))?.networks)
    }

    pub(crate) async fn files(&self, kind: v1::FileKind) -> Result<Vec<v1::KeptFile>, ApiError> {
        Ok(call!(self, secrets.list_files(v1::ListFilesRequest { kind: kind.into() }))?.files)
    }
}
