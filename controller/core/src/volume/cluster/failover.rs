//! Replaces the data of a lost holder by a copy.
//!
//! The fence is written first, and the leader renews no lease of a fenced volume. So when a leader has seen the fence for a
//! whole lease, by its own clock, the old holder's keeper has killed every container of the volume.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::group::{Group, Groups};
use crate::command::VolumeChange;
use crate::command::plan::Outcome;
use crate::ids::NodeId;
use crate::object::Node;
use crate::object::cluster_volume::ClusterVolume;
use crate::placement::PlacementError;
use crate::state::State;
use crate::time::Timestamp;

/// For the keeper to kill, and for a step of the leader's clock that is too small to be noticed.
const MARGIN: Duration = Duration::from_secs(3);

/// Since when this leader has seen each fence, by volume and number.
#[derive(Debug, Default)]
pub(crate) struct Fences(BTreeMap<(String, u64), Timestamp>);

impl Fences {
    pub(super) fn follow(&mut self, state: &State, now: Timestamp) {
        let keys = state
            .cluster_volumes()
            .filter_map(|volume| Some((volume.name.clone(), volume.fence.as_ref()?.number)));
        let since = |key| {
            let since = self.0.get(&key).copied().unwrap_or(now);
            (key, since)
        };
        self.0 = keys.map(since).collect();
    }
}

/// A failover that can be done.
#[derive(Clone, Debug)]
pub struct Failover<'a> {
    /// The node with the copies.
    pub to: &'a Arc<Node>,
    /// They have all that was written until then.
    pub as_of: Timestamp,
    /// From then until the holder was lost.
    pub loss: Duration,
    /// How long the holder's leases may last.
    pub wait: Duration,
}

/// Whether the holder is down, removed, or says that it cannot serve the volume.
#[must_use]
pub fn is_lost(state: &State, volume: &ClusterVolume) -> bool {
    !volume.error.is_empty()
        || volume.holder.and_then(|id| state.node(&id)).is_none_or(|node| !node.is_ready())
}

/// The volumes of a group that its tasks cannot do without.
pub fn needed<'a>(state: &'a State, group: &'a Group<'_>) -> impl Iterator<Item = &'a String> {
    group.names.iter().filter(|name| state.cluster_volume(name).is_none_or(|volume| !volume.is_empty))
}

fn is_anonymous(state: &State, name: &str) -> bool {
    state.volumes().any(|record| record.name == name && record.slot.is_some())
}

/// Has the anonymous volumes of a group checked as often as its others are copied.
fn check_empty(state: &State, group: &Group<'_>, changes: &mut Vec<VolumeChange>) {
    let volumes = group.names.iter().filter_map(|name| state.cluster_volume(name));
    let every = volumes.filter(|volume| volume.options.copies > 0).map(|volume| volume.options.every).min();
    let every = every.unwrap_or_default();
    for name in &group.names {
        let known = state.cluster_volume(name);
        let is_news = known.map(|volume| volume.empty_check).unwrap_or_default() != every;
        let may_adopt = || known.is_some() || super::name_obstacle(state, name, &group.node).is_none();
        if is_news && is_anonymous(state, name) && state.node(&group.node).is_some() && may_adopt() {
            changes.push(VolumeChange::CheckEmpty { name: name.clone(), node: group.node, every });
        }
    }
}

/// How long its leases may last.
pub(crate) fn wait(volume: &ClusterVolume) -> Duration {
    if volume.longest_lease.is_zero() {
        Duration::ZERO
    } else {
        volume.longest_lease + volume.longest_lease / 50 + MARGIN
    }
}

