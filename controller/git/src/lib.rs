//! Stacks that follow git, and the end of previews. The leader polls, has nodes run commits and tells the forges.
//! `controller_core::git` and `controller_core::preview` decide.
#![forbid(unsafe_code)]

mod api;
mod cleanup;
mod forge;
mod remote;
mod run;
pub mod signals;
pub mod webhook;
mod worker;

use std::sync::Arc;

use controller_api::error::ApiError;
use controller_api::{Feature, Loop, Observer};
use controller_base::clock::clock;
use controller_base::ids::SharedIds;
use controller_ca::Ca;
use controller_ca::node_client::{Destination, NodeClients};
use controller_consensus::store::Store;
use controller_core::finding::Observed;
use controller_core::object::git::Step;
use controller_core::{Node, git};
use proto::v1::{self, node_git_client::NodeGitClient};

/// The output of a run, with its framing.
const MAX_RESPONSE_BYTES: usize = 8 << 20;

/// The handles that this feature needs. Clones are cheap.
#[derive(Clone, Debug)]
pub struct Context {
    /// The cluster's state, and proposals to change it.
    pub store: Store,
    /// Issues certificates, and decrypts secrets.
    pub ca: Ca,
    /// IDs for runs.
    pub ids: SharedIds,
    /// Connections to agents.
    pub nodes: NodeClients,
    /// Connections to other controllers.
    pub controllers: NodeClients,
    /// What only the leader knows.
    pub signals: Arc<signals::Signals>,
}

impl Context {
    fn agent(&self, node: &Node) -> Result<NodeGitClient, ApiError> {
        Ok(NodeGitClient::new(self.nodes.channel(&Destination::of(node))?)
            .max_decoding_message_size(MAX_RESPONSE_BYTES))
    }

    /// Proposes a step that no user has asked for.
    async fn record(&self, stack: &str, step: Step) -> Result<(), ApiError> {
        self.store.propose_checked(git::command(stack, step, clock())).await?;
        Ok(())
    }
}

/// The gRPC service and the loop of this feature, for the controller to run.
pub fn feature(context: &Context) -> Feature {
    Feature {
        services: vec![v1::git_server::service(context.clone())],
        loops: vec![Loop::Held(Box::pin(lead(context.clone())))],
    }
}

/// Works while this controller leads. Returns when the store has ended.
async fn lead(context: Context) {
    let mut status = context.store.status_changes();
    while status.wait_for(|status| status.leading).await.is_ok() {
        tokio::select! {
            () = Box::pin(worker::supervise(&context)) => {}
            () = Box::pin(cleanup::run(&context)) => {}
            _ = status.wait_for(|status| !status.leading) => {}
        }
        context.signals.retain(|_| false);
    }
}

impl Observer for Context {
    fn observe(&self, observed: &mut Observed) {
        let state = self.store.state();
        observed.git_problems =
            state.follows().map(|(stack, _)| (stack.clone(), self.signals.problems(stack))).collect();
    }
}
