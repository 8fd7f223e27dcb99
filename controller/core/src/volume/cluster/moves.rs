//! Which volumes can move where, when their tasks are stopped for it, and the moves that a drain starts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use container_spec::mount::Mount;

use super::group::{Group, Groups};
use super::{name_obstacle, version_obstacle};
use crate::command::VolumeChange;
use crate::command::plan::Outcome;
use crate::ids::NodeId;
use crate::object::volume::{MoveLimits, MovePhase, VolumeMove, VolumeState};
use crate::object::{Availability, Node, location};
use crate::placement::PlacementError;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume;

/// How long a move waits for a node that is down.
const NODE_TIMEOUT: Duration = Duration::from_secs(600);
/// Until a drain tries a failed move again.
const DRAIN_RETRY: Duration = Duration::from_secs(30);

/// Why a group cannot leave its node.
fn obstacle(state: &State, group: &Group<'_>) -> Option<String> {
    if let Some(path) = group.names.iter().find(|name| location::is_host_path(name)) {
        return Some(format!("its tasks also mount the path {path}, which stays on its host"));
    }
    let sources = group
        .users
        .iter()
        .flat_map(|user| volume::sources(&user.service.spec.name, &user.service.spec.options, user.slot));
    let is_elsewhere =
        |mount: &Mount| mount.plugin().is_some() || mount.volume.options.contains_key("device");
    if let Some(source) =
        sources.filter(|source| group.names.contains(&source.name)).find(|source| is_elsewhere(source.mount))
    {
        return Some(format!("the data of volume {} is with its plugin or device", source.name));
    }
    let Some(node) = state.node(&group.node).filter(|node| node.is_ready()) else {
        return Some("its node is down; wait for it, or see `ctl volume failover`".to_owned());
    };
    version_obstacle(node)
        .or_else(|| group.names.iter().find_map(|name| name_obstacle(state, name, &group.node)))
}

/// The group of a cluster volume, or of a stack's volume.
pub fn group_of<'a>(state: &State, groups: &Groups<'a>, name: &str) -> Result<Group<'a>, Option<String>> {
    let recorded = || state.locations().find(|record| record.name == name && !location::is_host_path(name));
    let node = match state.cluster_volume(name) {
        Some(volume) => Some(volume.pinned_node()),
        None => recorded().ok_or(None)?.nodes.keys().next().copied(),
    };
    let node = node.ok_or_else(|| Some(format!("each node has its own volume {name}")))?;
    let alone = || Group { node, names: vec![name.to_owned()], users: Vec::new() };
    Ok(groups.find(&node, name).cloned().unwrap_or_else(alone))
}

/// The change that moves a group to a node.
///
/// # Errors
/// Why it cannot go there.
pub fn start(
    state: &State,
    group: &Group<'_>,
    to: &Node,
    limits: MoveLimits,
) -> Result<VolumeChange, PlacementError> {
    if group.node == to.id {
        return Err(format!("it is already on node {}", to.name).into());
    }
    match obstacle(state, group).or_else(|| group.refusal(state, to, true)) {
        Some(reason) => Err(reason.into()),
        None => Ok(change(group, to.id, limits, false)),
    }
}

fn change(group: &Group<'_>, to: NodeId, limits: MoveLimits, is_drain: bool) -> VolumeChange {
    VolumeChange::StartMove { volumes: group.names.clone(), from: group.node, to, limits, is_drain }
}

/// Where a drain takes a group: to a node that has a copy, else to one with little to do. `taken` counts the groups that are
/// on their way to each node.
///
/// # Errors
/// Why it stays.
pub fn drain_target<'a>(
    state: &'a State,
    group: &Group<'_>,
    taken: &BTreeMap<NodeId, u32>,
) -> Result<&'a Arc<Node>, PlacementError> {
    if !state.records_cluster_volumes() {
        return Err("a controller is too old to move it".into());
    }
    if let Some(reason) = obstacle(state, group) {
        return Err(reason.into());
    }
    let volumes = || group.names.iter().filter_map(|name| state.cluster_volume(name));
    let rank = |node: &&Arc<Node>| {
        let has_failed =
            volumes().any(|volume| volume.move_failure.as_ref().is_some_and(|failure| failure.to == node.id));
        let has_copy =
            volumes().any(|volume| volume.copies.get(&node.id).is_some_and(|copy| !copy.snapshot.is_empty()));
        (
            has_failed,
            !has_copy,
            state.usage(&node.id).tasks + taken.get(&node.id).copied().unwrap_or_default(),
        )
    };
    let others = || state.nodes().filter(|node| node.id != group.node);
    others()
        .filter(|node| group.refusal(state, node, true).is_none())
        .min_by_key(rank)
        .ok_or_else(|| {
            let first = others().find_map(|node| group.refusal(state, node, true));
            first.map_or_else(
                || "there is no other node".to_owned(),
                |reason| format!("no other node can take it ({reason})"),
            )
        })
        .map_err(Into::into)
}

