//! Where a node is, as its session shows it and as calling it back does.

use std::convert::Infallible;
use std::net::IpAddr;
use std::time::Duration;

use controller_base::clock::clock;
use controller_ca::node_client::{Destination, Ways};
use controller_core::{Command, NodeDescription, NodeId, generation};
use controller_overlay::node_health::Observation;
use parking_lot::Mutex;

use crate::Context;

/// Between two calls to a node that answers.
const INTERVAL: Duration = Duration::from_secs(60);
const RETRY: Duration = Duration::from_secs(3);
/// Before that, its paths to the relays may still be coming up.
const MAX_FAILURES: u32 = 2;

/// Adds what an agent cannot know of itself. Its session comes from `source`, which the agent knows as `local`.
pub(crate) fn complete(
    context: &Context,
    id: NodeId,
    description: &mut NodeDescription,
    source: Option<IpAddr>,
    local: &str,
) {
    if description.agent_generation < generation::UNDERLAY {
        return;
    }
    let is_own = |source: &IpAddr| {
        source.is_loopback()
            || [local, &description.data_address].iter().any(|own| own.parse() == Ok(*source))
    };
    description.public_address = source.filter(|source| !is_own(source));
    let state = context.store.state();
    description.is_outbound_only = state.node(&id).is_some_and(|node| node.description.is_outbound_only);
    // The clone of a running host must not take its name.
    let mut twins =
        state.nodes().filter(|node| node.id != id && node.description.host_id == description.host_id);
    if twins.any(|twin| context.observations.has_session(&twin.id)) {
        description.host_id.clear();
    }
}

/// Calls the node back from time to time.
pub(crate) async fn watch(context: &Context, id: NodeId, observation: &Mutex<Observation>) -> Infallible {
    let current = || {
        context
            .store
            .state()
            .node(&id)
            .filter(|node| node.description.agent_generation >= generation::UNDERLAY)
            .cloned()
    };
    let mut failures = 0_u32;
    while let Some(node) = current() {
        let destination = Destination::of(&node);
        let mut outcome = context.nodes.check(&destination, Ways::Direct).await;
        record(context, id, outcome.is_err()).await;
        if outcome.is_err() && context.nodes.check(&destination, Ways::All).await.is_ok() {
            outcome = Ok(());
        }
        failures = if outcome.is_ok() { 0 } else { failures.saturating_add(1) };
        if !(1..MAX_FAILURES).contains(&failures) {
            observation.lock().dialled =
                Some(outcome.map_err(|error| format!("cannot connect to {} ({error})", destination.address)));
        }
        tokio::time::sleep(if failures == 0 { INTERVAL } else { RETRY }).await;
    }
    std::future::pending().await
}

async fn record(context: &Context, id: NodeId, is_outbound_only: bool) {
    let state = context.store.state();
    if let Some(node) = state
        .node(&id)
        .filter(|node| node.is_ready() && node.description.is_outbound_only != is_outbound_only)
    {
        let description = NodeDescription { is_outbound_only, ..node.description.clone() };
        // If this fails, the next call tries again.
        let _ = context
            .store
            .propose_checked(Command::RegisterNode { id, description, at: clock().max(state.time()) })
            .await;
    }
}
