//! One pass of the leader over all volumes: owners, IDs, failovers, moves and copies.

use data_gate::volumes::FailedVolume;

use super::failover::{self, Fences};
use super::group::Groups;
use super::{Pauses, copies, is_gone, moves, owner, successor, tasks_with};
use crate::command::plan::Outcome;
use crate::command::{Change, VolumeChange};
use crate::generation;
use crate::object::volume::Pending;
use crate::object::{Availability, Volume};
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::protection;

pub(crate) fn plan(state: &State, fences: &mut Fences, pauses: &mut Pauses, now: Timestamp) -> Outcome {
    let mut outcome = Outcome::default();
    fences.follow(state, now);
    if !state.records_cluster_volumes() || protection::is_learning(state) {
        return outcome;
    }

    let mut changes = owner::plan(state);
    if state.records_disks() {
        give_ids(state, &mut changes);
        follow_disks(state, &mut changes);
        pauses.plan(state, now, &mut changes, &mut outcome);
    }
    changes.extend(state.cluster_volumes().filter_map(|volume| abandon_claim(state, volume)));

    // Finding the groups reads all services, and most clusters have nothing that moves or is copied.
    let needs_groups = state.cluster_volumes().chain(state.removed_volumes()).next().is_some()
        || state.nodes().any(|node| node.availability == Availability::Drain);
    let groups = if needs_groups { Groups::of(state) } else { Groups::default() };

    failover::plan(state, &groups, fences, now, &mut changes, &mut outcome);
    moves::advance(state, &groups, now, &mut changes, &mut outcome);
    moves::drain(state, &groups, now, &mut changes, &mut outcome);
    copies::plan(state, &groups, now, &mut changes, &mut outcome);

    outcome.changes = changes.into_iter().map(|change| Change::Volume(Box::new(change))).collect();
    outcome
}

/// Gives IDs to the volumes that the tasks of stacks have created.
fn give_ids(state: &State, changes: &mut Vec<VolumeChange>) {
    for location in state.locations() {
        let is_one_volume = !location.is_new && location.nodes.len() == 1 && !location.is_host_path();
        if !is_one_volume || state.volume(&location.name).is_some() {
            continue;
        }

        if let Some(node) = location.nodes.keys().find_map(|id| state.node(id))
            && node.description.agent_generation >= generation::PROTECTION
        {
            changes.push(VolumeChange::Identify { name: location.name.clone(), node: node.id });
        }
    }
}

/// Moves the record of a lost volume to the node that has joined with its disk.
fn follow_disks(state: &State, changes: &mut Vec<VolumeChange>) {
    for volume in state.volumes() {
        if is_gone(state, volume) && successor(state, volume).is_some() {
            changes.push(VolumeChange::Follow { name: volume.name.clone() });
        }
    }
}

/// Removes a new volume that its node cannot create, so that the next task may try another node.
fn abandon_claim(state: &State, volume: &Volume) -> Option<VolumeChange> {
    if !failover::is_lost(state, volume) || !volume.is_new() {
        return None;
    }

    let permit = data_gate::volumes::abandon_claim(FailedVolume {
        is_unconfirmed_claim: volume.pending() == Some(&Pending::Claim),
        has_tasks: tasks_with(state, &volume.name).any(|task| task.holds_resources()),
    })?;
    Some(VolumeChange::Remove { name: volume.name.clone(), permitted: permit.into() })
}