/// The failover of a group to its newest copy, or to that on `to`.
///
/// # Errors
/// Why there is none.
pub fn best<'a>(
    state: &'a State,
    group: &Group<'_>,
    to: Option<NodeId>,
    now: Timestamp,
) -> Result<Failover<'a>, PlacementError> {
    let copied = |name: &String| {
        // Restored controllers may know of a copy, and not of the options that asked for it.
        let volume = state.cluster_volume(name).filter(|volume| {
            volume.options.copies > 0 || volume.copies.values().any(|copy| !copy.snapshot.is_empty())
        });
        volume.ok_or_else(|| match is_anonymous(state, name) {
            true => format!(
                "the anonymous volume {name} has data and no copies; mount a volume with copies or a tmpfs in its \
                 place, or give it up with `ctl node rm` and `ctl volume rm`"
            ),
            false => format!("{} has no copies", crate::object::volume::title(name)),
        })
    };
    let volumes = needed(state, group).map(copied).collect::<Result<Vec<_>, _>>()?;
    let lost_at = state.node(&group.node).and_then(|node| node.lost_at()).unwrap_or(now);
    let mut reason = "no node has a complete copy".to_owned();
    let mut best: Option<Failover<'a>> = None;
    for node in state.nodes().filter(|node| to.is_none_or(|to| to == node.id)) {
        let copies =
            volumes.iter().map(|volume| volume.copies.get(&node.id).filter(|copy| !copy.snapshot.is_empty()));
        let Some(copies) = copies.collect::<Option<Vec<_>>>() else { continue };
        let Some(oldest) = copies.iter().min_by_key(|copy| copy.as_of) else { continue };
        if copies.iter().any(|copy| copy.snapshot != oldest.snapshot) {
            reason = format!("the copies on node {} are not of one instant yet", node.name);
        } else if let Some(refusal) = group.refusal(state, node, true) {
            reason = refusal;
        } else if best.as_ref().is_none_or(|best| best.as_of < oldest.as_of) {
            let wait = volumes.iter().map(|volume| wait(volume)).max().unwrap_or_default();
            best = Some(Failover { to: node, as_of: oldest.as_of, loss: lost_at.since(oldest.as_of), wait });
        }
    }
    best.ok_or(reason.into())
}

/// The failover that the cluster does by itself when the holder is down.
///
/// # Errors
/// Why it waits instead.
pub fn automatic<'a>(
    state: &'a State,
    group: &Group<'_>,
    now: Timestamp,
) -> Result<Failover<'a>, PlacementError> {
    let failover = best(state, group, None, now)?;
    for volume in needed(state, group).filter_map(|name| state.cluster_volume(name)) {
        let name = &volume.name;
        let policy =
            volume.options.failover.as_ref().ok_or_else(|| format!("volume {name} has on-loss: wait"))?;
        if volume.applied != volume.revision {
            return Err(format!("its node has not confirmed the lease of volume {name}").into());
        }
        if failover.loss > policy.max_loss {
            return Err(format!(
                "the newest copy lacks the last {} s, more than max-loss",
                failover.loss.as_secs()
            )
            .into());
        }
    }
    Ok(failover)
}

pub(super) fn plan(
    state: &State,
    groups: &Groups<'_>,
    fences: &Fences,
    now: Timestamp,
    changes: &mut Vec<VolumeChange>,
    outcome: &mut Outcome,
) {
    for group in groups.iter() {
        check_empty(state, group, changes);
        let volumes = || group.names.iter().filter_map(|name| state.cluster_volume(name));
        let fenced = || volumes().filter_map(|volume| Some((volume, volume.fence.as_ref()?)));
        if fenced().next().is_none() && volumes().all(|volume| volume.options.failover.is_none()) {
            continue;
        }
        let chosen = fenced().find_map(|(_, fence)| fence.to);
        // After a power failure of all hosts, this one may only be slower than the others.
        let is_down = || {
            state.node(&group.node).is_none_or(|node| !node.is_ready() && !node.is_awaited(state.up_since()))
        };
        let failover = match chosen {
            Some(_) if volumes().any(|volume| is_lost(state, volume)) => best(state, group, chosen, now).ok(),
            None if is_down() => automatic(state, group, now).ok(),
            _ => None,
        };
        let Some(failover) = failover else {
            changes.extend(fenced().map(|(volume, _)| VolumeChange::Unfence { name: volume.name.clone() }));
            continue;
        };
        if fenced().count() < group.names.len() {
            changes.push(VolumeChange::Fence { volumes: group.names.clone(), from: group.node, to: chosen });
            continue;
        }
        let volumes: Vec<(String, u64)> =
            fenced().map(|(volume, fence)| (volume.name.clone(), fence.number)).collect();
        let seen = volumes.iter().map(|key| fences.0.get(key).copied().unwrap_or(now)).max().unwrap_or(now);
        match seen.plus(failover.wait) {
            due if due > now => outcome.look_again(due),
            _ => changes.push(VolumeChange::FailOver { volumes, to: failover.to.id }),
        }
    }
}
