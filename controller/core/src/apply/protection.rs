//! Restored controllers, what nodes say of their disks, and the backups of the whole cluster.

use std::sync::Arc;

use container_spec::mount::backup::GRACE_PERIOD;
use data_gate::{Command, Permit};

use super::carry_out;
use crate::command::Change;
use crate::command::protection::{Inventory, ProtectionChange, RunningTask};
use crate::event::Event;
use crate::generation::{COUNTED_PAUSES, LASTING_RECORDS};
use crate::ids::{NodeId, TaskId};
use crate::membership::node;
use crate::object::protection::{BackupPolicy, ClusterBackup, Recovery, Trash};
use crate::object::volume::{BackupStatus, Transition};
use crate::object::{Attempts, Desired, Task, TaskState, Volume};
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::cluster;
use crate::volume::cluster::apply::{LiveData, disks, forget, retire};
use crate::volume::protection::{self, future, places, repositories, update_recovery};

/// What is no news changes nothing, and has no event.
pub(crate) fn change(state: &mut State, change: &ProtectionChange, at: Timestamp) -> Vec<Event> {
    let mut next = state.clone();
    next.begin();
    match change {
        ProtectionChange::Restored => restored(&mut next, at),
        ProtectionChange::RestoredOnNewHosts { is_latest } => {
            restored(&mut next, at);
            remove_hosts(&mut next, *is_latest);
        }
        ProtectionChange::Inventory { node, inventory } => {
            take_inventory(&mut next, *node, inventory.as_ref(), at);
        }
        ProtectionChange::Trash { node, trash } => {
            let all = &mut next.protection_mut().trash;
            all.insert(*node, Arc::new(trash.clone()));
            all.retain(|node, trash| state.node(node).is_some() && **trash != Trash::default());
        }
        ProtectionChange::Acts { node, acts } => {
            let all = &mut next.protection_mut().acts;
            all.entry(*node).or_default().record(acts, at);
            all.retain(|node, _| state.node(node).is_some());
        }
        ProtectionChange::FoundAt { to, secret } => {
            if let Some(old) = &state.protection.policy {
                places::move_destination(&mut next, old.backup.destination(), to.trim_end_matches('/'));
            }
            if let Some(policy) = &mut next.protection_mut().policy {
                policy.backup.to.clone_from(to);
                policy.secret = secret.clone();
            }
        }
        ProtectionChange::SetPolicy(policy) => set_policy(&mut next, policy.clone(), at),
        ProtectionChange::BackedUp(backup) => backed_up(&mut next, backup, at),
        ProtectionChange::ImagesRestored => update_recovery(&mut next, |recovery| recovery.images.clear()),
        ProtectionChange::RecoveryFailed(error) => {
            update_recovery(&mut next, |recovery| recovery.error.clone_from(error));
        }
        ProtectionChange::StartOver { destination } => repositories::start_over(&mut next, destination),
        // An older controller would stop at one of the remaining changes.
        _ if !state.records(LASTING_RECORDS) => {}
        ProtectionChange::LearnBackups => {
            repositories::learn(&mut next);
            places::learn(&mut next);
        }
        ProtectionChange::Repository { node, report } => repositories::take_report(&mut next, *node, report),
        ProtectionChange::CorrectFutureTimes => future::correct(&mut next, at),
    }
    if next.protection == state.protection && next.volumes.ptr_eq(&state.volumes) {
        return Vec::new();
    }
    next.index.cluster_volumes = next.version;
    next.index.placement = next.version;
    *state = next;
    vec![Event::ProtectionChanged]
}

fn backed_up(state: &mut State, backup: &ClusterBackup, at: Timestamp) {
    let leader_ends_pauses = state.records(COUNTED_PAUSES);
    let protection = state.protection_mut();
    let Some(policy) = protection.policy.as_mut().filter(|policy| policy.backup.to == backup.to) else {
        return;
    };

    if !leader_ends_pauses {
        policy.keep_all_until.take_if(|until| *until <= at);
    }
    protection.last_backup = Some(backup.clone());

    if backup.error.is_empty() {
        places::pin_latest(state, &backup.images);
    }
}

/// Whatever was under way at the time of the backup has ended long since, one way or the other.
fn restored(state: &mut State, at: Timestamp) {
    let keep_all_until = Some(at.plus(GRACE_PERIOD));
    for known in state.volumes.values().cloned().collect::<Vec<_>>() {
        let mut volume = Volume::clone(&known);
        if volume.change_state(Transition::RestoreControllers).is_err() {
            // The volume was removed. Its nodes say again what they have.
            forget(state, &known.name);
            continue;
        }

        volume.other_disks.duplicate = None;
        volume.backups.keep_all_until = keep_all_until;
        volume.copies.values_mut().for_each(|copy| copy.snapshot.clear());
        // A node must not take a new move for one that it has seen since the backup.
        volume.serial = volume.serial.max(at.0);
        state.put_volume(volume);
    }
    let awaited = state.nodes().map(|node| node.id).collect();
    let protection = state.protection_mut();
    protection.trash.clear();
    protection.recovery = Some(Recovery { awaited, ..Recovery::default() });
    protection.policy.iter_mut().for_each(|policy| policy.keep_all_until = keep_all_until);
}

