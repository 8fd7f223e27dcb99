//! Restored controllers, what nodes say of their disks, and the backups of the whole cluster.

use std::sync::Arc;

use container_spec::mount::backup::GRACE_PERIOD;

use crate::command::protection::{Inventory, ProtectionChange};
use crate::event::Event;
use crate::generation::{COUNTED_PAUSES, LASTING_RECORDS, RECOVERY};
use crate::ids::NodeId;
use crate::object::Volume;
use crate::object::protection::{BackupPolicy, ClusterBackup, Trash};
use crate::object::volume::BackupStatus;
use crate::recovery::update_recovery;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::cluster::apply::disks;
use crate::volume::protection::{checks, future, places, repositories};

/// What is no news changes nothing, and has no event.
pub(crate) fn change(state: &mut State, change: &ProtectionChange, at: Timestamp) -> Vec<Event> {
    let mut next = state.clone();
    next.begin();
    match change {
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
        ProtectionChange::RecoveryFailed(error) if state.protection.recovery.is_none() => {
            if state.records(RECOVERY) {
                next.protection_mut().replacements.error.clone_from(error);
            }
        }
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
        ProtectionChange::Repository { node, report } => {
            repositories::take_report(&mut next, *node, report, at);
        }
        ProtectionChange::CorrectFutureTimes => future::correct(&mut next, at),
        ProtectionChange::Listed { .. } if !state.records(RECOVERY) => {}
        ProtectionChange::Listed { repository, problem, other_cluster } => {
            checks::listed(&mut next, repository, problem, *other_cluster, at);
        }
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
        checks::state_backed_up(state);
        places::pin_latest(state, &backup.images);
    }
}

fn take_inventory(state: &mut State, node: NodeId, inventory: Option<&Inventory>, at: Timestamp) {
    let mut is_first = false;
    update_recovery(state, |recovery| {
        is_first = recovery.awaited.remove(&node);
        recovery.former_managers.remove(&node);
    });
    let Some(inventory) = inventory.filter(|_| state.node(&node).is_some()) else { return };
    disks::learn(state, node, &inventory.volumes, is_first, at);
    if is_first {
        super::adopt::adopt(state, node, &inventory.tasks, at);
    }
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
