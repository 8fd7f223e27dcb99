//! Applies the steps of a recovery. One that is refused, or is no news, changes nothing.

use std::sync::Arc;
use std::time::Duration;

use container_spec::mount::backup::GRACE_PERIOD;
use container_spec::mount::lineage::Lineage;

use super::{nodes, volumes};
use crate::command::recovery::RecoveryChange;
use crate::event::Event;
use crate::object::protection::RepositoryCheck;
use crate::object::recovery::{FullRecovery, Mode, Recovery, RecoveryOptions};
use crate::object::volume::{LastBackup, Transition};
use crate::object::{Node, Volume};
use crate::recovery::{self, update_full, update_recovery};
use crate::refusal::Refusal;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::cluster::apply::forget;

pub(crate) fn apply(
    state: &mut State,
    change: &RecoveryChange,
    at: Timestamp,
) -> Result<Vec<Event>, Refusal> {
    let mut next = state.clone();
    next.begin();

    let mut events = write(&mut next, change, at)?;
    if events.is_empty() && next.protection == state.protection {
        return Ok(events);
    }

    next.index.cluster_volumes = next.version;
    next.index.placement = next.version;
    *state = next;
    events.push(Event::ProtectionChanged);
    Ok(events)
}

fn write(state: &mut State, change: &RecoveryChange, at: Timestamp) -> Result<Vec<Event>, Refusal> {
    match change {
        RecoveryChange::Begin(options) => begin(state, *options, at),
        RecoveryChange::ReplaceNode { name } => return nodes::replace(state, name, at),
        RecoveryChange::GiveUpNodes => return Ok(nodes::give_up_awaited(state, at)),
        RecoveryChange::ExpectNode { id } => nodes::expect(state, *id, at),
        RecoveryChange::ReadmitNode { id, name } => return nodes::readmit(state, *id, name, at),
        RecoveryChange::SetRivals(rivals) => update_full(state, |full| full.rivals.clone_from(rivals)),

        RecoveryChange::RestoreVolume { replacement, backup_at } => {
            return volumes::restore(state, replacement, *backup_at, at);
        }
        RecoveryChange::FoundBackup { name, id, node, as_of } => {
            let found = LastBackup { id: id.clone(), node: *node, at: *as_of, age: Some(Duration::ZERO) };
            return Ok(volumes::note_backup(state, name, found));
        }
        RecoveryChange::FailOverVolume { name } => return volumes::fail_over(state, name, at),
        RecoveryChange::EmptyVolume { name } => return volumes::start_empty(state, name, at),

        RecoveryChange::Complete if super::is_done(state) => {
            update_full(state, |full| full.is_complete = true);
        }
        RecoveryChange::Complete => {}
        RecoveryChange::TakeOver => take_over(state)?,
        RecoveryChange::ResumeStack { stack } => update_full(state, |full| {
            full.paused_stacks.remove(stack);
        }),
    }
    Ok(Vec::new())
}

/// The action and the object of a user's step, for the audit log.
pub(crate) fn describe(change: &RecoveryChange) -> (&'static str, String) {
    match change {
        RecoveryChange::ReplaceNode { name } => ("replace", format!("node {name:.64}")),
        RecoveryChange::ResumeStack { stack } => ("sync", format!("stack {stack:.64}")),
        RecoveryChange::TakeOver => ("take over", "cluster".to_owned()),
        _ => ("change", "recovery".to_owned()),
    }
}

/// Whatever was under way at the time of the backup has ended long since, one way or the other.
fn distrust_records(state: &mut State, at: Timestamp) {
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

fn begin(state: &mut State, options: Option<RecoveryOptions>, at: Timestamp) {
    let before = state.protection.recovery.clone().unwrap_or_default();
    distrust_records(state, at);
    state.skip_next_addresses();

    let is_manager = |node: &&Arc<Node>| node.promoted || before.former_managers.contains(&node.id);
    let managers = state.nodes().filter(is_manager).map(|node| node.id).collect();
    update_recovery(state, |recovery| recovery.former_managers = managers);

    let Some(options) = options else {
        // The loss of a quorum ends neither a rehearsal nor a recovery that was under way.
        update_recovery(state, |recovery| {
            *recovery = Recovery {
                awaited: std::mem::take(&mut recovery.awaited),
                former_managers: std::mem::take(&mut recovery.former_managers),
                ..before
            };
        });
        return;
    };

    let mut full = FullRecovery { options, began_at: at, ..FullRecovery::default() };
    full.known_nodes.extend(state.nodes().map(|node| node.id));
    if options.is_earlier {
        full.paused_stacks.extend(state.follows().map(|(stack, _)| stack.clone()));
        let following = state.services().filter(|service| service.spec.follow.is_some());
        full.paused_services.extend(following.map(|service| (service.id, service.spec_version)));
    }

    let images = state.protection.last_backup.iter().flat_map(|last| last.images.clone()).collect();
    update_recovery(state, |recovery| {
        recovery.images = images;
        recovery.from_destination = Some(Box::new(full));
    });

    // A clock that is behind must not make the backup that is restored another cluster's.
    let created_at = state.cluster().map_or(0, |cluster| cluster.created_at.0);
    let protection = state.protection_mut();
    let parent = protection.lineage.take().unwrap_or_else(|| Lineage::original(created_at));
    protection.lineage = Some(parent.fork(at.max(options.backup_at).0));

    // Damage stays. All else is measured anew.
    protection.checks.retain(|_, check| check.is_damaged);
    for check in protection.checks.values_mut() {
        *check = Arc::new(RepositoryCheck {
            is_damaged: true,
            read_at: check.read_at,
            ..RepositoryCheck::default()
        });
    }
}

fn take_over(state: &mut State) -> Result<(), Refusal> {
    if !recovery::is_rehearsal(state) {
        return Err(Refusal::Volume {
            reason: "this cluster is no rehearsal, so it has nothing to take over".to_owned(),
        });
    }

    update_full(state, |full| {
        full.options.mode = Mode::WaitForHosts;
        full.has_taken_over = true;
    });
    Ok(())
}
