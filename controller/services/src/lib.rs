//! Services and stacks on the controller: their API, logs and secrets, and the leader's loops that schedule, deploy and
//! scale them. `controller_core` makes the decisions.
#![forbid(unsafe_code)]

pub mod api;
pub mod deploy;
pub mod follow;
pub mod leader;
mod load;
mod start_check;
pub mod steering;
mod variables;

use std::sync::Arc;

use controller_api::{Feature, Loop, Observer};
use controller_base::closing::Closing;
use controller_base::ids::SharedIds;
use controller_ca::Ca;
use controller_ca::node_client::NodeClients;
use controller_consensus::store::Store;
use controller_core::NetworkPools;
use controller_core::finding::Observed;
use proto::v1;

use self::follow::FollowProblems;
use self::steering::Steering;

/// The largest stack with its secrets and configs, in bytes.
const MAX_STACK_BYTES: usize = (8 << 20) + container_spec::task::MAX_ARCHIVE_BYTES;

/// The handles that this feature needs. Clones are cheap.
#[derive(Clone, Debug)]
pub struct Context {
    /// The cluster's state, and proposals to change it.
    pub store: Store,
    /// Issues certificates, and encrypts secrets for the Raft log.
    pub ca: Ca,
    /// IDs for new objects.
    pub ids: SharedIds,
    /// Connections to agents.
    pub nodes: NodeClients,
    /// The address ranges for networks that name none.
    pub pools: Arc<NetworkPools>,
    /// Resolves and verifies images.
    pub registry: controller_registry::Context,
    /// Finds and records the data of volumes.
    pub volumes: controller_volumes::Context,
    /// The load of services, for autoscaling and canaries.
    pub steering: Steering,
    /// Why services cannot follow their tags.
    pub follow_problems: FollowProblems,
    /// Tells long calls that the controller stops.
    pub closing: Closing,
}

/// The gRPC services and loops of this feature, for the controller to run.
pub fn feature(context: &Context) -> Feature {
    let stacks = api::stack::StacksApi::new(context.clone());
    Feature {
        services: vec![
            v1::steer_server::service(context.clone()),
            v1::secrets_server::service(context.clone()),
            v1::variables_server::service(context.clone()),
            v1::load_server::service(context.clone()),
            v1::start_checks_server::service(context.clone()),
            v1::stacks_server::service(stacks.clone()).max_decoding_message_size(MAX_STACK_BYTES),
        ],
        loops: vec![
            Loop::Internal(Box::pin(deploy::run(context.clone()))),
            Loop::Internal(Box::pin(steering::run(context.clone()))),
            Loop::Held(Box::pin(follow::run(context.clone()))),
            Loop::Internal(Box::pin(start_check::run(context.clone(), stacks))),
            Loop::Held(Box::pin(start_check::schedule(context.clone()))),
        ],
    }
}

impl Observer for Context {
    fn observe(&self, observed: &mut Observed) {
        observed.autoscale_problems = self.steering.problems();
        observed.follow_problems = self.follow_problems.lock().clone();
    }
}
