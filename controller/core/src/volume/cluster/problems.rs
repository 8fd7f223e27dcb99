//! What is wrong with a volume, in words, as far as the State tells.

use std::sync::Arc;
use std::time::Duration;

use super::failover;
use super::group::{Group, Groups};
use crate::ids::NodeId;
use crate::object::volume::Volume;
use crate::state::State;
use crate::time::Timestamp;

/// A backup is overdue when its interval has passed twice, and this much more.
const BACKUP_GRACE: Duration = Duration::from_secs(10);

/// One line for each problem.
#[must_use]
pub fn problems(state: &State, groups: &Groups<'_>, volume: &Volume, now: Timestamp) -> Vec<String> {
    let mut problems = of_copies(state, groups, volume, now);
    problems.extend(of_backup(state, volume, now));

    if volume.options.copies > 0 && crate::recovery::is_learning(state) {
        problems.push(
            "its copies count as incomplete until the restored controllers have heard from all nodes".into(),
        );
    }
    problems
}

/// The problems of a volume's live data, copies and moves.
pub(crate) fn of_copies(state: &State, groups: &Groups<'_>, volume: &Volume, now: Timestamp) -> Vec<String> {
    if super::is_gone(state, volume) {
        return vec![crate::volume::whereabouts(state, &volume.location(""))];
    }

    let mut problems = Vec::new();
    if !volume.error.is_empty() {
        problems.push(format!("node {}: {}", volume.node_name, volume.error));
    }
    if !volume.is_cluster_wide() {
        return problems;
    }

    let is_down = volume.node().and_then(|id| state.node(&id)).is_none_or(|node| !node.is_ready());
    if let Some(group) = groups.find(&volume.pinned_node(), &volume.name)
        && volume.fence().is_none()
    {
        problems.extend(of_failover(state, group, volume, is_down, now));
    }

    let wanted = volume.options.copies;
    let placed = volume.copies.values().filter(|copy| copy.is_wanted).count();
    if placed < wanted.into() && !volume.is_new() {
        problems.push(format!("only {placed} of {wanted} copies: no other node can run its tasks"));
    }

    // While the volume's node is down, every copy fails for that one reason.
    if !is_down {
        for (node, copy) in volume.copies.iter().filter(|(_, copy)| !copy.error.is_empty()) {
            problems.push(format!("copy on {}: {}", node_name(state, node), copy.error));
        }
    }
    if let Some(failure) = volume.move_failure.as_ref().filter(|failure| failure.is_drain) {
        problems.push(format!("move to {} failed: {}", node_name(state, &failure.to), failure.reason));
    }
    problems
}

fn node_name<'a>(state: &'a State, id: &NodeId) -> &'a str {
    state.node(id).map_or("?", |node| &node.name)
}

/// Why a volume does not fail over although its node is down, or never could although its options ask for that.
fn of_failover(
    state: &State,
    group: &Group<'_>,
    volume: &Volume,
    is_down: bool,
    now: Timestamp,
) -> Option<String> {
    let options = &volume.options;
    let obstacle = if options.failover.is_some() {
        failover::automatic(state, group, now).err()
    } else if options.copies > 0 {
        failover::best(state, group, None, now).err()
    } else {
        None
    };

    if is_down {
        let node = &volume.node_name;
        return Some(match obstacle {
            Some(reason) => format!("node {node} is down, and there is no failover: {reason}"),
            None => format!("node {node} is down"),
        });
    }

    // If all volumes of the group are protected alike, the obstacle is only a copy that is still being made.
    let is_protected_alike = |other: &Arc<Volume>| {
        other.options.copies > 0 && (other.options.failover.is_some() || options.failover.is_none())
    };
    if failover::needed(state, group).all(|name| state.cluster_volume(name).is_some_and(is_protected_alike)) {
        return None;
    }
    obstacle.map(|reason| format!("it cannot fail over: {reason}"))
}

/// Why a volume has no recent backup, if it should have one.
pub(crate) fn of_backup(state: &State, volume: &Volume, now: Timestamp) -> Option<String> {
    let backup = crate::volume::protection::backup_of(state, volume)?;
    if super::is_gone(state, volume) {
        return None;
    }
    if !volume.backups.error.is_empty() {
        return Some(format!("backup failed: {}", volume.backups.error));
    }

    // The cluster's own schedule has a finding of its own.
    let has_own_schedule = volume.options.backup.is_some();
    let last = volume.backups.last.as_ref().map_or(Timestamp(volume.id), |last| last.at);
    if has_own_schedule
        && !crate::recovery::is_held(state)
        && now.since(last) > 2 * backup.every + BACKUP_GRACE
    {
        return Some("backup is overdue".to_owned());
    }
    None
}
