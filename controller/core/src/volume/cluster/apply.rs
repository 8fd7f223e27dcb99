//! Changes of cluster volumes. Each is checked against the State as it is, so one that comes late or twice does no harm.

pub(crate) mod disks;
mod moves;
mod removal;
mod replace;
mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use container_spec::mount::backup::GRACE_PERIOD;
use container_spec::mount::cluster::Options;

use super::failover;
use crate::command::VolumeChange;
use crate::event::Event;
use crate::ids::{NodeId, ServiceId};
use crate::object::Volume;
use crate::object::cluster_volume::{ClusterVolume, Fence, LastFailover, Pending, VolumeCopy};
use crate::refusal::Refusal;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::{cluster, protection};

pub(crate) use self::removal::{erase, forget};

/// The most cluster volumes.
const MAX_VOLUMES: usize = 10_000;

/// As a command. A report without news changes nothing.
pub(crate) fn command(
    state: &mut State,
    change: &VolumeChange,
    at: Timestamp,
) -> Result<Vec<Event>, Refusal> {
    let mut next = state.clone();
    next.begin();
    let events = carry_out(&mut next, change, at)?;
    if !events.is_empty() {
        *state = next;
    }
    Ok(events)
}

/// Within a write that has begun.
pub(crate) fn carry_out(
    state: &mut State,
    change: &VolumeChange,
    at: Timestamp,
) -> Result<Vec<Event>, Refusal> {
    let mut next = state.clone();
    write(&mut next, change, at)?;
    let is_changed = |name: &&String| next.cluster_volumes.get(*name) != state.cluster_volumes.get(*name);
    let events = names(state, change).iter().filter(is_changed).cloned().map(Event::VolumeChanged).collect();
    *state = next;
    Ok(events)
}

/// The volumes that a change is about.
pub(crate) fn names(state: &State, change: &VolumeChange) -> BTreeSet<String> {
    let mut names: BTreeSet<String> = match change {
        VolumeChange::Create { name, .. }
        | VolumeChange::Relocate { name, .. }
        | VolumeChange::Configure { name, .. }
        | VolumeChange::PlaceCopies { name, .. }
        | VolumeChange::CheckEmpty { name, .. }
        | VolumeChange::FinishMove { name, .. }
        | VolumeChange::InterruptMove { name, .. }
        | VolumeChange::AbortMove { name, .. }
        | VolumeChange::ClearMoveFailure { name }
        | VolumeChange::Unfence { name }
        | VolumeChange::Identify { name, .. }
        | VolumeChange::Own { name, .. }
        | VolumeChange::Follow { name }
        | VolumeChange::ResumeRetention { name }
        | VolumeChange::Purge { name }
        | VolumeChange::Remove { name } => [name.clone()].into(),
        VolumeChange::Replace(all) => all.iter().map(|one| one.volume.name.clone()).collect(),
        VolumeChange::StartMove { volumes, .. } | VolumeChange::Fence { volumes, .. } => {
            volumes.iter().cloned().collect()
        }
        VolumeChange::FailOver { volumes, .. } => volumes.iter().map(|(name, _)| name.clone()).collect(),
        VolumeChange::Report { reports, .. } => reports.iter().map(|report| report.name.clone()).collect(),
    };
    let moves = names.iter().filter_map(|name| state.cluster_volume(name)?.moving.as_ref());
    names.extend(moves.flat_map(|moving| moving.volumes.clone()).collect::<Vec<_>>());
    names
}

