//! Calls the nodes that have no session here. The leader tells them where the controllers are now, and their answers show
//! whether another copy of the cluster has them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use controller_base::clock::clock;
use controller_ca::Role;
use controller_ca::node_client::Destination;
use controller_core::command::recovery::RecoveryChange;
use controller_core::recovery::other_copy::{Kinship, OtherCopy};
use controller_core::recovery::{self, hosts};
use controller_core::{NodeId, State, generation};
use futures::{StreamExt as _, stream};
use proto::v1::node_link_client::NodeLinkClient;
use proto::v1::{AnnounceControllersRequest, AnnounceControllersResponse};
use tokio::time::{Instant, sleep, timeout};

use crate::Context;

const INTERVAL: Duration = Duration::from_secs(3);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_CONCURRENT_CALLS: usize = 64;
/// A node notices within a few seconds that its controller has died. A session that lasts this long is a living one.
const PROOF_OF_SESSION: Duration = Duration::from_secs(15);

/// What a node without a session here has said.
struct Answer {
    id: NodeId,
    node: Destination,
    said: AnnounceControllersResponse,
}

impl Answer {
    /// How the cluster that the node is connected to is related to this one.
    fn kinship(&self, state: &State) -> Option<Kinship> {
        if self.said.has_session { Some(Kinship::of(state, self.said.lineage)) } else { None }
    }
}

/// Runs for as long as it is polled.
pub(crate) async fn run(context: Context) {
    let mut elsewhere_since = BTreeMap::new();
    loop {
        // Restored controllers are new to all nodes. Otherwise most find the leader by themselves.
        let is_learning = recovery::is_learning(&context.store.state());
        sleep(if is_learning { INTERVAL / 6 } else { INTERVAL }).await;

        let raft = context.store.status();
        let mut answers = Vec::new();
        if raft.leading {
            answers = announce(&context).await;
            record_rivals(&context, &answers).await;
        } else if raft.leader.is_none() {
            answers = ask_some(&context).await;
        }

        let other_copy = find_other_copy(&context, &answers, &mut elsewhere_since);
        *context.other_copy.lock() = other_copy;
    }
}

/// Calls all absent nodes, as the leader.
async fn announce(context: &Context) -> Vec<Answer> {
    let state = context.store.state();
    let own = context.own.address.borrow().clone();
    let mut addresses: Vec<String> = state.controllers().map(|one| one.address.clone()).collect();
    addresses.sort_by_key(|address| *address != own);

    let mut calls = Vec::new();
    for node in silent_nodes(context, &state).into_iter().chain(former_nodes(&state)) {
        // Without addresses the call only tells of this copy.
        let addresses = if is_left_alone(&state, &node) { Vec::new() } else { addresses.clone() };
        calls.push((node, AnnounceControllersRequest { addresses, lineage: recovery::lineage_id(&state) }));
    }
    call_all(context, calls).await
}

/// Asks a sample of the nodes whether they have a leader, since this controller has none. That changes nothing on them.
async fn ask_some(context: &Context) -> Vec<Answer> {
    let nodes = silent_nodes(context, &context.store.state()).into_iter().take(MAX_CONCURRENT_CALLS);
    call_all(context, nodes.map(|node| (node, AnnounceControllersRequest::default())).collect()).await
}

/// Most of the nodes are simply down, and have no answer.
async fn call_all(context: &Context, calls: Vec<(Destination, AnnounceControllersRequest)>) -> Vec<Answer> {
    let calls = stream::iter(calls).map(|(node, request)| call(context, node, request));
    let answers: Vec<Option<Answer>> = calls.buffer_unordered(MAX_CONCURRENT_CALLS).collect().await;

    // One that has connected meanwhile has its session here.
    answers.into_iter().flatten().filter(|answer| !context.observations.has_session(&answer.id)).collect()
}

