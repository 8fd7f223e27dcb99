//! What is wrong with a cluster volume, in words, as far as the State tells.

use std::sync::Arc;
use std::time::Duration;

use super::failover;
use super::group::Groups;
use crate::ids::NodeId;
use crate::object::volume::Volume;
use crate::state::State;
use crate::time::Timestamp;

/// A backup is overdue when its interval has passed twice, and this much more.
const BACKUP_GRACE: Duration = Duration::from_secs(10);

/// One line for each problem.
#[must_use]
pub fn problems(state: &State, groups: &Groups<'_>, volume: &Volume, now: Timestamp) -> Vec<String> {
    of_copies(state, groups, volume, now).into_iter().chain(of_backup(state, volume, now)).collect()
}

/// The problems of its live data, copies and moves.
pub(crate) fn of_copies(state: &State, groups: &Groups<'_>, volume: &Volume, now: Timestamp) -> Vec<String> {
    if super::is_gone(state, volume) {
        return vec![crate::volume::whereabouts(state, &volume.location(""))];
    }
    let mut problems = Vec::new();
    let name_of = |id: &NodeId| state.node(id).map_or("?", |node| &node.name);
    let place = &volume.node_name;
    if !volume.error.is_empty() {
        problems.push(format!("node {place}: {}", volume.error));
    }
    if !volume.is_cluster_wide() {
        return problems;
    }
    let group = groups.find(&volume.pinned_node(), &volume.name);
    let is_down = volume.node().and_then(|id| state.node(&id)).is_none_or(|node| !node.is_ready());
    if let Some(group) = group
        && volume.fence().is_none()
    {
        let obstacle = match &volume.options {
            options if options.failover.is_some() => failover::automatic(state, group, now).err(),
            options if options.copies > 0 => failover::best(state, group, None, now).err(),
            _ => None,
        };
        let is_equal = |other: &Arc<Volume>| {
            other.options.copies > 0
                && (other.options.failover.is_some() || volume.options.failover.is_none())
        };
        let is_lasting =
            !failover::needed(state, group).all(|name| state.cluster_volume(name).is_some_and(is_equal));
        match obstacle {
            Some(reason) if is_down => {
                problems.push(format!("node {place} is down, and there is no failover: {reason}"));
            }
            Some(reason) if is_lasting => problems.push(format!("it cannot fail over: {reason}")),
            None if is_down => problems.push(format!("node {place} is down")),
            _ => {}
        }
    }
    let placed = volume.copies.values().filter(|copy| copy.is_wanted).count();
    if placed < volume.options.copies.into() && !volume.is_new() {
        problems.push(format!(
            "only {placed} of {} copies: no other node can run its tasks",
            volume.options.copies
        ));
    }
    for (node, copy) in volume.copies.iter().filter(|(_, copy)| !copy.error.is_empty() && !is_down) {
        problems.push(format!("copy on {}: {}", name_of(node), copy.error));
    }
    if let Some(failure) = volume.move_failure.as_ref().filter(|failure| failure.is_drain) {
        problems.push(format!("move to {} failed: {}", name_of(&failure.to), failure.reason));
    }
    problems
}

/// Why it has no recent backup, if it should have one.
pub(crate) fn of_backup(state: &State, volume: &Volume, now: Timestamp) -> Option<String> {
    let backup =
        crate::volume::protection::backup_of(state, volume).filter(|_| !super::is_gone(state, volume))?;
    if !volume.backups.error.is_empty() {
        return Some(format!("backup failed: {}", volume.backups.error));
    }
    let last = volume.backups.last.as_ref().map_or(Timestamp(volume.id), |last| last.at);
    (volume.options.backup.is_some() && now.since(last) > 2 * backup.every + BACKUP_GRACE)
        .then(|| "backup is overdue".to_owned())
}