fn write(state: &mut State, change: &VolumeChange, at: Timestamp) -> Result<(), Refusal> {
    match change {
        VolumeChange::Create { name, node, labels, options, pending } => {
            create(state, name, *node, pending, at)?;
            update(state, name, |volume| {
                volume.labels.extend(labels.clone());
                configure(volume, options);
            })
        }
        VolumeChange::Relocate { name, node } => relocate(state, name, *node, at),
        VolumeChange::Configure { name, options } => update(state, name, |volume| {
            if options.backup.as_ref().is_some_and(|new| new.keeps_less_than(volume.options.backup.as_ref()))
            {
                volume.keep_all_until = Some(at.plus(GRACE_PERIOD));
            }
            configure(volume, options);
        }),
        VolumeChange::ResumeRetention { name } => {
            update(state, name, |volume| _ = volume.keep_all_until.take_if(|until| *until <= at))
        }
        VolumeChange::Identify { name, node } => disks::identify(state, name, *node, at),
        VolumeChange::Follow { name } => disks::follow(state, name),
        VolumeChange::Own { name, ownership } => {
            update(state, name, |volume| volume.ownership.clone_from(ownership))
        }
        VolumeChange::Replace(all) => all.iter().try_for_each(|one| replace::replace(state, one, at)),
        VolumeChange::PlaceCopies { name, group, nodes } => {
            place_copies(state, name, group, nodes);
            Ok(())
        }
        VolumeChange::CheckEmpty { name, node, every } => {
            if state.cluster_volume(name).is_none() {
                create(state, name, *node, &Pending::Adopt, at)?;
            }
            update(state, name, |volume| {
                volume.empty_check = *every;
                volume.is_empty &= !every.is_zero();
            })
        }
        VolumeChange::StartMove { volumes, from, to, limits, is_drain } => {
            moves::start(state, volumes, *from, *to, *limits, *is_drain, at)
        }
        VolumeChange::FinishMove { name, attempt } => moves::finish(state, name, *attempt, at),
        VolumeChange::InterruptMove { name, attempt } => moves::interrupt(state, name, *attempt, at),
        VolumeChange::AbortMove { name, attempt, reason } => moves::abort(state, name, *attempt, reason, at),
        VolumeChange::ClearMoveFailure { name } => update(state, name, |volume| volume.move_failure = None),
        VolumeChange::Fence { volumes, from, to } => {
            volumes.iter().try_for_each(|name| fence(state, name, *from, *to, at))
        }
        VolumeChange::Unfence { name } => update(state, name, |volume| volume.fence = None),
        VolumeChange::FailOver { volumes, to } => {
            volumes.iter().try_for_each(|(name, fence)| fail_over(state, name, *fence, *to, at))
        }
        VolumeChange::Remove { name } => removal::remove(state, name, at),
        VolumeChange::Purge { name } => removal::purge(state, name, at),
        VolumeChange::Report { node, reports } => {
            report::apply(state, *node, reports, at);
            Ok(())
        }
    }
}

fn refuse<T>(reason: String) -> Result<T, Refusal> {
    Err(Refusal::Volume { reason })
}

fn find(state: &State, name: &str) -> Result<ClusterVolume, Refusal> {
    let known = state.known_volume(name).map(|volume| ClusterVolume::clone(volume));
    known.ok_or_else(|| Refusal::NotFound { object: format!("cluster volume {name}") })
}

fn update(state: &mut State, name: &str, change: impl FnOnce(&mut ClusterVolume)) -> Result<(), Refusal> {
    let mut volume = find(state, name)?;
    change(&mut volume);
    state.put_cluster_volume(volume);
    Ok(())
}

fn node_name(state: &State, id: &NodeId) -> Result<String, Refusal> {
    state
        .node(id)
        .map(|node| node.name.clone())
        .ok_or_else(|| Refusal::NotFound { object: format!("node {id}") })
}

fn create(
    state: &mut State,
    name: &str,
    node: NodeId,
    pending: &Pending,
    at: Timestamp,
) -> Result<(), Refusal> {
    if state.cluster_volume(name).is_some() {
        return Err(Refusal::Exists { object: format!("cluster volume {name}") });
    }
    if state.cluster_volumes.size() >= MAX_VOLUMES && state.cluster_volumes().count() >= MAX_VOLUMES {
        return refuse(format!("the cluster has {MAX_VOLUMES} cluster volumes, the maximum; remove some"));
    }
    if let Some(obstacle) = cluster::name_obstacle(state, name, &node) {
        return refuse(obstacle);
    }
    if let Some(plain) = state.known_volume(name) {
        if plain.holder != Some(node) || matches!(pending, Pending::Create(_)) {
            return refuse(format!("node {} has a volume {name}", plain.holder_name));
        }
        return update(state, name, |volume| {
            volume.is_plain = false;
            volume.revision += 1;
        });
    }
    let volume = ClusterVolume {
        pending: Some(pending.clone()),
        trash_before_epoch: matches!(pending, Pending::Create(Some(_))).into(),
        ..new_volume(state, name, node, at)?
    };
    state.put_cluster_volume(volume);
    Ok(())
}

