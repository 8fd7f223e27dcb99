//! Leads a [recovery](crate::recovery), or the replacement of one host, to its end: gives lost hosts up, and refills their volumes.

pub(crate) mod apply;
pub mod health;
pub(crate) mod nodes;
pub(crate) mod split;
pub mod volumes;

use std::time::Duration;

use container_spec::mount::Storage;

use crate::command::recovery::RecoveryChange;
use crate::generation::RECOVERY;
use crate::object::Service;
use crate::object::recovery::Mode;
use crate::recovery::{full, hosts, is_held};
use crate::spec::container;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::group::all_sources;
use crate::volume::protection;

/// How long after the last host has joined `controller restore` waits for the others.
pub(crate) const HOST_TIMEOUT: Duration = Duration::from_secs(60);

/// The step that the leader takes next without asking a node.
#[must_use]
pub fn next(state: &State, now: Timestamp) -> Option<RecoveryChange> {
    if !state.records(RECOVERY) {
        return None;
    }
    if gives_up_nodes(state, now) {
        return Some(RecoveryChange::GiveUpNodes);
    }
    if is_done(state) {
        return Some(RecoveryChange::Complete);
    }

    for name in volumes::waiting(state).map(|(name, _)| name) {
        match volumes::source(state, name, now) {
            volumes::Source::Copy => return Some(RecoveryChange::FailOverVolume { name: name.clone() }),
            volumes::Source::Empty => return Some(RecoveryChange::EmptyVolume { name: name.clone() }),
            volumes::Source::Backup(_) | volumes::Source::NotYet => {}
        }
    }
    None
}

/// Scripts rely on `controller restore` to finish by itself once their hosts have joined, whatever those are named.
fn gives_up_nodes(state: &State, now: Timestamp) -> bool {
    let Some(full) = full(state) else { return false };
    if full.options.mode != Mode::NewHosts || full.is_complete || !full.rivals.is_empty() {
        return false;
    }

    let new_hosts = state.nodes().filter(|node| node.is_ready() && !full.known_nodes.contains(&node.id));
    let last_joined_at = new_hosts.map(|node| node.joined_at).max();
    protection::awaited(state).next().is_some()
        && last_joined_at.is_some_and(|at| now.since(at) >= HOST_TIMEOUT)
}

/// Whether a recovery that is not marked as complete has all data back.
fn is_done(state: &State) -> bool {
    let Some(full) = full(state).filter(|full| !full.is_complete) else { return false };
    let lacks_nodes = match full.options.mode {
        Mode::NewHosts => protection::awaited(state).next().is_some(),
        _ => protection::is_learning(state) || hosts::awaited_with_data(state).next().is_some(),
    };

    !lacks_nodes
        && full.rivals.is_empty()
        && state.nodes().any(|node| node.is_ready())
        && !protection::is_recovering(state)
        && volumes::waiting(state).next().is_none()
        && !state.volumes().any(|volume| volume.is_being_replaced())
}

/// Why no task of a service is placed now.
pub(crate) fn wait_reason(state: &State, service: &Service) -> Option<&'static str> {
    let full = full(state).filter(|_| is_held(state))?;
    let is_rehearsal = full.options.mode.is_rehearsal();

    // A new task might get the address of one that runs on a node which has not answered yet.
    if protection::is_learning(state) {
        return Some("waits for all nodes to tell the restored controllers what data they have");
    }

    let writes_to_share = all_sources(&service.spec)
        .any(|source| source.mount.storage() == Storage::Network && source.mount.writes_data());
    if is_rehearsal && writes_to_share {
        return Some("does not run in a rehearsal, because it writes to a share that the real cluster uses");
    }

    let is_asked_for = container::is_one_off(&service.spec.container) || service.revised_at > full.began_at;
    if !service.spec.mode.is_job() || is_asked_for {
        return None;
    }
    Some(if is_rehearsal {
        "is a job, and does not run in a rehearsal"
    } else {
        "waits for the end of the recovery"
    })
}
