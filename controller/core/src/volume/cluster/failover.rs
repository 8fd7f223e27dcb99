//! Decides when a copy takes the place of a volume whose node is lost.
//!
//! The fence is written first, and the leader renews no lease of a fenced volume. So when a leader has seen the fence for a
//! whole lease, by its own clock, the old node's keeper has killed every container of the volume.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use data_gate::volumes::{FailoverObstacle, FencedVolumes, UnreachableVolume};

use super::group::{Group, Groups};
use crate::command::VolumeChange;
use crate::command::plan::Outcome;
use crate::ids::NodeId;
use crate::object::Node;
use crate::object::volume::{Volume, VolumeCopy};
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
        let mut seen = BTreeMap::new();
        for volume in state.cluster_volumes() {
            let Some(fence) = volume.fence() else { continue };
            let key = (volume.name.clone(), fence.number);
            let since = self.0.get(&key).copied().unwrap_or(now);
            seen.insert(key, since);
        }
        self.0 = seen;
    }
}

/// A failover that can be done.
#[derive(Clone, Debug)]
pub struct Failover<'a> {
    /// The node with the copies.
    pub to: &'a Arc<Node>,
    /// They have all that was written until then.
    pub as_of: Timestamp,
    /// From then until the volume's node was lost.
    pub loss: Duration,
    /// How long that node's leases may last.
    pub wait: Duration,
}

/// Whether a volume's node is down, removed, or says that it cannot serve it.
#[must_use]
pub fn is_lost(state: &State, volume: &Volume) -> bool {
    !volume.error.is_empty()
        || volume.node().and_then(|id| state.node(&id)).is_none_or(|node| !node.is_ready())
}

/// The volumes of a group that its tasks cannot do without.
pub fn needed<'a>(state: &'a State, group: &'a Group<'_>) -> impl Iterator<Item = &'a String> {
    group.names.iter().filter(|name| state.cluster_volume(name).is_none_or(|volume| !volume.is_known_empty()))
}

fn is_anonymous(state: &State, name: &str) -> bool {
    state.locations().any(|record| record.name == name && record.slot.is_some())
}

/// Has the anonymous volumes of a group checked as often as its others are copied.
fn check_empty(state: &State, group: &Group<'_>, changes: &mut Vec<VolumeChange>) {
    let volumes = group.names.iter().filter_map(|name| state.cluster_volume(name));
    let every = volumes.filter(|volume| volume.options.copies > 0).map(|volume| volume.options.every).min();
    let every = every.unwrap_or_default();
    for name in &group.names {
        let known = state.cluster_volume(name);
        let is_news = known.map(|volume| volume.empty_check_interval()).unwrap_or_default() != every;
        let may_adopt = || known.is_some() || super::name_obstacle(state, name, &group.node).is_none();
        if is_news && is_anonymous(state, name) && state.node(&group.node).is_some() && may_adopt() {
            changes.push(VolumeChange::CheckEmpty { name: name.clone(), node: group.node, every });
        }
    }
}

/// How long the leases of a volume may last.
pub(crate) fn wait(volume: &Volume) -> Duration {
    let lease = volume.revision.longest_lease;
    if lease.is_zero() { Duration::ZERO } else { lease + lease / 50 + MARGIN }
}

/// A volume of a group that is to fail over, if it has copies.
fn with_copies<'a>(state: &'a State, name: &str) -> Result<&'a Volume, PlacementError> {
    // Restored controllers may know of a copy, and not of the options that asked for it.
    if let Some(volume) = state.cluster_volume(name)
        && (volume.options.copies > 0 || volume.copies.values().any(|copy| !copy.snapshot.is_empty()))
    {
        return Ok(volume);
    }

    if is_anonymous(state, name) {
        return Err(format!(
            "the anonymous volume {name} has data and no copies; mount a volume with copies or a tmpfs in its place, or \
             give it up with `ctl node rm` and `ctl volume rm`"
        )
        .into());
    }
    Err(format!("{} has no copies", crate::object::location::title(name)).into())
}

/// A node's copies of all these volumes, unless one is missing or incomplete.
fn complete_copies<'a>(volumes: &[&'a Volume], node: &NodeId) -> Option<Vec<&'a VolumeCopy>> {
    volumes.iter().map(|volume| volume.copies.get(node).filter(|copy| !copy.snapshot.is_empty())).collect()
}

