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
use crate::object::volume::{MoveLimits, MovePhase, VolumeMove};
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
        let volumes = || group.names.iter().filter_map(|name| state.cluster_volume(name));
        let failed = || {
            volumes()
                .filter_map(|volume| Some((volume, volume.move_failure.as_ref().filter(|it| it.is_drain)?)))
        };
        if !is_drained(state, &group.node) {
            changes.extend(
                failed().map(|(volume, _)| VolumeChange::ClearMoveFailure { name: volume.name.clone() }),
            );
            continue;
        }
        // A task may be about to create a stack's new volume. Once none is left, the move creates it.
        let is_being_created = |name: &String| {
            let records = state.locations().filter(|record| record.name == *name && record.is_new);
            let mut tasks = records.flat_map(|record| volume::tasks_with(state, record));
            state.cluster_volume(name).is_none() && tasks.any(|task| task.holds_resources())
        };
        if volumes().any(|volume| volume.moving().is_some() || volume.fence().is_some() || volume.is_new())
            || group.names.iter().any(is_being_created)
        {
            continue;
        }
        if let Some(due) =
            failed().map(|(_, failure)| failure.at.plus(DRAIN_RETRY)).max().filter(|due| *due > now)
        {
            outcome.look_again(due);
        } else if let Ok(target) = drain_target(state, group, &taken) {
            *taken.entry(target.id).or_default() += 1;
            changes.push(change(group, target.id, MoveLimits::default(), true));
        }
    }
}

fn is_drained(state: &State, node: &NodeId) -> bool {
    state.node(node).is_some_and(|node| node.availability == Availability::Drain)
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
        let is_first = |moving: &&VolumeMove| moving.volumes.first() == Some(&volume.name);
        let Some((moving, from)) = volume.moving().filter(is_first).zip(volume.node()) else {
            continue;
        };
        let name = volume.name.clone();
        let attempt = moving.attempt;
        changes.extend(match next(state, groups.find(&from, &name), moving, &from, now, outcome) {
            Ok(Some(MovePhase::Finishing)) => Some(VolumeChange::FinishMove { name, attempt }),
            Ok(Some(_)) => Some(VolumeChange::InterruptMove { name, attempt }),
            Ok(None) => None,
            Err(reason) => Some(VolumeChange::AbortMove { name, attempt, reason }),
        });
    }
}

/// The phase that a move goes to, or why it is given up.
fn next(
    state: &State,
    group: Option<&Group<'_>>,
    moving: &VolumeMove,
    from: &NodeId,
    now: Timestamp,
    outcome: &mut Outcome,
) -> Result<Option<MovePhase>, String> {
    let (source, target) =
        state.node(from).zip(state.node(&moving.to)).ok_or("one of its nodes was removed")?;
    let is_finishing = moving.phase == MovePhase::Finishing;
    let mut is_over = |deadline: Timestamp| {
        outcome.look_again(deadline);
        deadline <= now
    };
    if let Some(down) = [source, target].into_iter().find(|node| !node.is_ready()) {
        // A drain has other nodes to choose from.
        let timeout = if moving.is_drain && down.id == target.id { DRAIN_RETRY } else { NODE_TIMEOUT };
        return match is_finishing {
            true => Ok(Some(MovePhase::Copying)),
            false if is_over(down.status_since.plus(timeout)) => Err(format!("node {} is down", down.name)),
            false => Ok(None),
        };
    }
    // A node may report the anonymous volume of a new task after the tasks were told to stop.
    let mut names =
        group.filter(|_| moving.phase != MovePhase::Copying).into_iter().flat_map(|group| &group.names);
    if let Some(other) = names.find(|name| !moving.volumes.contains(name)) {
        return Err(format!("its tasks mount {} too by now", location::title(other)));
    }
    if is_finishing {
        return match moving.limits.max_pause.filter(|limit| is_over(moving.since.plus(*limit))) {
            Some(limit) => Err(format!("its tasks were stopped for longer than --max-pause, {limit:?}")),
            None => Ok(None),
        };
    }
    if moving.is_drain && !is_drained(state, from) {
        return Err(format!("node {} is no longer drained", source.name));
    }
    let Some(group) = group.filter(|_| moving.phase == MovePhase::Precopied) else { return Ok(None) };
    if let Some(reason) = group.refusal(state, target, true) {
        return Err(reason);
    }
    // A job would have to start again. One that is in the group only to share a host may still be on another node.
    let jobs = group.users.iter().filter(|user| user.service.spec.mode.is_job());
    // A client that died before it started its one-off command would hold the move up for good.
    let jobs = jobs.filter(|user| !user.service.spec.awaits_start());
    let mut tasks = jobs.flat_map(|user| state.tasks_of_service(&user.service.id));
    let is_in_use = tasks.any(|task| task.node == Some(*from) && task.holds_resources() && task.is_wanted());
    Ok((!is_in_use).then_some(MovePhase::Finishing))
}
