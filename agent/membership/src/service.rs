//! How the membership is reached: the gRPC service `LocalCluster`, which the Docker socket calls too.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use agent_docker::{Controllers, Member};
use agent_identity::{Identity, tls};
use agent_node::link::Link;
use futures::future::BoxFuture;
use proto::v1::local_cluster_server::LocalCluster;
use proto::{Reply, v1};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use super::controller::Error;
use super::{Shared, Swarm};

/// For one call to a controller, including an election.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);
/// For the session after an unlock. Without a quorum there is none until other managers are unlocked too.
const UNLOCK_WAIT: Duration = Duration::from_secs(3);

pub(crate) fn failed(why: impl Display) -> Status {
    Status::internal(why.to_string())
}

pub(crate) async fn connect(identity: &Identity) -> Result<Channel, Status> {
    let stream = identity.dial().await.map_err(|error| Status::unavailable(error.to_string()))?;
    tls::channel(stream).await.map_err(|error| Status::unavailable(error.to_string()))
}

pub(crate) async fn in_time<T>(call: impl Future<Output = Reply<T>>) -> Result<T, Status> {
    let late =
        |_| Err(Status::unavailable(format!("no manager answered within {} s", CALL_TIMEOUT.as_secs())));
    tokio::time::timeout(CALL_TIMEOUT, call).await.unwrap_or_else(late).map(Response::into_inner)
}

/// Runs a change to its end, also if the client hangs up.
async fn detached<T: Send + 'static>(
    change: impl Future<Output = Result<T, Status>> + Send + 'static,
) -> Reply<T> {
    tokio::spawn(change).await.map_err(failed)?.map(Response::new)
}

impl Shared {
    async fn unlock(&self, key: &str) -> Result<(), Status> {
        let _changing = self.running.lock().await;
        if !self.controller.is_locked() {
            return Err(Status::failed_precondition("swarm is not locked"));
        }
        self.controller.run("unlock", &[], key).await.map_err(|error| match error {
            Error::Failed(why) => Status::invalid_argument(format!("invalid key: {why}")),
            other => failed(other),
        })?;
        // The controller is unlocked either way.
        let _ = tokio::time::timeout(UNLOCK_WAIT, self.wait_for_session()).await;
        Ok(())
    }
}

#[tonic::async_trait]
impl LocalCluster for Swarm {
    async fn init_cluster(&self, request: Request<v1::InitClusterRequest>) -> Reply<v1::InitClusterResponse> {
        let shared = Arc::clone(&self.0);
        detached(async move { Box::pin(shared.init(request.into_inner())).await }).await
    }

    async fn plan_restore(&self, request: Request<v1::RestoreSource>) -> Reply<v1::RestorePlan> {
        self.0.plan_restore(&request.into_inner()).await.map(Response::new)
    }

    async fn restore_cluster(
        &self,
        request: Request<v1::RestoreClusterRequest>,
    ) -> Reply<v1::InitClusterResponse> {
        let shared = Arc::clone(&self.0);
        detached(async move { Box::pin(shared.restore(request.into_inner())).await }).await
    }

    async fn join_cluster(&self, request: Request<v1::JoinClusterRequest>) -> Reply<v1::JoinClusterResponse> {
        let shared = Arc::clone(&self.0);
        detached(async move { Box::pin(shared.join(request.into_inner())).await }).await
    }

    async fn leave_cluster(
        &self,
        request: Request<v1::LeaveClusterRequest>,
    ) -> Reply<v1::LeaveClusterResponse> {
        let shared = Arc::clone(&self.0);
        let force = request.into_inner().force;
        detached(async move { Box::pin(shared.leave(force)).await.map(|()| v1::LeaveClusterResponse {}) })
            .await
    }

    async fn unlock_cluster(
        &self,
        request: Request<v1::UnlockClusterRequest>,
    ) -> Reply<v1::UnlockClusterResponse> {
        self.0.unlock(&request.into_inner().unlock_key).await?;
        Ok(Response::new(v1::UnlockClusterResponse {}))
    }
}

impl Controllers for Swarm {
    fn member(&self) -> Option<Member> {
        let Link { node_id, connected, controllers, managers, address, .. } =
            self.0.parts.link.borrow().clone();
        if node_id.is_empty() {
            return None;
        }
        let unnamed = |address| v1::ManagerAddress { address, ..v1::ManagerAddress::default() };
        Some(Member {
            node_id,
            address,
            connected,
            is_promoted: managers
                .as_ref()
                .map_or_else(|| self.0.controller.has_data(), |told| told.is_promoted),
            is_locked: self.0.controller.is_locked(),
            problem: self.0.problem.lock().clone(),
            controllers: managers
                .map_or_else(|| controllers.into_iter().map(unnamed).collect(), |told| told.controllers),
            data_port: self.0.parts.options.data_port,
        })
    }

    fn connect(&self) -> BoxFuture<'_, Result<Channel, String>> {
        Box::pin(async { Ok(self.0.parts.store.connect().await?) })
    }
}
