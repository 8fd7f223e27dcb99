//! The controllers of a cluster, as one of them sees the others.
//!
//! ```text
//!   State.controllers ──► member (leader only): Raft's group follows, one change at a time
//!          │
//!          └────────────► link (one per peer): Outbox ──► gRPC ──► the peer's `serve` ──► its raft thread
//! ```
//!
//! A controller that others refuse, because it was removed or because the cluster was recovered without it, learns
//! that from their answers and ends ([`controller_consensus::own::Exile`]).
//!
//! Deliberately absent: agreement itself (`consensus`), and the calls of people (`api/controller.rs`).

mod entry;
mod link;
mod member;
mod node_entry;
mod plan;
mod serve;

use std::collections::BTreeMap;
use std::time::Duration;

use controller_ca::Role;
use controller_ca::node_client::{Destination, NodeClients};
use controller_consensus::Member;
use controller_consensus::own::Own;
use controller_consensus::store::{Store, settled};
use controller_core::State;
use tokio::task::AbortHandle;
use tokio::time::timeout;

pub use self::plan::{Step, View, is_over_for, is_safe_without, successor};

/// The metadata that says which incarnation of the cluster a controller belongs to.
const INCARNATION: &str = "roadstead-incarnation";
/// The metadata that says where to answer it: who joins or was away does not find that in its State yet.
const ADDRESS: &str = "roadstead-address";

/// How often is checked whether a controller that was removed has left Raft's group.
const LEAVING_CHECK: Duration = Duration::from_secs(1);

/// Keeps up a link to every other controller that the State names.
pub(crate) async fn keep_links(store: Store, own: Own, clients: NodeClients) {
    let mut links: BTreeMap<u64, (Destination, AbortHandle)> = BTreeMap::new();
    let mut changes = store.changes();
    let mut heard = own.heard.subscribe();
    let me = store.status().id;
    loop {
        changes.borrow_and_update();
        let state = store.state();
        let wanted = others(&state, &store.group().members, &heard.borrow_and_update(), me);
        let is_any_leaving = wanted.keys().any(|number| state.controller_left(*number));
        links.retain(|number, (peer, link)| {
            let is_wanted = wanted.get(number) == Some(peer);
            if !is_wanted {
                link.abort();
                own.outbox.close(*number);
            }
            is_wanted
        });
        for (number, peer) in wanted {
            links.entry(number).or_insert_with(|| {
                let letters = own.outbox.open(number);
                let link =
                    link::run(number, peer.clone(), clients.clone(), store.clone(), own.clone(), letters);
                (peer, tokio::spawn(link).abort_handle())
            });
        }
        tokio::select! {
            changed = settled(&mut changes) => if changed.is_err() {
                return;
            },
            // Never an error: `own` holds the sender.
            _ = heard.changed() => {}
            () = tokio::time::sleep(LEAVING_CHECK), if is_any_leaving => {}
        }
    }
}

/// Where the others are: what they said themselves is newest. One that was removed counts until Raft's group has changed
/// too: of two voters, neither can elect a leader or change the group without the other.
fn others(
    state: &State,
    members: &[Member],
    heard: &BTreeMap<u64, String>,
    me: u64,
) -> BTreeMap<u64, Destination> {
    let known =
        state.controllers().map(|controller| (controller.number, Destination::of_controller(controller)));
    let mut others: BTreeMap<_, _> = known.collect();
    for (number, address) in heard.iter().filter(|(number, _)| !is_over_for(**number, state, members)) {
        let unnamed = || Destination {
            role: Role::Controller,
            id: number.to_string(),
            name: number.to_string(),
            address: String::new(),
        };
        others.entry(*number).or_insert_with(unnamed).address.clone_from(address);
    }
    others.retain(|number, peer| *number != me && !peer.address.is_empty());
    others
}

pub(crate) use self::member::run as keep_members;

/// How long another controller may take to take over the leadership.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(3);

/// Hands the leadership over, if this controller has it and somebody can take it, and waits until that is known.
pub async fn hand_over(store: &Store) {
    let own = store.status().id;
    let successor = successor(&store.group().members, own).filter(|_| store.status().leading);
    let Some(successor) = successor else { return };
    store.transfer(successor).await;
    let mut status = store.status_changes();
    let taken = status.wait_for(|status| status.leader.is_some_and(|leader| leader != own));
    match timeout(HAND_OVER_TIMEOUT, taken).await {
        Ok(_) => tracing::info!("controller {successor} is now the leader"),
        Err(_) => tracing::warn!("the leadership transfer timed out"),
    }
}
