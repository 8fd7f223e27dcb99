//! Removes previews that have expired, and has every node clean up after removed ones, however long it was away.

use std::sync::Arc;
use std::time::Duration;

use controller_base::clock::clock;
use controller_core::object::preview::Change;
use controller_core::{Command, Node, NodeId, preview, try_apply};
use futures::StreamExt as _;
use proto::v1::CleanUpStackRequest;
use tonic::Code;

use crate::Context;

const INTERVAL: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(30);
const MAX_CONCURRENT_CALLS: usize = 32;

/// Runs for as long as it is polled.
pub(crate) async fn run(context: &Context) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let state = context.store.state();
        for removal in Vec::from_iter(preview::removals(&state, clock())) {
            propose(context, removal).await;
        }
        for (stack, preview) in state.previews() {
            if preview.cleanup.is_some() {
                let due = preview::nodes_to_clean(&context.store.state(), stack).cloned().collect();
                let nodes = on_nodes(
                    context,
                    due,
                    &CleanUpStackRequest { stack: stack.clone(), is_removed_preview: true },
                )
                .await;
                propose(
                    context,
                    Command::ChangePreview(Change::CleanUp { stack: stack.clone(), nodes, at: clock() }),
                )
                .await;
            }
        }
    }
}

/// Unless it would change nothing.
async fn propose(context: &Context, command: Command) {
    if try_apply(&mut context.store.state(), &command).is_ok_and(|events| !events.is_empty())
        && let Err(error) = context.store.propose_checked(command).await
    {
        tracing::info!(%error, "will retry the removal of a preview");
    }
}

/// Returns the nodes that are done. An older agent has run no preview.
pub(crate) async fn on_nodes(
    context: &Context,
    nodes: Vec<Arc<Node>>,
    request: &CleanUpStackRequest,
) -> Vec<NodeId> {
    let ask = async |node: Arc<Node>| {
        let answer =
            tokio::time::timeout(TIMEOUT, context.agent(&node).ok()?.clean_up_stack(request.clone()))
                .await
                .ok()?;
        answer.err().is_none_or(|status| status.code() == Code::Unimplemented).then_some(node.id)
    };
    let answers: Vec<_> =
        futures::stream::iter(nodes).map(ask).buffer_unordered(MAX_CONCURRENT_CALLS).collect().await;
    answers.into_iter().flatten().collect()
}
