//! The leader's work on the network between the hosts: it ends a switch to encryption, and tells nodes that have lost
//! the controllers where those are now.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use controller_base::clock::clock;
use controller_ca::Role;
use controller_ca::node_client::Destination;
use controller_core::command::recovery::RecoveryChange;
use controller_core::network::underlay;
use controller_core::object::underlay::{Encryption, Settings};
use controller_core::volume::protection;
use controller_core::{State, generation, recovery};
use futures::{StreamExt as _, stream};
use proto::v1::AnnounceControllersRequest;
use proto::v1::node_link_client::NodeLinkClient;
use tokio::time::{sleep, timeout};

use crate::Context;

const SWITCH_INTERVAL: Duration = Duration::from_secs(1);
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(3);
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_CONCURRENT_CALLS: usize = 64;

/// Runs for as long as it is polled.
pub(crate) async fn run(context: Context) {
    let mut status = context.store.status_changes();
    while status.wait_for(|status| status.leading).await.is_ok() {
        tokio::select! {
            () = finish_switches(&context) => {}
            () = announce(&context) => {}
            _ = status.wait_for(|status| !status.leading) => {}
        }
    }
}

async fn finish_switches(context: &Context) {
    loop {
        sleep(SWITCH_INTERVAL).await;
        let state = context.store.state();
        if Settings::of(&state).encryption == Encryption::Switching
            && let Some(command) = underlay::finish_switch(&state, &context.observations.all())
            && let Err(error) = context.store.propose_checked(command).await
        {
            tracing::info!(%error, "cannot finish the switch to encryption yet");
        }
    }
}

async fn announce(context: &Context) {
    loop {
        let own = context.own.address.borrow().clone();
        let mut addresses: Vec<String> =
            context.store.state().controllers().map(|one| one.address.clone()).collect();
        addresses.sort_by_key(|address| *address != own);
        let lineage = recovery::lineage_id(&context.store.state());
        let request = &AnnounceControllersRequest { addresses, lineage };
        let notice = &AnnounceControllersRequest { addresses: Vec::new(), lineage };

        // Restored controllers are new to all nodes. Otherwise most find the leader by themselves.
        let is_learning = protection::is_learning(&context.store.state());
        sleep(if is_learning { ANNOUNCE_INTERVAL / 6 } else { ANNOUNCE_INTERVAL }).await;

        let call = async |node: Destination| {
            // Outside the pool: its back-off would refuse users' calls to a node that has just come back.
            let channel = context.absent_nodes.dial_lazily(&node).ok()?;
            // Most of them are simply down.
            let mut client = NodeLinkClient::new(channel);
            // Without addresses it only tells of this copy, and asks whether the node has a session.
            let request = if is_of_old_cluster(&context.store.state(), &node) { notice } else { request };
            let answer =
                timeout(ANNOUNCE_TIMEOUT, client.announce_controllers(request.clone())).await.ok()?.ok()?;
            if answer.get_ref().has_session { Some(node) } else { None }
        };
        let calls =
            stream::iter(silent_nodes(context, &own)).map(call).buffer_unordered(MAX_CONCURRENT_CALLS);
        let connected: Vec<Option<Destination>> = calls.collect().await;
        record_rivals(context, connected.into_iter().flatten()).await;
    }
}

/// Whether a node belongs to the cluster from which this one, as a rehearsal, has taken over.
fn is_of_old_cluster(state: &State, node: &Destination) -> bool {
    let Some(full) = recovery::full(state).filter(|full| full.has_taken_over) else { return false };
    node.id.parse().is_ok_and(|id| full.known_nodes.contains(&id))
}

/// A node that has a session, and has had none with this cluster since its recovery, is connected to the old one.
async fn record_rivals(context: &Context, connected: impl Iterator<Item = Destination>) {
    let state = context.store.state();
    let Some(full) = recovery::full(&state) else { return };
    let is_unheard = |node: &Destination| {
        node.id.parse().is_ok_and(|id| {
            recovery::hosts::is_former(&state, &id)
                || protection::awaited(&state).any(|awaited| awaited.id == id)
        })
    };

    let rivals: BTreeMap<String, String> =
        connected.filter(is_unheard).map(|node| (node.name, node.address)).collect();
    if rivals != full.rivals
        && let Err(error) =
            context.store.propose_checked(recovery::command(RecoveryChange::SetRivals(rivals), clock())).await
    {
        tracing::info!(%error, "cannot record which nodes the old cluster has");
    }
}

fn silent_nodes(context: &Context, own: &str) -> Vec<Destination> {
    let state = context.store.state();
    let current = state.nodes().filter(|node| node.description.agent_generation >= generation::UNDERLAY);
    let silent: Vec<_> = current.filter(|node| !context.observations.has_session(&node.id)).collect();
    // The node on this host has moved with it.
    let beside =
        silent.iter().min_by_key(|node| (!node.is_manager, node.number)).zip(own.parse::<SocketAddr>().ok());
    let beside = beside.map(|(node, own)| Destination {
        address: dial::with_host(&node.description.address, own.ip()),
        ..Destination::of(node)
    });
    let mut nodes: Vec<Destination> = silent.iter().map(|node| Destination::of(node)).chain(beside).collect();

    // A host that was given up may come back. In a rehearsal, those are the hosts of the real cluster.
    for (id, former) in &state.protection().replacements.nodes {
        if !former.address.is_empty() && !recovery::is_rehearsal(&state) {
            let address = former.address.clone();
            nodes.push(Destination {
                role: Role::Node,
                id: id.to_string(),
                name: former.name.clone(),
                address,
            });
        }
    }
    nodes
}
