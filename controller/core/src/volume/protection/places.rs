//! Where each volume's backups are. They belong to the volume's ID, and stay in the repository of the name that it had.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{backup_of, repositories};
use crate::generation::LASTING_RECORDS;
use crate::object::protection::{BackupPlace, CompleteBackup, VolumeBackups};
use crate::state::State;
use crate::time::Timestamp;

/// Of one volume. The one that was used longest ago is forgotten first.
const MAX_PLACES: usize = 16;
/// The places of so many removed volumes are remembered.
const MAX_REMOVED: usize = 1000;

/// The places with backups of a volume. The last one has its latest backup.
#[must_use]
pub fn of_volume(state: &State, id: u64) -> &[BackupPlace] {
    state.protection.volume_backups.get(&id).map_or(&[], |backups| &backups.places)
}

/// The places of the removed volumes that last had this name, the oldest volume first.
pub fn of_removed<'a>(state: &'a State, name: &'a str) -> impl Iterator<Item = &'a BackupPlace> {
    let all = state.protection.volume_backups.iter();
    all.filter(move |(id, backups)| backups.name == name && !exists(state, **id, backups))
        .flat_map(|(_, backups)| &backups.places)
}

/// The places of all removed volumes that are remembered.
pub fn of_all_removed(state: &State) -> impl Iterator<Item = &BackupPlace> {
    let all = state.protection.volume_backups.iter();
    all.filter(|(id, backups)| !exists(state, **id, backups)).flat_map(|(_, backups)| &backups.places)
}

/// By repository, the volume IDs in it whose backups belong to a volume that has another name by now.
#[must_use]
pub fn renamed(state: &State) -> BTreeMap<String, BTreeSet<u64>> {
    let mut all: BTreeMap<String, BTreeSet<u64>> = BTreeMap::new();
    for (id, backups) in &state.protection.volume_backups {
        for place in &backups.places {
            if place.name != backups.name && exists(state, *id, backups) {
                all.entry(place.repository()).or_default().insert(place.volume_id);
            }
        }
    }
    all
}

/// The backups of a volume that are part of the cluster's last complete backup.
#[must_use]
pub fn pinned(state: &State, id: u64) -> Vec<String> {
    let Some(complete) = &state.protection.last_complete else { return Vec::new() };
    let ids: BTreeSet<u64> = of_volume(state, id).iter().map(|place| place.volume_id).chain([id]).collect();
    ids.iter().filter_map(|id| complete.volumes.get(id)).cloned().collect()
}

/// Whether the cluster still has the secret that opened a place.
pub(crate) fn has_keys(state: &State, place: &BackupPlace) -> bool {
    if place.secret.is_empty() {
        return state.protection.policy.is_some();
    }
    super::secret(state, &place.secret).is_some()
}

/// Whether the backups of a volume that still exists need this secret.
pub(crate) fn need_secret(state: &State, secret: &str) -> bool {
    let mut all = state.volumes().flat_map(|volume| of_volume(state, volume.id));
    all.any(|place| place.secret == secret)
}

fn exists(state: &State, id: u64, backups: &VolumeBackups) -> bool {
    state.volume(&backups.name).is_some_and(|volume| volume.id == id)
}

/// Records the place of each volume's last backup. That also covers the backups that older releases have made.
pub(crate) fn learn(state: &mut State) {
    let mut news = Vec::new();
    for volume in state.volumes() {
        let (Some(last), Some(backup)) = (&volume.backups.last, backup_of(state, volume)) else { continue };
        let place = BackupPlace {
            destination: backup.destination().to_owned(),
            name: volume.name.clone(),
            secret: backup.secret.clone(),
            volume_id: volume.id,
            node: last.node,
            inherited_at: None,
        };
        if of_volume(state, volume.id).last() != Some(&place) {
            news.push(place);
        }
    }
    if news.is_empty() {
        return;
    }

    for place in news {
        if !of_volume(state, place.volume_id).iter().any(|known| known.is_same(&place)) {
            repositories::has_existed(state, &place);
        }
        let name = place.name.clone();
        add(state, place.volume_id, &name, vec![place]);
    }
    forget_oldest_removed(state);
}

/// Appends places to those of a volume, as the ones that were used last.
fn add(state: &mut State, id: u64, name: &str, places: Vec<BackupPlace>) {
    let backups = Arc::make_mut(state.protection_mut().volume_backups.entry(id).or_default());
    name.clone_into(&mut backups.name);
    backups.places.retain(|known| !places.iter().any(|place| place.is_same(known)));
    backups.places.extend(places);

    let excess = backups.places.len().saturating_sub(MAX_PLACES);
    backups.places.drain(..excess);
}

fn forget_oldest_removed(state: &mut State) {
    let all = state.protection.volume_backups.iter();
    let removed: Vec<u64> =
        all.filter(|(id, backups)| !exists(state, **id, backups)).map(|(id, _)| *id).collect();
    let excess = removed.len().saturating_sub(MAX_REMOVED);
    if excess == 0 {
        return;
    }

    for id in &removed[..excess] {
        state.protection_mut().volume_backups.remove(id);
    }
    repositories::forget_unused(state);
}

/// The data of the volume `source` gets the name `name`, and the ID `target`. That is another ID if it replaces a
/// volume, which then inherits its backups. Returns whether it did.
pub(crate) fn rename(state: &mut State, source: u64, target: u64, name: &str, at: Timestamp) -> bool {
    if !state.records(LASTING_RECORDS) || !state.protection.volume_backups.contains_key(&source) {
        return false;
    }

    let mut places = of_volume(state, source).to_vec();
    state.protection_mut().volume_backups.remove(&source);
    let is_inherited = source != target && !places.is_empty();
    if is_inherited && let Some(latest) = places.last_mut() {
        latest.inherited_at = Some(at);
    }

    add(state, target, name, places);
    is_inherited
}

/// Keeps the places for which `stays` is true. It also gets the ID of the volume whose places they are.
pub(crate) fn retain(state: &mut State, stays: impl Fn(u64, &BackupPlace) -> bool) {
    let all = &mut state.protection_mut().volume_backups;
    for (id, backups) in all.iter_mut() {
        if !backups.places.iter().all(|place| stays(*id, place)) {
            Arc::make_mut(backups).places.retain(|place| stays(*id, place));
        }
    }
    all.retain(|_, backups| !backups.places.is_empty());
}

/// The cluster's backups were found at another address.
pub(crate) fn move_destination(state: &mut State, from: &str, to: &str) {
    for backups in state.protection_mut().volume_backups.values_mut() {
        for place in &mut Arc::make_mut(backups).places {
            if place.destination == from && place.secret.is_empty() {
                to.clone_into(&mut place.destination);
            }
        }
    }
}

/// A backup of the cluster is complete. Retention leaves its parts until the next one is.
pub(crate) fn pin_latest(state: &mut State, images: &[String]) {
    if !state.records(LASTING_RECORDS) {
        return;
    }

    let latest =
        state.volumes().filter_map(|volume| Some((volume.id, volume.backups.last.as_ref()?.id.clone())));
    let complete = CompleteBackup { volumes: latest.collect(), images: images.to_vec() };
    state.protection_mut().last_complete = Some(Arc::new(complete));
}