/// The failover of a group to its newest copy, or to the one on `to`.
///
/// # Errors
/// Why there is none.
pub fn best<'a>(
    state: &'a State,
    group: &Group<'_>,
    to: Option<NodeId>,
    now: Timestamp,
) -> Result<Failover<'a>, PlacementError> {
    let volumes = needed(state, group).map(|name| with_copies(state, name)).collect::<Result<Vec<_>, _>>()?;
    let wait = volumes.iter().map(|volume| wait(volume)).max().unwrap_or_default();
    let lost_at = state.node(&group.node).and_then(|node| node.lost_at()).unwrap_or(now);

    let mut reason = if crate::recovery::is_learning(state) {
        "copies are not known until the restored controllers have heard from all nodes; see `ctl status`"
            .to_owned()
    } else {
        "no node has a complete copy".to_owned()
    };
    let mut best: Option<Failover<'a>> = None;
    for node in state.nodes().filter(|node| to.is_none_or(|to| to == node.id)) {
        let Some(copies) = complete_copies(&volumes, &node.id) else { continue };
        let Some(oldest) = copies.iter().min_by_key(|copy| copy.as_of) else { continue };

        if copies.iter().any(|copy| copy.snapshot != oldest.snapshot) {
            reason = format!("the copies on node {} are not of one instant yet", node.name);
        } else if let Some(refusal) = group.refusal(state, node, true) {
            reason = refusal;
        } else if best.as_ref().is_none_or(|best| best.as_of < oldest.as_of) {
            best = Some(Failover { to: node, as_of: oldest.as_of, loss: lost_at.since(oldest.as_of), wait });
        }
    }
    best.ok_or(reason.into())
}

fn observe(volume: &Volume) -> UnreachableVolume {
    UnreachableVolume {
        max_loss: volume.options.failover.as_ref().map(|failover| failover.max_loss),
        is_lease_confirmed: volume.revision.is_applied(),
    }
}

/// The failover that the cluster does by itself when a group's node is down.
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
        let reason = match data_gate::volumes::check_automatic_failover(observe(volume), failover.loss) {
            Ok(()) => continue,
            Err(FailoverObstacle::NotAskedFor) => format!("volume {name} has on-loss: wait"),
            Err(FailoverObstacle::LeaseNotConfirmed) => {
                format!("its node has not confirmed the lease of volume {name}")
            }
            Err(FailoverObstacle::CopyTooOld) => {
                format!("the newest copy lacks the last {} s, more than max-loss", failover.loss.as_secs())
            }
        };
        return Err(reason.into());
    }
    Ok(failover)
}

/// Takes the failover of each group one step further: fence, wait for the leases to end, and fail over.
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

        let volumes: Vec<&Volume> =
            group.names.iter().filter_map(|name| state.cluster_volume(name)).map(Arc::as_ref).collect();
        let fenced: Vec<(String, u64)> =
            volumes.iter().filter_map(|volume| Some((volume.name.clone(), volume.fence()?.number))).collect();
        if fenced.is_empty() && volumes.iter().all(|volume| volume.options.failover.is_none()) {
            continue;
        }

        let chosen = volumes.iter().find_map(|volume| volume.fence()?.to);
        let Some(failover) = wanted(state, group, &volumes, chosen, now) else {
            changes.extend(fenced.into_iter().map(|(name, _)| VolumeChange::Unfence { name }));
            continue;
        };
        if fenced.len() < group.names.len() {
            changes.push(VolumeChange::Fence { volumes: group.names.clone(), from: group.node, to: chosen });
            continue;
        }

        let since = fenced.iter().map(|key| fences.0.get(key).copied().unwrap_or(now)).max().unwrap_or(now);
        let with_data: Vec<UnreachableVolume> =
            volumes.iter().filter(|volume| !volume.is_known_empty()).map(|volume| observe(volume)).collect();
        let observed = FencedVolumes {
            volumes: &with_data,
            is_requested: chosen.is_some(),
            loss: failover.loss,
            fenced_for: now.since(since),
            lease: failover.wait,
        };
        match data_gate::volumes::fail_over(observed) {
            Some(permit) => changes.push(VolumeChange::FailOver {
                volumes: fenced,
                to: failover.to.id,
                permitted: permit.into(),
            }),
            // Timestamps have whole milliseconds, and a lease may not.
            None => outcome.look_again(since.plus(failover.wait).max(now.plus(Duration::from_millis(1)))),
        }
    }
}

/// The failover that a group needs now: to the copy that a user chose, or as its options ask.
fn wanted<'a>(
    state: &'a State,
    group: &Group<'_>,
    volumes: &[&Volume],
    chosen: Option<NodeId>,
    now: Timestamp,
) -> Option<Failover<'a>> {
    if chosen.is_some() {
        let is_still_lost = volumes.iter().any(|volume| is_lost(state, volume));
        return if is_still_lost { best(state, group, chosen, now).ok() } else { None };
    }

    // After a power failure of all hosts, this one may only be slower than the others.
    if state.node(&group.node).is_some_and(|node| node.is_ready() || node.is_awaited(state.up_since())) {
        return None;
    }
    automatic(state, group, now).ok()
}
