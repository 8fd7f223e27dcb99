//! Changes of cluster volumes. Each is checked against the State as it is, so one that comes late or twice does no harm.

mod moves;
mod report;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use container_spec::mount::cluster::Options;

use crate::{
    cluster_volume,
    command::VolumeChange,
    event::Event,
    ids::NodeId,
    object::{
        Volume,
        cluster_volume::{ClusterVolume, Fence, Pending, VolumeCopy},
    },
    refusal::Refusal,
    state::State,
    time::Timestamp,
};

/// The most cluster volumes.
const MAX_VOLUMES: usize = 10_000;

/// As a command. A report without news changes nothing.
pub(super) fn command(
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
        | VolumeChange::Remove { name } => [name.clone()].into(),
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
                volume.labels = labels.clone();
                configure(volume, options);
            })
        }
        VolumeChange::Relocate { name, node } => relocate(state, name, *node),
        VolumeChange::Configure { name, options } => update(state, name, |volume| configure(volume, options)),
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
            volumes.iter().try_for_each(|(name, fence)| fail_over(state, name, *fence, *to))
        }
        VolumeChange::Remove { name } => remove(state, name, at),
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
    let known = state.cluster_volume(name).map(|volume| ClusterVolume::clone(volume));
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
    if state.cluster_volumes.size() >= MAX_VOLUMES {
        return refuse(format!("the cluster has {MAX_VOLUMES} cluster volumes, the maximum; remove some"));
    }
    if let Some(obstacle) = cluster_volume::name_obstacle(state, name, &node) {
        return refuse(obstacle);
    }
    // Nodes may still have data of an earlier volume of that name.
    let earlier =
        state.cluster_volumes.get(name).map(|volume| ClusterVolume::clone(volume)).unwrap_or_default();
    let others = earlier.copies.into_keys().filter(|other| *other != node);
    state.put_cluster_volume(ClusterVolume {
        name: name.to_owned(),
        id: at.0.max(earlier.id + 1),
        epoch: 1,
        holder: Some(node),
        holder_name: node_name(state, &node)?,
        revision: 1,
        pending: Some(pending.clone()),
        copies: others.map(|other| (other, VolumeCopy::default())).collect(),
        ..ClusterVolume::default()
    });
    Ok(())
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

/// The one place where a volume changes its node. `left` is what the old holder has from now on.
fn change_holder(
    state: &mut State,
    mut volume: ClusterVolume,
    to: NodeId,
    left: VolumeCopy,
) -> Result<(), Refusal> {
    volume.holder_name = node_name(state, &to)?;
    if let Some(old) = volume.holder.replace(to).filter(|old| state.node(old).is_some()) {
        volume.copies.insert(old, left);
    }
    volume.copies.remove(&to);
    volume.epoch += 1;
    volume.error.clear();
    volume.moving = None;
    volume.move_failure = None;
    volume.fence = None;
    let nodes: BTreeMap<NodeId, String> = [(to, volume.holder_name.clone())].into();
    for record in records_named(state, &volume.name) {
        let epoch = record.epoch + 1;
        state.put_volume(Arc::new(Volume { nodes: nodes.clone(), epoch, ..Volume::clone(&record) }));
    }
    state.put_cluster_volume(volume);
    Ok(())
}

fn records_named(state: &State, name: &str) -> Vec<Arc<Volume>> {
    state.volumes().filter(|record| record.name == name).cloned().collect()
}

fn relocate(state: &mut State, name: &str, node: NodeId) -> Result<(), Refusal> {
    let mut volume = find(state, name)?;
    let is_lost =
        !volume.error.is_empty() || volume.holder.is_none_or(|holder| state.node(&holder).is_none());
    if !is_lost || volume.moving.is_some() {
        return refuse(format!("volume {name} is already a cluster volume, on node {}", volume.holder_name));
    }
    volume.pending = Some(Pending::Adopt);
    // Its copies are of another history.
    volume.copies.values_mut().for_each(|copy| copy.snapshot.clear());
    change_holder(state, volume, node, VolumeCopy::default())
}

fn fence(
    state: &mut State,
    name: &str,
    from: NodeId,
    to: Option<NodeId>,
    at: Timestamp,
) -> Result<(), Refusal> {
    let volume = find(state, name)?;
    if volume.holder != Some(from) || !cluster_volume::failover::is_lost(state, &volume) {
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

fn fail_over(state: &mut State, name: &str, fence: u64, to: NodeId) -> Result<(), Refusal> {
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
    volume.pending = Some(Pending::Promote { snapshot: copy.snapshot, handed_over: copy.handed_over });
    change_holder(state, volume, to, VolumeCopy::default())
}

fn remove(state: &mut State, name: &str, at: Timestamp) -> Result<(), Refusal> {
    let volume = find(state, name)?;
    let tasks = cluster_volume::tasks_with(state, name).filter(|task| task.holds_resources());
    let is_lost = volume.holder.is_none_or(|holder| state.node(&holder).is_none());
    let services =
        cluster_volume::services_with(state, name).into_iter().filter(|_| !is_lost && !volume.is_new());
    let users: BTreeSet<String> = tasks.map(|task| task.spec.service_name.clone()).chain(services).collect();
    if !users.is_empty() {
        let by = users.into_iter().map(|service| format!("service {service}")).collect();
        return Err(Refusal::InUse { object: format!("volume {name}"), by });
    }
    if let Some(moving) = &volume.moving {
        moves::abort(state, name, moving.attempt, "a volume was removed", at)?;
    }
    let epoch = volume.epoch;
    erase(state, volume, epoch);
    Ok(())
}

/// Leaves only what nodes need to get rid of their data. The holder deletes that of the epoch `handed_over`.
fn erase(state: &mut State, volume: ClusterVolume, handed_over: u64) {
    let ClusterVolume { name, id, epoch, holder, mut copies, .. } = volume;
    for record in records_named(state, &name) {
        super::volume::drop_record(state, &record);
    }
    copies
        .values_mut()
        .for_each(|copy| *copy = VolumeCopy { handed_over: copy.handed_over, ..VolumeCopy::default() });
    let holder = holder.filter(|holder| state.node(holder).is_some());
    copies.extend(holder.map(|holder| (holder, VolumeCopy { handed_over, ..VolumeCopy::default() })));
    state.put_cluster_volume(ClusterVolume { name, id, epoch, copies, ..ClusterVolume::default() });
}