/// A volume with a new ID.
fn new_volume(state: &mut State, name: &str, node: NodeId, at: Timestamp) -> Result<ClusterVolume, Refusal> {
    // Nodes may still have data of an earlier volume of that name.
    let earlier =
        state.cluster_volumes.get(name).map(|volume| ClusterVolume::clone(volume)).unwrap_or_default();
    let others = earlier.copies.into_keys().filter(|other| *other != node);
    let mut id = at.0.max(earlier.id + 1);
    if state.records_disks() {
        id = id.max(state.protection.last_volume_id + 1);
        state.protection_mut().last_volume_id = id;
    }
    Ok(ClusterVolume {
        name: name.to_owned(),
        id,
        epoch: 1,
        holder: Some(node),
        holder_name: node_name(state, &node)?,
        revision: 1,
        copies: others.map(|other| (other, VolumeCopy::default())).collect(),
        ..ClusterVolume::default()
    })
}

fn configure(volume: &mut ClusterVolume, options: &Options) {
    let options = Options { size: options.size.max(volume.options.size), ..options.clone() };
    if options == volume.options {
        return;
    }
    if options.backup.as_ref().map(|backup| &backup.to)
        != volume.options.backup.as_ref().map(|backup| &backup.to)
    {
        volume.last_backup = None;
        volume.backup_error.clear();
    }
    let lease = options.failover.as_ref().map(|failover| failover.lease).unwrap_or_default();
    volume.longest_lease = volume.longest_lease.max(lease);
    volume.options = options;
    volume.revision += 1;
}

/// Also drops what is known of nodes that were removed.
fn place_copies(state: &mut State, name: &str, group: &[String], nodes: &[NodeId]) {
    let Some(mut volume) = state.cluster_volumes.get(name).map(|volume| ClusterVolume::clone(volume)) else {
        return;
    };
    volume.group = group.to_vec();
    for node in nodes.iter().filter(|node| volume.holder.is_some_and(|holder| holder != **node)) {
        volume.copies.entry(*node).or_default();
    }
    volume.copies.retain(|node, _| state.node(node).is_some());
    for (node, copy) in &mut volume.copies {
        copy.is_wanted = volume.holder.is_some() && nodes.contains(node);
        if !copy.is_wanted {
            *copy = VolumeCopy { handed_over: copy.handed_over, ..VolumeCopy::default() };
        }
    }
    state.put_cluster_volume(volume);
}

/// Gives a volume to a node in its next epoch. `left` is what the old holder has from now on.
fn change_holder(
    state: &mut State,
    mut volume: ClusterVolume,
    to: NodeId,
    left: VolumeCopy,
    at: Timestamp,
) -> Result<(), Refusal> {
    let may_be_stale = state.protection.recovery.is_some() && failover::is_lost(state, &volume);
    // Restored controllers, and data from the trash, do not know the latest epoch. The time outranks them all.
    let starts_anew = may_be_stale || matches!(volume.pending, Some(Pending::Replace { .. }));
    volume.epoch = (volume.epoch + 1).max(if starts_anew { at.0 } else { 0 });
    set_holder(state, volume, to, left)
}

/// The one place where a volume changes its node.
fn set_holder(
    state: &mut State,
    mut volume: ClusterVolume,
    to: NodeId,
    left: VolumeCopy,
) -> Result<(), Refusal> {
    let records = records_of(state, &volume);
    if to != NodeId::NOWHERE {
        volume.holder_name = node_name(state, &to)?;
        if let Some(outdated) = volume.also_on.take() {
            volume.copies.entry(outdated).or_default();
        }
        protection::needs_no_restore(state, &volume.name);
    }
    if let Some(old) = volume.holder.replace(to).filter(|old| state.node(old).is_some()) {
        volume.copies.insert(old, left);
    }
    volume.copies.remove(&to);
    volume.other_data.remove(&to);
    volume.error.clear();
    volume.moving = None;
    volume.move_failure = None;
    volume.fence = None;
    let nodes: BTreeMap<NodeId, String> = [(to, volume.holder_name.clone())].into();
    for record in records {
        let epoch = record.epoch + 1;
        state.put_volume(Arc::new(Volume { nodes: nodes.clone(), epoch, ..Volume::clone(&record) }));
    }
    state.put_cluster_volume(volume);
    Ok(())
}

/// The records of the stacks that mount it.
fn records_of(state: &State, volume: &ClusterVolume) -> Vec<Arc<Volume>> {
    state
        .volumes()
        .filter(|record| record.name == volume.name && volume.is_meant_by(record))
        .cloned()
        .collect()
}

