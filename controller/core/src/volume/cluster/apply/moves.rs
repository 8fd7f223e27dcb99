//! The steps of a move. One entry, [`commit`], changes the holder of all its volumes: before it any failure leaves the
//! tasks on the source, and after it they never return there.

use std::collections::BTreeMap;

use super::{change_holder, create, find, refuse, update};
use crate::{
    ids::NodeId,
    object::cluster_volume::{MoveFailure, MoveLimits, MovePhase, Pending, VolumeCopy, VolumeMove},
    refusal::Refusal,
    state::State,
    time::Timestamp,
};

/// How often the tasks may be stopped in vain for one move.
const MAX_INTERRUPTIONS: u32 = 3;

pub(super) fn start(
    state: &mut State,
    volumes: &[String],
    from: NodeId,
    to: NodeId,
    limits: MoveLimits,
    is_drain: bool,
    at: Timestamp,
) -> Result<(), Refusal> {
    super::node_name(state, &to)?;
    let mut attempt = 1;
    for name in volumes {
        if state.cluster_volume(name).is_none() {
            create(state, name, from, &Pending::Adopt, at)?;
        }
        let volume = find(state, name)?;
        if volume.holder != Some(from) || from == to {
            return refuse(format!("volume {name} is on node {}", volume.holder_name));
        }
        if volume.moving.is_some() || volume.fence.is_some() || volume.is_new() || volume.stops_tasks() {
            return refuse(format!(
                "volume {name} is being created, moved or failed over; see `ctl volume ls -A`"
            ));
        }
        attempt = attempt.max(volume.serial + 1);
    }
    let volumes = volumes.to_vec();
    let phase = MovePhase::Copying;
    put(state, &VolumeMove { volumes, to, attempt, phase, since: at, interruptions: 0, limits, is_drain })
}

fn put(state: &mut State, moving: &VolumeMove) -> Result<(), Refusal> {
    moving.volumes.iter().try_for_each(|name| {
        update(state, name, |volume| {
            volume.serial = volume.serial.max(moving.attempt);
            volume.copies.entry(moving.to).or_default();
            volume.move_failure.take_if(|failure| !failure.is_drain);
            volume.moving = Some(moving.clone());
        })
    })
}

/// The move of a volume, if it is still at this attempt.
pub(super) fn current(state: &State, name: &str, attempt: u64) -> Result<VolumeMove, Refusal> {
    let moving = find(state, name)?.moving.filter(|moving| moving.attempt == attempt);
    moving.map_or_else(|| refuse(format!("volume {name} is not being moved")), Ok)
}

fn advance(
    state: &mut State,
    moving: VolumeMove,
    from: MovePhase,
    to: MovePhase,
    at: Timestamp,
) -> Result<(), Refusal> {
    if moving.phase != from {
        return Ok(());
    }
    put(state, &VolumeMove { phase: to, since: at, ..moving })
}

pub(super) fn precopied(state: &mut State, name: &str, attempt: u64, at: Timestamp) -> Result<(), Refusal> {
    advance(state, current(state, name, attempt)?, MovePhase::Copying, MovePhase::Precopied, at)
}

pub(super) fn finish(state: &mut State, name: &str, attempt: u64, at: Timestamp) -> Result<(), Refusal> {
    advance(state, current(state, name, attempt)?, MovePhase::Precopied, MovePhase::Finishing, at)
}

pub(super) fn interrupt(state: &mut State, name: &str, attempt: u64, at: Timestamp) -> Result<(), Refusal> {
    let mut moving = current(state, name, attempt)?;
    if moving.interruptions >= MAX_INTERRUPTIONS {
        return abort(state, name, attempt, "the connection between the nodes kept breaking", at);
    }
    // Tasks may write again, so what the target has fetched under the old number is not all.
    moving.attempt += 1;
    moving.interruptions += 1;
    advance(state, moving, MovePhase::Finishing, MovePhase::Copying, at)
}

pub(super) fn abort(
    state: &mut State,
    name: &str,
    attempt: u64,
    reason: &str,
    at: Timestamp,
) -> Result<(), Refusal> {
    let VolumeMove { volumes, to, is_drain, .. } = current(state, name, attempt)?;
    volumes.iter().try_for_each(|name| {
        update(state, name, |volume| {
            volume.moving = None;
            volume.move_failure = Some(MoveFailure { to, at, reason: reason.to_owned(), is_drain });
        })
    })
}

/// `snapshots` are what the target has synced, by volume.
pub(super) fn commit(
    state: &mut State,
    moving: &VolumeMove,
    snapshots: &BTreeMap<&str, &str>,
    at: Timestamp,
) -> Result<(), Refusal> {
    let has_all = moving.volumes.iter().all(|name| snapshots.contains_key(name.as_str()));
    if moving.phase != MovePhase::Finishing || !has_all {
        return Ok(());
    }
    for name in &moving.volumes {
        let mut volume = find(state, name)?;
        let snapshot = snapshots.get(name.as_str()).copied().unwrap_or_default().to_owned();
        let mut left = VolumeCopy { handed_over: volume.epoch, ..VolumeCopy::default() };
        if volume.options.copies > 0 {
            left = VolumeCopy { is_wanted: true, snapshot: snapshot.clone(), as_of: at, ..left };
        }
        volume.pending = Some(Pending::Promote { snapshot, handed_over: 0 });
        change_holder(state, volume, moving.to, left, at)?;
    }
    Ok(())
}
