//! Recovery from the loss of hosts. A restored State is the past: the disks that survive know better, and the world has
//! moved on.
//!
//! ```text
//! restored ──► learning: nodes say what they have ──► lost hosts are replaced, their volumes refilled ──► complete
//!              └──────────────────── held: nothing acts on the world by itself ────────────────────────┘
//! ```
//!
//! A rehearsal has none of the old nodes, and stays held. The host of one node can also be replaced without any recovery.
//! This module tells where a recovery stands; [`crate::lost_hosts`] takes its steps.

pub mod hosts;
pub mod other_copy;

use std::sync::Arc;

use container_spec::mount::lineage::Lineage;

use crate::command::Command;
use crate::command::recovery::RecoveryChange;
use crate::generation::RECOVERY;
use crate::object::recovery::{FullRecovery, Recovery};
use crate::object::{Node, Service};
use crate::state::State;
use crate::time::Timestamp;

/// The last recovery from the cluster's destination, also if it is complete.
#[must_use]
pub fn full(state: &State) -> Option<&FullRecovery> {
    state.protection.recovery.as_ref()?.from_destination.as_deref()
}

/// The nodes that have not told restored controllers what they have.
pub fn awaited(state: &State) -> impl Iterator<Item = &Arc<Node>> {
    state.protection.recovery.iter().flat_map(|recovery| &recovery.awaited).filter_map(|id| state.node(id))
}

/// Whether one of those has not been given up. Until then nothing is decided about data.
#[must_use]
pub fn is_learning(state: &State) -> bool {
    awaited(state).any(|node| node.is_ready() || node.is_in_outage)
}

/// Whether images or volumes have yet to come back on new hosts.
#[must_use]
pub fn is_recovering(state: &State) -> bool {
    state
        .protection
        .recovery
        .as_ref()
        .is_some_and(|recovery| !recovery.images.is_empty() || !recovery.volumes.is_empty())
}

pub(crate) fn update_recovery(state: &mut State, change: impl FnOnce(&mut Recovery)) {
    if state.protection.recovery.is_some() {
        state.protection_mut().recovery.as_mut().map(change);
    }
}

pub(crate) fn update_full(state: &mut State, change: impl FnOnce(&mut FullRecovery)) {
    update_recovery(state, |recovery| {
        if let Some(full) = &mut recovery.from_destination {
            change(full);
        }
    });
}

/// Whether this cluster is a copy of one that goes on.
#[must_use]
pub fn is_rehearsal(state: &State) -> bool {
    full(state).is_some_and(|full| full.options.mode.is_rehearsal())
}

/// Whether all that acts on the world by itself waits: backups, retention, alerts, git, tags, jobs and certificates.
#[must_use]
pub fn is_held(state: &State) -> bool {
    full(state).is_some_and(|full| !full.is_complete)
        || is_rehearsal(state)
        || is_learning(state)
        || is_recovering(state)
}

/// Whether a stack deploys no commit, because that might be the one which the restore has undone.
#[must_use]
pub fn is_stack_paused(state: &State, stack: &str) -> bool {
    full(state).is_some_and(|full| full.paused_stacks.contains(stack))
}

/// As [`is_stack_paused`], for a service that follows a tag.
#[must_use]
pub fn is_service_paused(state: &State, service: &Service) -> bool {
    service.spec.follow.is_some()
        && full(state)
            .is_some_and(|full| full.paused_services.get(&service.id) == Some(&service.spec_version))
}

/// Whether tasks of a service run a release from after the backup. Only new tasks make it what its spec says.
#[must_use]
pub fn runs_newer_release(state: &State, service: &Service) -> bool {
    let recovery = state.protection.recovery.as_ref();
    recovery.is_some_and(|recovery| recovery.newer_services.get(&service.id) == Some(&service.spec_version))
}

/// The lineage that the cluster's backups are tagged with.
#[must_use]
pub fn lineage(state: &State) -> Lineage {
    let created_at = state.cluster().map_or(0, |cluster| cluster.created_at.0);
    let lineage = state.protection.lineage.clone().unwrap_or_else(|| Lineage::original(created_at));

    let has_old_agent = state.nodes().any(|node| (1..RECOVERY).contains(&node.description.agent_generation));
    if has_old_agent { lineage.with_untagged() } else { lineage }
}

/// The ID of [`lineage`], without a look at every node.
#[must_use]
pub fn lineage_id(state: &State) -> u64 {
    match &state.protection.lineage {
        Some(lineage) => lineage.id,
        None => state.cluster().map_or(0, |cluster| cluster.created_at.0),
    }
}

/// The IDs of the lineages that the cluster was restored from.
pub fn ancestors(state: &State) -> impl Iterator<Item = u64> {
    state.protection.lineage.iter().flat_map(|lineage| &lineage.ancestors).map(|ancestor| ancestor.id)
}

/// The log entry for a step.
#[must_use]
pub fn command(change: RecoveryChange, at: Timestamp) -> Command {
    Command::ChangeRecovery { change: Box::new(change), at }
}