/// Starts the moves of drained nodes.
pub(super) fn drain(
    state: &State,
    groups: &Groups<'_>,
    now: Timestamp,
    changes: &mut Vec<VolumeChange>,
    outcome: &mut Outcome,
) {
    let mut taken: BTreeMap<NodeId, u32> = BTreeMap::new();

    for group in groups.iter() {
        let mut failed: Vec<(&String, Timestamp)> = Vec::new();
        for volume in group.names.iter().filter_map(|name| state.cluster_volume(name)) {
            if let Some(failure) = volume.move_failure.as_ref().filter(|failure| failure.is_drain) {
                failed.push((&volume.name, failure.at));
            }
        }

        if !is_drained(state, &group.node) {
            for (name, _) in failed {
                changes.push(VolumeChange::ClearMoveFailure { name: name.clone() });
            }
            continue;
        }
        if group.names.iter().any(|name| is_busy(state, name)) {
            continue;
        }

        let retry_at = failed.iter().map(|(_, at)| at.plus(DRAIN_RETRY)).max();
        if let Some(retry_at) = retry_at.filter(|retry_at| *retry_at > now) {
            outcome.look_again(retry_at);
        } else if let Ok(target) = drain_target(state, group, &taken) {
            *taken.entry(target.id).or_default() += 1;
            changes.push(change(group, target.id, MoveLimits::default(), true));
        }
    }
}

/// Whether a volume is being created, moved or failed over.
fn is_busy(state: &State, name: &str) -> bool {
    if let Some(volume) = state.cluster_volume(name) {
        return volume.moving().is_some() || volume.fence().is_some() || volume.is_new();
    }

    // A task may be about to create a stack's new volume. Once no such task is left, the move creates it.
    let locations = state.locations().filter(|location| location.name == name && location.is_new);
    locations.flat_map(|location| volume::tasks_with(state, location)).any(|task| task.holds_resources())
}

fn is_drained(state: &State, node: &NodeId) -> bool {
    state.node(node).is_some_and(|node| node.availability == Availability::Drain)
}

/// What the leader does next about a move.
enum Step {
    Wait,
    /// The tasks stop, and the target fetches the rest.
    Finish,
    /// The tasks run on the source again.
    Interrupt,
    /// The move is given up, for this reason.
    Abort(String),
}

/// Takes each move in progress a step further.
pub(super) fn advance(
    state: &State,
    groups: &Groups<'_>,
    now: Timestamp,
    changes: &mut Vec<VolumeChange>,
    outcome: &mut Outcome,
) {
    for volume in state.cluster_volumes() {
        let VolumeState::Moving { node, transfer, .. } = volume.state() else { continue };
        // A change that names one volume of a move changes all of them.
        if transfer.volumes.first() != Some(&volume.name) {
            continue;
        }

        let name = volume.name.clone();
        let attempt = transfer.attempt;
        match next_step(state, groups.find(node, &name), transfer, node, now, outcome) {
            Step::Wait => {}
            Step::Finish => changes.push(VolumeChange::FinishMove { name, attempt }),
            Step::Interrupt => changes.push(VolumeChange::InterruptMove { name, attempt }),
            Step::Abort(reason) => changes.push(VolumeChange::AbortMove { name, attempt, reason }),
        }
    }
}

fn next_step(
    state: &State,
    group: Option<&Group<'_>>,
    transfer: &VolumeMove,
    from: &NodeId,
    now: Timestamp,
    outcome: &mut Outcome,
) -> Step {
    let (Some(source), Some(target)) = (state.node(from), state.node(&transfer.to)) else {
        return Step::Abort("one of its nodes was removed".to_owned());
    };

    if let Some(down) = [source, target].into_iter().find(|node| !node.is_ready()) {
        if transfer.phase == MovePhase::Finishing {
            return Step::Interrupt;
        }
        // A drain has other nodes to choose from.
        let timeout = if transfer.is_drain && down.id == target.id { DRAIN_RETRY } else { NODE_TIMEOUT };
        let reason = format!("node {} is down", down.name);
        return abort_at(down.status_since.plus(timeout), reason, now, outcome);
    }

    // A node may report the anonymous volume of a new task after the tasks were told to stop.
    if transfer.phase != MovePhase::Copying
        && let Some(group) = group
        && let Some(other) = group.names.iter().find(|name| !transfer.volumes.contains(name))
    {
        return Step::Abort(format!("its tasks mount {} too by now", location::title(other)));
    }

    if transfer.phase == MovePhase::Finishing {
        let Some(limit) = transfer.limits.max_pause else { return Step::Wait };
        let reason = format!("its tasks were stopped for longer than --max-pause, {limit:?}");
        return abort_at(transfer.since.plus(limit), reason, now, outcome);
    }
    if transfer.is_drain && !is_drained(state, from) {
        return Step::Abort(format!("node {} is no longer drained", source.name));
    }

    let (Some(group), MovePhase::Precopied) = (group, transfer.phase) else { return Step::Wait };
    if let Some(reason) = group.refusal(state, target, true) {
        return Step::Abort(reason);
    }
    if has_running_job(state, group) { Step::Wait } else { Step::Finish }
}

fn abort_at(deadline: Timestamp, reason: String, now: Timestamp, outcome: &mut Outcome) -> Step {
    outcome.look_again(deadline);
    if deadline <= now { Step::Abort(reason) } else { Step::Wait }
}

/// Whether a job uses a group's data now. It would have to start again if it were stopped for a move.
fn has_running_job(state: &State, group: &Group<'_>) -> bool {
    for service in group.users.iter().map(|user| user.service) {
        // A client that died before it started its one-off command would hold the move up for good.
        if !service.spec.mode.is_job() || service.spec.awaits_start() {
            continue;
        }

        // A job that is in the group only to share a host may still be on another node.
        let mut tasks = state.tasks_of_service(&service.id);
        if tasks.any(|task| task.node == Some(group.node) && task.holds_resources() && task.is_wanted()) {
            return true;
        }
    }
    false
}
