//! The repositories that backups were written to, so that one that has vanished is not taken for a new one.
//!
//! A folder may be another place on each node, so what one node has seen binds only that node. It binds all of them if
//! the destination is known to be shared.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{backup_of, checks, places};
use crate::command::protection::{Reading, RepositoryReport};
use crate::generation::LATE_RETURNS;
use crate::ids::NodeId;
use crate::object::protection::{BackupPlace, Destination, Repository};
use crate::object::volume::{Origin, Pending};
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::cluster::failover;

/// The repository of the cluster's state. No volume's name begins with an underscore.
pub const STATE_REPOSITORY: &str = "_cluster";
/// The repository of built and pushed images.
pub const IMAGES_REPOSITORY: &str = "_images";
/// A node looks at so many other repositories before it creates one.
const MAX_NEIGHBOURS: usize = 4;

/// The destination and the name of a repository.
pub(super) fn split(location: &str) -> (&str, &str) {
    location.rsplit_once('/').unwrap_or(("", location))
}

fn cluster_destination(state: &State) -> Option<&str> {
    Some(state.protection.policy.as_ref()?.backup.destination())
}

/// Whether a destination is known to be the same place on every node. `backup enable` checks that of the cluster's.
#[must_use]
pub fn is_shared(state: &State, destination: &str) -> bool {
    destination.starts_with("s3:")
        || cluster_destination(state) == Some(destination)
        || state.protection.destinations.get(destination).is_some_and(|known| known.is_shared)
}

/// The ID of the repository that a node has to find in this location; empty if any will do. `None`: it may find none.
#[must_use]
pub fn expected<'a>(state: &'a State, location: &str, node: &NodeId) -> Option<&'a str> {
    let (destination, name) = split(location);
    let repository = state.protection.destinations.get(destination)?.repositories.get(name)?;

    let own = repository.ids.get(node).map(String::as_str);
    if own.is_some_and(|id| !id.is_empty()) || !is_shared(state, destination) {
        return own;
    }
    Some(repository.ids.values().find(|id| !id.is_empty()).map_or("", String::as_str))
}

/// Whether a repository has had backups, and no user has given those up by starting over.
#[must_use]
pub fn is_remembered(state: &State, location: &str) -> bool {
    let (destination, name) = split(location);
    state.protection.destinations.get(destination).is_some_and(|known| known.repositories.contains_key(name))
}

/// Some other repositories that a node has to find in the destination of this one, each with [`expected`] ID. Those
/// that are still written to come first, since a user may have deleted the others.
#[must_use]
pub fn neighbours<'a>(state: &'a State, location: &str, node: &NodeId) -> Vec<(String, &'a str)> {
    let (destination, own_name) = split(location);
    let Some(known) = state.protection.destinations.get(destination) else { return Vec::new() };

    let is_in_use = |name: &&String| *name == STATE_REPOSITORY || state.volume(name).is_some();
    let in_use = known.repositories.keys().filter(is_in_use);
    let others = known.repositories.keys().filter(|name| !is_in_use(name));

    let mut found = Vec::new();
    for name in in_use.chain(others).filter(|name| *name != own_name) {
        let location = format!("{destination}/{name}");
        if let Some(id) = expected(state, &location, node) {
            found.push((location, id));
        }
        if found.len() == MAX_NEIGHBOURS {
            break;
        }
    }

    // Starting over has created this one, but a node may get its assignment before that is recorded.
    if found.is_empty() && own_name != STATE_REPOSITORY && is_common_folder(state, destination) {
        found.push((format!("{destination}/{STATE_REPOSITORY}"), ""));
    }
    found
}

/// Whether a destination is the folder of the cluster's backups, and more than one node has to mount it.
#[must_use]
pub fn is_common_folder(state: &State, destination: &str) -> bool {
    cluster_destination(state) == Some(destination)
        && destination.starts_with('/')
        && state.nodes().count() > 1
}

fn destination_mut<'a>(state: &'a mut State, destination: &str) -> &'a mut Destination {
    Arc::make_mut(state.protection_mut().destinations.entry(destination.to_owned()).or_default())
}

/// A backup was made in this place, perhaps by an agent that reports no repositories.
pub(super) fn has_existed(state: &mut State, place: &BackupPlace) {
    let repositories = &mut destination_mut(state, &place.destination).repositories;
    repositories.entry(place.name.clone()).or_default().ids.entry(place.node).or_default();
}

/// Records the repositories of a cluster's destination that an older release has set up.
pub(crate) fn learn(state: &mut State) {
    let Some(destination) = cluster_destination(state).map(str::to_owned) else { return };
    if state.protection.destinations.contains_key(&destination) {
        return;
    }

    let has_images = state.protection.last_backup.as_ref().is_some_and(|last| !last.images.is_empty());
    let repositories = &mut destination_mut(state, &destination).repositories;
    repositories.insert(STATE_REPOSITORY.to_owned(), Repository::default());
    if has_images {
        repositories.insert(IMAGES_REPOSITORY.to_owned(), Repository::default());
    }
}

