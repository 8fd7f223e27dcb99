//! The Dispatch service: the sessions of agents.
//! Plumbing only: what a node is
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

mod inbound;
mod managers;
mod outbound;
mod reach;
mod registry;
mod round;
pub mod session;

use std::sync::Arc;

use controller_ca::identity::known_node;
use proto::v1::dispatch_server::Dispatch;
use proto::{Reply, Responses, Streaming, v1};
use tonic::{Request, Response};

use self::registry::Sessions;
use crate::context::Context;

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
    async fn session(
        &self,
        request: Request<Streaming<v1::SessionRequest>>,
    ) -> Reply<Responses<v1::SessionResponse>> {
        let node = known_node(&self.context.store, request.extensions())?;
        let answers = session::open(&self.context, &self.sessions, node, request)?;
        Ok(Response::new(answers))
    }
}
