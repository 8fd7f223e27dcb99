//! Monitoring on the controller: the findings of `ctl status`, alerts, the history of events and usage, Prometheus metrics
//! and health checks.
#![forbid(unsafe_code)]

pub mod alerts;
pub mod api;
pub mod events;
pub mod health;
mod prometheus;
mod status;
pub mod usage;

use std::path::Path;
use std::sync::Arc;

use controller_api::{Feature, Loop, Observer};
use controller_base::closing::Closing;
use controller_ca::Ca;
use controller_ca::node_client::NodeClients;
use controller_consensus::store::Store;
use controller_overlay::node_health::Observations;
use proto::v1;
use tokio::net::TcpListener;

use self::alerts::ReceiverErrors;
use self::events::Events;
use self::usage::Usage;

/// The handles that this feature needs. Clones are cheap.
#[derive(Clone, Debug)]
pub struct Context {
    /// The cluster's state, and proposals to change it.
    pub store: Store,
    /// Issues certificates, and encrypts secrets for the Raft log.
    pub ca: Ca,
    /// Connections to agents.
    pub nodes: NodeClients,
    /// Connections to other controllers.
    pub controllers: NodeClients,
    /// The last health report of each node.
    pub observations: Observations,
    /// Reports the problems of services that are not in the state.
    pub observers: Vec<Arc<dyn Observer>>,
    /// Current and past usage.
    pub usage: Usage,
    /// The history of events.
    pub events: Events,
    /// Why receivers of alerts cannot be reached.
    pub receiver_errors: ReceiverErrors,
    /// Tells long calls that the controller stops.
    pub closing: Closing,
}

/// The gRPC services and loops of this feature, for the controller to run.
pub fn feature(context: &Context, history_dir: &Path, metrics: Option<TcpListener>) -> Feature {
    Feature {
        services: vec![
            v1::cluster_status_server::service(context.clone()),
            v1::event_feed_server::service(context.clone()),
            v1::alerts_server::service(context.clone()),
            v1::usage_server::service(context.clone()),
            v1::usage_feed_server::service(context.clone()),
        ],
        loops: vec![
            Loop::Internal(Box::pin(events::run(
                context.clone(),
                history_dir.join(format!("events-{}", context.ca.cluster_id())),
            ))),
            Loop::Held(Box::pin(alerts::run(context.clone()))),
            Loop::Internal(Box::pin(usage::run(context.clone()))),
            Loop::Internal(Box::pin(prometheus::serve(metrics, context.clone()))),
        ],
    }
}
