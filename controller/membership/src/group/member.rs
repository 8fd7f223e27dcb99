//! Brings Raft's group to what the State says: on the leader, one change at a time. Every controller sees to it that the
//! State says where it is.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use controller_base::clock::clock;
use controller_ca::fingerprint;
use controller_ca::node_client::Destination;
use controller_consensus::Member;
use controller_core::{Command, Controller, Release, State};
use proto::v1::DescribeRequest;
use proto::v1::controller_entry_client::ControllerEntryClient;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use super::plan::{Step, View};
use crate::Context;

/// How often the group is looked at.
const LOOK: Duration = Duration::from_millis(250);
/// The longest wait for one change; it goes on by itself.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Until the controller ends.
pub(crate) async fn run(context: Context) {
    let mut looks = interval(LOOK);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut silent: BTreeMap<u64, Instant> = BTreeMap::new();
    loop {
        looks.tick().await;
        let state = context.store.state();
        let own = context.store.status().id;
        if !is_described(&context, &state, own) && timeout(TIMEOUT, describe(&context, own)).await.is_err() {
            tracing::info!("timed out sending this controller's address to the leader; will retry");
        }
        if !context.store.status().leading {
            silent.clear();
            continue;
        }
        let group = context.store.group();
        note_silence(&mut silent, &group.members);
        let over =
            |since: &Instant| context.own.dead_voter_timeout.is_some_and(|timeout| since.elapsed() > timeout);
        let dead: BTreeSet<u64> = silent.iter().filter(|(_, since)| over(since)).map(|(id, _)| *id).collect();
        let wanted: Vec<_> = state.controllers().map(|wanted| (wanted.number, wanted.standing)).collect();
        let view =
            View { own, wanted: &wanted, members: &group.members, last: group.last_index, dead: &dead };
        if let Some(step) = view.step() {
            // What takes longer is looked at again.
            let _ = timeout(TIMEOUT, perform(&context, step)).await;
        }
    }
}

fn note_silence(silent: &mut BTreeMap<u64, Instant>, members: &[Member]) {
    silent.retain(|id, _| members.iter().any(|member| member.id == *id && !member.active));
    for member in members.iter().filter(|member| !member.active) {
        silent.entry(member.id).or_insert_with(Instant::now);
    }
}

async fn perform(context: &Context, step: Step) {
    tracing::info!(?step, "changing the controller membership");
    let outcome = match step {
        Step::Change(change) => {
            let changed = context.store.change_members(change).await;
            // A controller of an older release writes the commit index only with the next entry. Without one, it would
            // forget the change in a restart.
            describe(context, context.store.status().id).await;
            changed
        }
        Step::Transfer(to) => {
            context.store.transfer(to).await;
            // An error means that the thread has ended.
            let _ = context.store.status_changes().wait_for(|status| !status.leading).await;
            Ok(())
        }
        Step::Forget(number) => {
            tracing::warn!("controller {number} was unreachable for too long and is being removed");
            context.store.propose_checked(Command::RemoveController { number }).await.map(drop)
        }
    };
    if let Err(error) = outcome {
        tracing::info!(%error, "cannot change the controller membership");
    }
}

fn is_described(context: &Context, state: &State, own: u64) -> bool {
    let is_right = |known: &Controller| {
        (&known.name, &known.address) == (&context.own.name, &*context.own.address.borrow())
            && known.root == fingerprint(&context.ca.root_der())
            && known.release == Release::own()
    };
    // Before the cluster is made there is nothing to be described in.
    state.cluster().is_none() || state.controller(own).is_some_and(|known| is_right(known))
}

/// Tells the cluster where this controller is and which root it has, by itself or through the leader.
async fn describe(context: &Context, number: u64) {
    let name = context.own.name.clone();
    let address = context.own.address.borrow().clone();
    let root = fingerprint(&context.ca.root_der());
    let status = context.store.status();
    let outcome = if status.leading {
        let command =
            Command::DescribeController { number, name, address, root, release: Release::own(), at: clock() };
        context.store.propose_checked(command).await.map(drop).map_err(|error| error.to_string())
    } else {
        let state = context.store.state();
        let Some(leader) = status.leader.and_then(|leader| state.controller(leader)) else { return };
        let Ok(channel) = context.controllers.channel(&Destination::of_controller(leader)) else { return };
        let Release { version, generation } = Release::own();
        let request = DescribeRequest { name, address, root, generation, version };
        let told = ControllerEntryClient::new(channel).describe(request).await;
        told.map(drop).map_err(|status| status.message().to_owned())
    };
    if let Err(error) = outcome {
        tracing::debug!(error, "cannot send this controller's address to the cluster");
    }
}