fn relocate(state: &mut State, name: &str, node: NodeId, at: Timestamp) -> Result<(), Refusal> {
    let mut volume = find(state, name)?;
    let is_lost =
        !volume.error.is_empty() || volume.holder.is_none_or(|holder| state.node(&holder).is_none());
    if !is_lost || volume.moving.is_some() {
        return refuse(format!(
            "volume {name} is already a volume of the cluster, on node {}",
            volume.holder_name
        ));
    }
    volume.pending = Some(Pending::Adopt);
    // Its copies are of another history.
    volume.copies.values_mut().for_each(|copy| copy.snapshot.clear());
    if state.node(&volume.holder.unwrap_or(NodeId::NOWHERE)).is_none() {
        volume.trash_before_epoch = volume.epoch + 1;
    }
    change_holder(state, volume, node, VolumeCopy::default(), at)
}

fn fence(
    state: &mut State,
    name: &str,
    from: NodeId,
    to: Option<NodeId>,
    at: Timestamp,
) -> Result<(), Refusal> {
    let volume = find(state, name)?;
    if volume.holder != Some(from) || !failover::is_lost(state, &volume) {
        return refuse(format!(
            "node {} has volume {name} and is up; move the volume instead",
            volume.holder_name
        ));
    }
    if let Some(moving) = &volume.moving {
        moves::abort(state, name, moving.attempt, "its node was lost", at)?;
    }
    update(state, name, |volume| {
        volume.serial += 1;
        volume.fence = Some(Fence { number: volume.serial, to });
    })
}

fn fail_over(state: &mut State, name: &str, fence: u64, to: NodeId, at: Timestamp) -> Result<(), Refusal> {
    let mut volume = find(state, name)?;
    let is_fenced = volume.fence.as_ref().is_some_and(|known| known.number == fence);
    if is_fenced && volume.is_empty {
        // The next task makes a new one. What was written to this one since the last look is set aside.
        erase(state, volume, 0);
        return Ok(());
    }
    let copy = volume.copies.get(&to).filter(|copy| is_fenced && !copy.snapshot.is_empty()).cloned();
    let Some(copy) = copy else { return refuse(format!("the failover of volume {name} was called off")) };
    // What a newer copy has beyond this one is no part of the volume's history any more. A newer snapshot can have a
    // lower name, if the volume has left a group with a higher epoch.
    let is_newer = |other: &VolumeCopy| {
        other.snapshot > copy.snapshot || other.snapshot != copy.snapshot && other.as_of > copy.as_of
    };
    for newer in volume.copies.values_mut().filter(|other| is_newer(other)) {
        newer.snapshot.clear();
    }
    let holder = volume.holder.and_then(|holder| state.node(&holder));
    let lost_at = holder.and_then(|node| node.lost_at()).unwrap_or(at);
    let is_automatic = volume.fence.as_ref().is_some_and(|fence| fence.to.is_none());
    volume.last_failover = Some(LastFailover {
        at,
        from: volume.holder_name.clone(),
        loss: lost_at.since(copy.as_of),
        is_automatic,
    });
    volume.pending = Some(Pending::Promote { snapshot: copy.snapshot, handed_over: copy.handed_over });
    change_holder(state, volume, to, VolumeCopy::default(), at)
}

impl State {
    pub(crate) fn put_cluster_volume(&mut self, volume: ClusterVolume) {
        let old = self.cluster_volumes.get(&volume.name).cloned().unwrap_or_default();
        if *old == volume {
            return;
        }
        self.index.cluster_volumes = self.version;
        let for_tasks = |it: &ClusterVolume| {
            (it.holder, it.moving.is_some(), it.stops_tasks(), it.move_failure.is_some(), it.is_plain)
        };
        let only_gets_an_id = volume.is_plain && old.holder.is_none() && !volume.stops_tasks();
        if for_tasks(&old) != for_tasks(&volume) && !only_gets_an_id {
            self.index.placement = self.version;
            let of_tasks = cluster::tasks_with(self, &volume.name).map(|task| task.service);
            let of_specs = cluster::services_mounting(self, &volume.name).map(|service| service.id);
            for service in of_tasks.chain(of_specs).collect::<Vec<ServiceId>>() {
                self.index.touch_service(service, self.version);
            }
        }
        if volume.holder.is_none() && volume.copies.is_empty() {
            self.cluster_volumes.remove_mut(&volume.name);
        } else {
            self.cluster_volumes.insert_mut(volume.name.clone(), Arc::new(volume));
        }
    }
}
