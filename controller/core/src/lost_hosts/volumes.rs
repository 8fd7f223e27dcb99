//! Refills the volumes of hosts that were given up, each from the source that loses least.

use std::sync::Arc;

use data_gate::{Command, Permit};

use super::HOST_TIMEOUT;
use crate::command::{Replacement, VolumeChange};
use crate::event::Event;
use crate::object::recovery::Refill;
use crate::object::volume::LastBackup;
use crate::object::{Cluster, Node, Volume};
use crate::recovery::{self, update_recovery};
use crate::refusal::Refusal;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::cluster::apply::{LiveData, carry_out, retire};
use crate::volume::cluster::failover::{self, Failover};
use crate::volume::cluster::group::{Group, Groups};
use crate::volume::cluster::{moves, remedy};
use crate::volume::protection::{self, places};

/// Where the data of a volume that waits comes from.
#[derive(Clone, Copy, Debug)]
pub enum Source<'a> {
    /// A node that is still to answer may have the volume, its new host has not joined, or it is failing over.
    NotYet,
    /// Another node has a copy.
    Copy,
    /// This node restores its backup.
    Backup(&'a Arc<Node>),
    /// It has opted out of backups.
    Empty,
}

/// The volumes that wait, each with the ID of its backup; empty: the latest.
pub fn waiting(state: &State) -> impl Iterator<Item = (&String, &String)> {
    let of_recovery = state.protection.recovery.iter().flat_map(|recovery| &recovery.volumes);
    of_recovery.chain(&state.protection.replacements.volumes)
}

/// Whether a volume has backups that the cluster can open, or is meant to have some.
#[must_use]
pub fn has_backups(state: &State, volume: &Volume) -> bool {
    let last_place = places::of_volume(state, volume.id).last();
    protection::backup_of(state, volume).is_some()
        || !volume.ownership.opts_out && last_place.is_some_and(|place| places::has_keys(state, place))
}

/// The ID of the backup that a volume is to get; `None` if nothing can refill it.
fn backup_id(state: &State, volume: &Volume) -> Option<String> {
    let has_copies = volume.copies.values().any(|copy| copy.is_wanted) && !recovery::is_rehearsal(state);
    if !has_backups(state, volume) && !volume.ownership.opts_out && !has_copies {
        return None;
    }

    let is_of_that_time =
        recovery::full(state).is_some_and(|full| !full.is_complete && !full.options.is_latest);
    Some(match &volume.backups.last {
        Some(last) if is_of_that_time => last.id.clone(),
        _ => String::new(),
    })
}

/// Has a volume wait for the host that takes the name of its node.
pub(super) fn await_host(state: &mut State, volume: &Volume) {
    if let Some(id) = backup_id(state, volume) {
        protection::needs_no_restore(state, &volume.name);
        state.protection_mut().replacements.volumes.insert(volume.name.clone(), id);
    }
}

/// As [`await_host`], but any node will do once no more hosts join.
pub(super) fn await_any_node(state: &mut State, volume: &Volume) {
    if let Some(id) = backup_id(state, volume) {
        protection::needs_no_restore(state, &volume.name);
        update_recovery(state, |recovery| drop(recovery.volumes.insert(volume.name.clone(), id)));
    }
}

fn homes<'a>(state: &'a State, name: &str) -> Vec<&'a Arc<Node>> {
    remedy::homes(state, &Groups::of(state), name)
}

/// Decides about one of the [`waiting`] volumes.
#[must_use]
pub fn source<'a>(state: &'a State, name: &str, now: Timestamp) -> Source<'a> {
    let Some(volume) = state.volume(name) else { return Source::NotYet };
    if protection::is_learning(state) || volume.fence().is_some() {
        return Source::NotYet;
    }

    let is_named_here = state.node_by_name(&volume.node_name).is_some_and(|node| node.is_ready());
    let is_for_that_host = state.protection.replacements.volumes.contains_key(name);
    let may_join = state.nodes().any(|node| now.since(node.joined_at) < HOST_TIMEOUT);
    if !is_named_here && (is_for_that_host || may_join) {
        return Source::NotYet;
    }

    if best_copy(state, volume, now).is_some() {
        return Source::Copy;
    }
    if awaits_copy_report(state, volume, now) {
        return Source::NotYet;
    }
    match homes(state, name).first() {
        None => Source::NotYet,
        Some(_) if volume.ownership.opts_out && !has_backups(state, volume) => Source::Empty,
        Some(node) => Source::Backup(node),
    }
}