/// Whether a node is making a new volume from a backup in this repository.
fn restores_from(state: &State, node: NodeId, location: &str) -> bool {
    state.volumes().filter(|volume| volume.node() == Some(node)).any(|volume| {
        matches!(volume.pending(), Some(Pending::Create(Some(Origin::Backup { repository, .. }))) if repository == location)
    })
}

/// A node speaks only of the volumes that it has, of the cluster's state and images, and of damage that it has met while
/// restoring a lost volume or a new one.
fn may_report(state: &State, node: NodeId, report: &RepositoryReport) -> bool {
    let (destination, name) = split(&report.repository);
    if report.volume.is_empty() {
        let is_of_cluster = [STATE_REPOSITORY, IMAGES_REPOSITORY].contains(&name);
        return is_of_cluster
            && cluster_destination(state) == Some(destination)
            && state.node(&node).is_some();
    }

    let Some(volume) = state.volume(&report.volume) else { return false };
    let is_current =
        backup_of(state, volume).is_some_and(|it| it.repository(&volume.name) == report.repository);
    let is_earlier =
        places::of_volume(state, volume.id).iter().any(|it| it.repository() == report.repository);
    let may_restore = failover::is_lost(state, volume)
        || (state.records(LATE_RETURNS) && restores_from(state, node, &report.repository));
    let is_failed_restore = report.reading == Some(Reading::Damaged)
        && report.id.is_empty()
        && report.deleted.is_empty()
        && may_restore;
    (volume.node() == Some(node) || is_failed_restore) && (is_current || is_earlier)
}

/// Records what a node says of a repository. A report that comes twice changes nothing.
pub(crate) fn take_report(state: &mut State, node: NodeId, report: &RepositoryReport, at: Timestamp) {
    if !may_report(state, node, report) {
        return;
    }

    if let Some(reading) = report.reading {
        checks::read(state, &report.repository, reading, at);
    }

    if !report.id.is_empty() {
        opened(state, node, &report.repository, &report.id);
    }
    let (destination, _) = split(&report.repository);
    if let Some(id) = report.deleted.last() {
        id.clone_into(&mut destination_mut(state, destination).last_deleted);
    }

    if report.emptied_volume_id != 0
        && let Some(owner) = state.volume(&report.volume).map(|volume| volume.id)
    {
        let is_shared = is_shared(state, destination);
        places::retain(state, |volume, place| {
            let is_meant =
                place.volume_id == report.emptied_volume_id && place.repository() == report.repository;
            !(volume == owner && is_meant && (is_shared || place.node == node))
        });
    }
}

fn opened(state: &mut State, node: NodeId, location: &str, id: &str) {
    // The node had not heard yet what it should have found.
    if expected(state, location, &node).is_some_and(|known| !known.is_empty() && known != id) {
        return;
    }

    let (destination, name) = split(location);
    let known = state.protection.destinations.get(destination).and_then(|known| known.repositories.get(name));
    let mut repository = known.cloned().unwrap_or_default();
    if repository.ids.get(&node).is_some_and(|known| known == id) {
        return;
    }

    // A node that is down may be this very host, which has joined again.
    let is_up = |other: &NodeId| state.node(other).is_some_and(|other| other.is_ready());
    let is_seen_twice = repository.ids.iter().any(|(other, known)| known == id && is_up(other));
    repository.ids.retain(|other, known| known != id || state.node(other).is_some());
    repository.ids.insert(node, id.to_owned());

    let destination = destination_mut(state, destination);
    destination.is_shared |= is_seen_twice;
    destination.repositories.insert(name.to_owned(), repository);
}

/// Forgets the repositories of a destination. If nothing is backed up there any more, nobody looks there again either.
pub(crate) fn start_over(state: &mut State, destination: &str) {
    // The entry stays, or `learn` would take the destination for one of an older release.
    *destination_mut(state, destination) = Destination::default();
    state.protection_mut().checks.retain(|location, _| split(location).0 != destination);

    let is_in_use = cluster_destination(state) == Some(destination)
        || state
            .volumes()
            .filter_map(|volume| backup_of(state, volume))
            .any(|it| it.destination() == destination);
    if !is_in_use {
        places::retain(state, |_, place| place.destination != destination);
    }
}

/// Forgets the repositories in which no volume that is remembered has backups.
pub(super) fn forget_unused(state: &mut State) {
    let all = state.protection.volume_backups.values().flat_map(|backups| &backups.places);
    let mut used: BTreeSet<String> = all.map(BackupPlace::repository).collect();
    for volume in state.volumes() {
        used.extend(backup_of(state, volume).map(|backup| backup.repository(&volume.name)));
    }

    let of_cluster = cluster_destination(state).map(str::to_owned);
    state.protection_mut().destinations.retain(|destination, known| {
        let repositories = &mut Arc::make_mut(known).repositories;
        repositories
            .retain(|name, _| name.starts_with('_') || used.contains(&format!("{destination}/{name}")));
        !repositories.is_empty() || of_cluster.as_ref() == Some(destination)
    });
}