fn remove_hosts(state: &mut State, is_latest: bool) {
    let mut recovery = Recovery::default();
    for node in state.nodes().cloned().collect::<Vec<_>>() {
        if node::remove(state, node.id, true).is_ok() {
            recovery.former_nodes.insert(node.name.clone(), node.labels.clone());
        }
    }
    for volume in state.volumes().cloned().collect::<Vec<_>>() {
        if protection::backup_of(state, &volume).is_some() {
            // An empty ID means the latest backup in the repository.
            let backup_id = match &volume.backups.last {
                Some(last) if !is_latest => last.id.clone(),
                _ => String::new(),
            };
            recovery.volumes.insert(volume.name.clone(), backup_id);
        } else if volume.ownership.opts_out {
            #[expect(clippy::disallowed_methods, reason = "`controller restore` on new hosts")]
            let permit = Permit::for_command(Command::Recover);
            // Only a volume that was removed before is refused.
            let _ = retire(state, Volume::clone(&volume), LiveData::SetAside, permit.into());
        }
    }
    recovery.images = state.protection.last_backup.iter().flat_map(|last| last.images.clone()).collect();
    state.protection_mut().recovery = Some(recovery);
}

fn take_inventory(state: &mut State, node: NodeId, inventory: Option<&Inventory>, at: Timestamp) {
    let mut is_first = false;
    update_recovery(state, |recovery| is_first = recovery.awaited.remove(&node));
    let Some(inventory) = inventory.filter(|_| state.node(&node).is_some()) else { return };
    disks::learn(state, node, &inventory.volumes, is_first, at);
    for running in inventory.tasks.iter().filter(|_| is_first) {
        if let Some(next) = with_task(state.clone(), node, running, at) {
            *state = next;
        }
    }
}

/// Gives its slot to a task that was started after the backup, if it runs what is wanted on the right data.
fn with_task(mut state: State, node: NodeId, running: &RunningTask, at: Timestamp) -> Option<State> {
    let &RunningTask { id, service, slot, .. } = running;
    let owner =
        state.service(&service).filter(|owner| owner.spec_version_of(slot) == running.spec_version)?;
    let spec = Arc::clone(owner.template_of(slot));
    let volumes: Vec<_> = cluster::of_slot(&state, &spec, slot).collect();
    let has_its_data =
        volumes.iter().all(|volume| volume.node() == Some(node) && running.volumes.contains(&volume.name));
    if volumes.is_empty() || !has_its_data || state.task(&id).is_some() || !spec.container.generic.is_empty()
    {
        return None;
    }
    let stale: Vec<TaskId> = state.tasks_in_slot(&service, slot).map(|task| task.id).collect();
    stale.iter().for_each(|task| state.remove_task(task));
    let networks = state.networks_of(&spec);
    let are_addresses_free = running.addresses.iter().all(|held| {
        networks.contains(&held.network)
            && state.network(&held.network).is_some_and(|network| state.is_free(network, held.address))
    });
    let create = Change::Create {
        task: id,
        service,
        slot,
        desired: Desired::Running,
        failures: 0,
        attempts: Attempts::default(),
    };
    carry_out(&mut state, &create, at)?;
    carry_out(&mut state, &Change::Place { task: id, node }, at)?;
    let placed = state
        .task(&id)
        .filter(|placed| are_addresses_free && placed.addresses.len() == running.addresses.len())?;
    let task =
        Task { state: TaskState::Starting, addresses: running.addresses.clone(), ..Task::clone(placed) };
    state.remove_task(&id);
    state.put_task(task);
    Some(state)
}

fn set_policy(state: &mut State, mut policy: Option<BackupPolicy>, at: Timestamp) {
    let old = state.protection.policy.clone();
    if let Some(new) = &mut policy {
        let is_shorter = new.backup.keeps_less_than(old.as_ref().map(|old| &old.backup));
        new.keep_all_until =
            is_shorter.then(|| at.plus(GRACE_PERIOD)).or(old.as_ref().and_then(|old| old.keep_all_until));
    }
    if old.as_ref().map(|old| &old.backup.to) != policy.as_ref().map(|new| &new.backup.to) {
        state.protection_mut().last_backup = None;
        state.protection_mut().last_complete = None;
        let covered = state.volumes().filter(|volume| volume.options.backup.is_none());
        for mut volume in covered.map(|volume| Volume::clone(volume)).collect::<Vec<_>>() {
            volume.backups = BackupStatus { last: None, error: String::new(), ..volume.backups };
            state.put_volume(volume);
        }
    }
    state.protection_mut().policy = policy;
}