/// Restored controllers know of a copy only when its node has reported it, some seconds after it has connected.
fn awaits_copy_report(state: &State, volume: &Volume, now: Timestamp) -> bool {
    let Some(full) = recovery::full(state).filter(|full| !full.is_complete) else { return false };
    now.since(full.began_at) < 2 * HOST_TIMEOUT && has_unreported_copy(state, volume)
}

/// Whether a node that is up is to keep a copy of a volume, and has said nothing of it.
#[must_use]
pub fn has_unreported_copy(state: &State, volume: &Volume) -> bool {
    let mut unreported = volume
        .copies
        .iter()
        .filter(|(_, copy)| copy.is_wanted && copy.snapshot.is_empty() && copy.error.is_empty());
    unreported.any(|(id, _)| state.node(id).is_some_and(|node| node.is_ready()))
}

/// The failover of a volume's group, if that loses less than its backup. A recovery to an earlier time takes no copy.
#[must_use]
pub fn best_copy<'a>(state: &'a State, volume: &Volume, now: Timestamp) -> Option<(Group<'a>, Failover<'a>)> {
    let wants_earlier = waiting(state).any(|(name, id)| *name == volume.name && !id.is_empty());
    if wants_earlier || volume.copies.is_empty() {
        return None;
    }

    let group = moves::group_of(state, &Groups::of(state), &volume.name).ok()?;
    let best = failover::best(state, &group, None, now).ok()?;
    if remedy::has_newer_backups(state, &group, best.as_of) { None } else { Some((group, best)) }
}

fn find_waiting(state: &State, name: &str) -> Result<Arc<Volume>, Refusal> {
    // Its old host may have returned meanwhile, with newer data.
    match state.volume(name) {
        Some(volume) if protection::awaits_restore(state, name) => Ok(Arc::clone(volume)),
        _ => Err(Refusal::Volume { reason: format!("volume {name} needs no restore any more") }),
    }
}

fn note_refill(state: &mut State, volume: &Volume, data_of: Option<Timestamp>, at: Timestamp) {
    let absence = state.cluster().map(Cluster::absence).unwrap_or_default();
    let refills = &mut state.protection_mut().replacements.refills;
    refills.retain(|_, refill| at.since(refill.at) <= absence);
    refills.insert(volume.name.clone(), Refill { volume_id: volume.id, epoch: volume.epoch, at, data_of });
}

pub(super) fn note_backup(state: &mut State, name: &str, found: LastBackup) -> Vec<Event> {
    let Some(known) = state.volume(name) else { return Vec::new() };
    if known.backups.last.as_ref().is_some_and(|last| last.id == found.id || last.as_of() >= found.as_of()) {
        return Vec::new();
    }

    let mut volume = Volume::clone(known);
    volume.backups.last = Some(found);
    state.put_volume(volume);
    vec![Event::VolumeChanged(name.to_owned())]
}

pub(super) fn restore(
    state: &mut State,
    replacement: &Replacement,
    backup_at: Timestamp,
    at: Timestamp,
) -> Result<Vec<Event>, Refusal> {
    let volume = find_waiting(state, &replacement.volume.name)?;
    note_refill(state, &volume, Some(backup_at), at);
    carry_out(state, &VolumeChange::Replace(vec![replacement.clone()]), at)
}

pub(super) fn fail_over(state: &mut State, name: &str, at: Timestamp) -> Result<Vec<Event>, Refusal> {
    let volume = find_waiting(state, name)?;
    let before = state.clone();
    let Some((group, best)) = best_copy(&before, &volume, at) else { return Ok(Vec::new()) };

    for volume in group.names.iter().filter_map(|name| before.volume(name)) {
        note_refill(state, volume, Some(best.as_of), at);
    }
    carry_out(
        state,
        &VolumeChange::Fence { volumes: group.names.clone(), from: group.node, to: Some(best.to.id) },
        at,
    )
}

pub(super) fn start_empty(state: &mut State, name: &str, at: Timestamp) -> Result<Vec<Event>, Refusal> {
    let volume = find_waiting(state, name)?;
    if !volume.ownership.opts_out {
        return Ok(Vec::new());
    }
    note_refill(state, &volume, None, at);

    #[expect(clippy::disallowed_methods, reason = "a recovery or `--replace` has given up the volume's host")]
    let permit = Permit::for_command(Command::Recover);
    retire(state, Volume::clone(&volume), LiveData::SetAside, permit.into())?;
    Ok(vec![Event::VolumeChanged(name.to_owned())])
}
