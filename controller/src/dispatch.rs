//! The Dispatch service: the sessions of agents; and Membership, by which their plain
//! containers join networks of the cluster. Plumbing only: what a node is
//! to run, and what changed of it, are functions of the core.
//!
//! ```text
//!  agent ── Register ─────────────►  known to the State? a description that differs is proposed
//!        ◄─ Welcome ──────────────   then its lease is renewed
//!        ◄─ Assignments, complete ─
//!        ── Heartbeat, Report ────►  inbound: checked, then left in the leader's inbox
//!        ── UsageSample ──────────►  inbound: to `usage`, never to the log
//!        ── NodeHealth ───────────►  inbound: to `node_health`, never to the log
//!        ◄─ Assignments, chained ──  outbound: after each change of the node, in turn with the other sessions
//! ```
//!
//! One task per session. It ends when either direction ends, when a newer
//! session of the same node begins, when the node leaves the cluster, when this
//! controller stops leading, or when it stops.

mod catalog;
mod container;
mod floating;
mod images;
mod inbound;
mod load;
mod managers;
mod outbound;
mod reach;
mod registry;
mod round;
mod routing;
mod served;
mod session;
mod volumes;

use std::sync::Arc;

use proto::v1::{self, dispatch_server::Dispatch, membership_server::Membership};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

pub(crate) use self::catalog::CatalogApi;
use self::registry::Sessions;
use crate::context::{Context, known_node};

/// Serves the Dispatch service.
#[derive(Clone, Debug)]
pub(crate) struct DispatchApi {
    context: Context,
    sessions: Arc<Sessions>,
}

impl DispatchApi {
    /// Serves from these parts.
    pub(crate) fn new(context: Context) -> Self {
        Self { context, sessions: Arc::default() }
    }
}

#[tonic::async_trait]
impl Dispatch for DispatchApi {
    type SessionStream = ReceiverStream<Result<v1::SessionResponse, Status>>;

    async fn session(
        &self,
        request: Request<Streaming<v1::SessionRequest>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let node = known_node(&self.context, request.extensions())?;
        let answers = session::open(&self.context, &self.sessions, node, request)?;
        Ok(Response::new(answers))
    }
}

#[tonic::async_trait]
impl Membership for DispatchApi {
    async fn join_network(
        &self,
        request: Request<v1::JoinNetworkRequest>,
    ) -> Result<Response<v1::JoinNetworkResponse>, Status> {
        let node = known_node(&self.context, request.extensions())?;
        Ok(Response::new(container::attach(&self.context, node, request.into_inner()).await?))
    }

    async fn leave_networks(
        &self,
        request: Request<v1::LeaveNetworksRequest>,
    ) -> Result<Response<v1::LeaveNetworksResponse>, Status> {
        let node = known_node(&self.context, request.extensions())?;
        Ok(Response::new(container::detach(&self.context, node, request.into_inner()).await?))
    }
}