async fn call(context: &Context, node: Destination, request: AnnounceControllersRequest) -> Option<Answer> {
    // Outside the pool: its back-off would refuse users' calls to a node that has just come back.
    let mut client = NodeLinkClient::new(context.absent_nodes.dial_lazily(&node).ok()?);
    let said = timeout(CALL_TIMEOUT, client.announce_controllers(request)).await.ok()?.ok()?.into_inner();
    Some(Answer { id: node.id.parse().ok()?, node, said })
}

/// Whether a node was removed, or belongs to the cluster from which this one, as a rehearsal, has taken over.
fn is_left_alone(state: &State, node: &Destination) -> bool {
    let (Some(full), Ok(id)) = (recovery::full(state), node.id.parse()) else { return false };
    hosts::was_removed_unheard(state, &id) || (full.has_taken_over && full.known_nodes.contains(&id))
}

/// Records the hosts on which the cluster still runs that this one was restored from.
async fn record_rivals(context: &Context, answers: &[Answer]) {
    let state = context.store.state();
    let Some(full) = recovery::full(&state) else { return };

    let mut rivals = BTreeMap::new();
    for answer in answers {
        let is_removed = hosts::was_removed_unheard(&state, &answer.id);
        let is_unheard = hosts::is_former(&state, &answer.id) || hosts::is_awaited(&state, &answer.id);
        let is_rival = match answer.kinship(&state) {
            Some(kinship) => kinship == Kinship::Earlier && (is_unheard || is_removed),
            // Nothing calls it over, so it keeps the tasks that it had.
            None => is_removed,
        };

        if is_rival {
            rivals.insert(answer.node.name.clone(), answer.node.address.clone());
        }
    }

    if rivals != full.rivals
        && let Err(error) =
            context.store.propose_checked(recovery::command(RecoveryChange::SetRivals(rivals), clock())).await
    {
        tracing::info!(%error, "cannot record which nodes the old cluster has");
    }
}

/// `elsewhere_since` has the nodes that had a session with another controller in each round since then.
fn find_other_copy(
    context: &Context,
    answers: &[Answer],
    elsewhere_since: &mut BTreeMap<NodeId, Instant>,
) -> Option<OtherCopy> {
    let state = context.store.state();
    let before = std::mem::take(elsewhere_since);

    let mut found: Option<OtherCopy> = None;
    for answer in answers.iter().filter(|answer| state.node(&answer.id).is_some()) {
        let is_later = match answer.kinship(&state) {
            Some(Kinship::Later) => true,
            Some(Kinship::Same) => false,
            Some(Kinship::Earlier) | None => continue,
        };

        let since = before.get(&answer.id).copied().unwrap_or_else(Instant::now);
        elsewhere_since.insert(answer.id, since);
        if !is_later && since.elapsed() < PROOF_OF_SESSION {
            continue;
        }

        let other = found.get_or_insert_with(|| OtherCopy {
            address: answer.said.controller.clone(),
            own_address: context.own.address.borrow().clone(),
            is_later,
            nodes: BTreeSet::new(),
        });
        other.nodes.insert(answer.id);
    }
    found
}

fn silent_nodes(context: &Context, state: &State) -> Vec<Destination> {
    let current = state.nodes().filter(|node| node.description.agent_generation >= generation::UNDERLAY);
    let silent: Vec<_> = current.filter(|node| !context.observations.has_session(&node.id)).collect();
    let mut nodes: Vec<Destination> = silent.iter().map(|node| Destination::of(node)).collect();

    // The node on this host has moved with it.
    if let Some(node) = silent.iter().min_by_key(|node| (!node.is_manager, node.number))
        && let Ok(own) = context.own.address.borrow().parse::<SocketAddr>()
    {
        let address = dial::with_host(&node.description.address, own.ip());
        nodes.push(Destination { address, ..Destination::of(node) });
    }
    nodes
}

fn former_nodes(state: &State) -> Vec<Destination> {
    let mut nodes = Vec::new();
    for (id, former) in hosts::that_may_return(state, clock()) {
        nodes.push(Destination {
            role: Role::Node,
            id: id.to_string(),
            name: former.name.clone(),
            address: former.address.clone(),
        });
    }
    nodes
}
