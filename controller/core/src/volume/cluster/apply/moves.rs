//! The steps of a move. One entry of the log, [`commit`], changes the node of all its volumes. Before that, any failure leaves
//! the tasks on the source, and afterwards they never return there.

use std::collections::BTreeMap;

use super::{begin_epoch, change_state, create, find, node_name, refusal, refuse};
use crate::ids::NodeId;
use crate::object::Volume;
use crate::object::volume::{
    MoveFailure, MoveLimits, MovePhase, Pending, Transition, TransitionError, VolumeCopy, VolumeMove,
};
use crate::refusal::Refusal;
use crate::state::State;
use crate::time::Timestamp;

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
    node_name(state, &to)?;

    let mut attempt = 1;
    for name in volumes {
        // From its first move on, a volume's name refers to it on every node.
        if state.cluster_volume(name).is_none() {
            create::create(state, name, from, &Pending::Adopt, at)?;
        }
        let volume = find(state, name)?;
        if volume.node() != Some(from) || from == to {
            return refuse(format!("volume {name} is on node {}", volume.node_name));
        }
        attempt = attempt.max(volume.serial + 1);
    }

    let transfer = VolumeMove {
        volumes: volumes.to_vec(),
        to,
        attempt,
        phase: MovePhase::Copying,
        since: at,
        interruptions: 0,
        limits,
        is_drain,
    };
    write(state, &transfer, Transition::StartMove)
}

/// Writes a move to all of its volumes.
fn write(
    state: &mut State,
    transfer: &VolumeMove,
    transition: fn(VolumeMove) -> Transition,
) -> Result<(), Refusal> {
    for name in &transfer.volumes {
        let mut volume = find(state, name)?;
        change_state(&mut volume, transition(transfer.clone()))?;
        volume.serial = volume.serial.max(transfer.attempt);
        volume.copies.entry(transfer.to).or_default();

        // A drain remembers its failure until it succeeds, so that the tasks stay on the drained node.
        if volume.move_failure.as_ref().is_some_and(|failure| !failure.is_drain) {
            volume.move_failure = None;
        }
        state.put_volume(volume);
    }
    Ok(())
}

/// The move of a volume, if it is still at this attempt.
pub(super) fn current(state: &State, name: &str, attempt: u64) -> Result<VolumeMove, Refusal> {
    match find(state, name)?.moving() {
        Some(transfer) if transfer.attempt == attempt => Ok(transfer.clone()),
        _ => Err(refusal(name, TransitionError::NotMoving)),
    }
}

/// Takes a move from one phase to another. In any other phase the step is late, and does nothing.
fn advance(
    state: &mut State,
    transfer: VolumeMove,
    from: MovePhase,
    to: MovePhase,
    at: Timestamp,
) -> Result<(), Refusal> {
    if transfer.phase != from {
        return Ok(());
    }
    write(state, &VolumeMove { phase: to, since: at, ..transfer }, Transition::ContinueMove)
}

pub(super) fn precopied(state: &mut State, name: &str, attempt: u64, at: Timestamp) -> Result<(), Refusal> {
    let transfer = current(state, name, attempt)?;
    advance(state, transfer, MovePhase::Copying, MovePhase::Precopied, at)
}

pub(super) fn stop_tasks(state: &mut State, name: &str, attempt: u64, at: Timestamp) -> Result<(), Refusal> {
    let transfer = current(state, name, attempt)?;
    advance(state, transfer, MovePhase::Precopied, MovePhase::Finishing, at)
}

/// Lets the tasks run on the source again.
pub(super) fn interrupt(state: &mut State, name: &str, attempt: u64, at: Timestamp) -> Result<(), Refusal> {
    let mut transfer = current(state, name, attempt)?;
    if transfer.interruptions >= MAX_INTERRUPTIONS {
        return abort(state, name, attempt, "the connection between the nodes kept breaking", at);
    }

    // Tasks may write again, so what the target has fetched under the old number is not all.
    transfer.attempt += 1;
    transfer.interruptions += 1;
    advance(state, transfer, MovePhase::Finishing, MovePhase::Copying, at)
}

pub(super) fn abort(
    state: &mut State,
    name: &str,
    attempt: u64,
    reason: &str,
    at: Timestamp,
) -> Result<(), Refusal> {
    let VolumeMove { volumes, to, is_drain, .. } = current(state, name, attempt)?;

    for name in &volumes {
        let mut volume = find(state, name)?;
        change_state(&mut volume, Transition::AbortMove)?;
        volume.move_failure = Some(MoveFailure { to, at, reason: reason.to_owned(), is_drain });
        state.put_volume(volume);
    }
    Ok(())
}

/// Aborts the move of a volume if there is one, and returns the volume as it is then.
pub(super) fn without_move(
    state: &mut State,
    name: &str,
    reason: &str,
    at: Timestamp,
) -> Result<Volume, Refusal> {
    if let Some(transfer) = find(state, name)?.moving() {
        abort(state, name, transfer.attempt, reason, at)?;
    }
    find(state, name)
}

/// Gives all volumes of a move to its target, once that has synced each. `snapshots` has what it synced, by volume.
pub(super) fn commit(
    state: &mut State,
    transfer: &VolumeMove,
    snapshots: &BTreeMap<&str, &str>,
    at: Timestamp,
) -> Result<(), Refusal> {
    let has_all = transfer.volumes.iter().all(|name| snapshots.contains_key(name.as_str()));
    if transfer.phase != MovePhase::Finishing || !has_all {
        return Ok(());
    }

    for name in &transfer.volumes {
        let volume = find(state, name)?;
        let snapshot = snapshots.get(name.as_str()).copied().unwrap_or_default().to_owned();

        // The source deletes its data only after the target has confirmed its own, or keeps it as a copy.
        let mut left = VolumeCopy::unwanted(volume.epoch);
        if volume.options.copies > 0 {
            left = VolumeCopy { is_wanted: true, snapshot: snapshot.clone(), as_of: at, ..left };
        }
        begin_epoch(state, volume, Transition::FinishMove { snapshot }, left, at)?;
    }
    Ok(())
}
