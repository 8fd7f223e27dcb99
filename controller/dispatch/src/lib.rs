//! The Dispatch service: the sessions of agents. It only carries messages; the core computes each node's
//! assignments and their changes.
//!
//! ```text
//!  agent ── Register ─────────────►  a clone is refused. Known to the State? a description that differs is proposed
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
#![forbid(unsafe_code)]

mod clones;
mod inbound;
mod managers;
mod outbound;
mod reach;
mod round;
mod session;
mod sessions;

use std::sync::Arc;

use controller_api::Feature;
use controller_base::closing::Closing;
use controller_ca::Ca;
use controller_ca::identity::returning_node;
use controller_ca::node_client::NodeClients;
use controller_consensus::store::Store;
use controller_monitoring::usage::Usage;
use controller_overlay::node_health::Observations;
use controller_routes::certificates::Acknowledgements;
use controller_services::leader::LeaderHandle;
use proto::v1::dispatch_server::Dispatch;
use proto::{Reply, Responses, Streaming, v1};
use tonic::{Request, Response};

use self::sessions::Sessions;

pub use self::clones::Clones;

/// The largest report of an agent, in bytes: 1,000 statuses with long errors.
const MAX_REPORT_BYTES: usize = 16 << 20;

/// Serves the Dispatch service.
#[derive(Clone, Debug)]
pub(crate) struct DispatchApi {
    context: Context,
    sessions: Arc<Sessions>,
}

#[tonic::async_trait]
impl Dispatch for DispatchApi {
    async fn session(
        &self,
        request: Request<Streaming<v1::SessionRequest>>,
    ) -> Reply<Responses<v1::SessionResponse>> {
        let node = returning_node(&self.context.store, request.extensions()).await?;
        let answers = session::open(&self.context, &self.sessions, node, request)?;
        Ok(Response::new(answers))
    }
}

/// The handles that this feature needs. Clones are cheap.
#[derive(Clone, Debug)]
pub struct Context {
    /// The cluster's state, and proposals to change it.
    pub store: Store,
    /// Issues certificates, and encrypts secrets for the Raft log.
    pub ca: Ca,
    /// Connections to agents.
    pub nodes: NodeClients,
    /// Takes the heartbeats and reports of agents.
    pub leader: LeaderHandle,
    /// The last health report of each node.
    pub observations: Observations,
    /// Tells nodes from the copies of their disks.
    pub clones: Clones,
    /// The ACME challenges that each router has received.
    pub challenges: Acknowledgements,
    /// Current and past usage.
    pub usage: Usage,
    /// Finds and records the data of volumes.
    pub volumes: controller_volumes::Context,
    /// Tells long calls that the controller stops.
    pub closing: Closing,
}

/// The gRPC services of this feature, for the controller to run.
pub fn feature(context: &Context) -> Feature {
    let api = DispatchApi { context: context.clone(), sessions: Arc::default() };
    Feature {
        services: vec![v1::dispatch_server::service(api).max_decoding_message_size(MAX_REPORT_BYTES)],
        loops: vec![],
    }
}
