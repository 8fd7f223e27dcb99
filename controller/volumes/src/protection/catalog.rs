//! Finds the backups of a volume: under its name, under the names that it had, and in its former destinations.

use std::collections::{BTreeMap, BTreeSet};

use container_spec::mount::backup::{Backup, check_repository};
use container_spec::mount::is_volume_name;
use container_spec::mount::lineage::Relation;
use controller_api::error::ApiError;
use controller_core::object::protection::BackupPlace;
use controller_core::volume::protection::{self, places, repositories};
use controller_core::{Node, State, Volume, recovery};
use futures::future::join_all;
use proto::v1;

use super::{choose, known, node, refused};
use crate::Context;

/// A repository, and the name of the secret that opens it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Access {
    repository: String,
    secret: String,
}

/// What one node finds of a volume's backups.
#[derive(Debug, Default)]
pub(crate) struct Catalog {
    /// Oldest first.
    pub(crate) backups: Vec<v1::Snapshot>,
    /// One for each place that should have backups, and gave none.
    pub(crate) warnings: Vec<String>,
    /// Those of a volume that had this name and has another one now. Only their IDs choose them.
    of_renamed: Vec<v1::Snapshot>,
    /// By the ID of a backup.
    access: BTreeMap<String, Access>,
    /// The warning about the place with the latest backup, if there is one.
    lacks_latest: Option<String>,
    /// A repository that this node has to find, and that gave none of the backups that were made there.
    vanished: Option<String>,
    /// When another volume's data last took this one's place, by an undelete or a rename.
    replaced_at_ms: u64,
    /// Where it has looked, for messages.
    title: String,
    /// The caller has named a repository that is not the volume's own, or another cluster.
    is_foreign: bool,
}

/// Where backups under this name go, or went before the volume was removed.
fn current_policy<'a>(state: &'a State, name: &str) -> Option<&'a Backup> {
    let known = state.volume(name).and_then(|volume| protection::backup_of(state, volume));
    let removed = state.protection().removed.get(name).and_then(|removed| removed.options.backup.as_ref());
    known.or(removed).or(state.protection().policy.as_ref().map(|policy| &policy.backup))
}

async fn list(
    context: &Context,
    state: &State,
    node: &Node,
    access: &Access,
) -> Result<Vec<v1::Snapshot>, ApiError> {
    let repository = node::repository(context, state, access.repository.clone(), &access.secret);
    let mut backups = node::open(context, node, repository, false).await?.backups;
    mark(state, &mut backups);
    Ok(backups)
}

/// Completes what a node has listed: the order of old backups, and which are another cluster's.
pub(crate) fn mark(state: &State, backups: &mut [v1::Snapshot]) {
    let lineage = recovery::lineage(state);
    for backup in backups {
        if backup.order_ms == 0 {
            backup.order_ms = backup.created_at_ms;
        }
        backup.is_of_other_cluster = lineage.relation(backup.lineage, backup.order_ms) == Relation::Foreign;
    }
}

/// Those of `all` that a restore may choose by itself. Another cluster's count only if that had ended when this one was
/// created, as when somebody starts anew with the old bucket.
fn choosable(state: &State, all: &[v1::Snapshot], last_id: Option<&str>) -> Vec<v1::Snapshot> {
    let created_at = state.cluster().map_or(0, |cluster| cluster.created_at.0);
    let concurrent: BTreeSet<u64> = all
        .iter()
        .filter(|backup| backup.is_of_other_cluster && backup.order_ms > created_at)
        .map(|backup| backup.lineage)
        .collect();

    let mut backups = all.to_vec();
    backups.retain(|backup| {
        !backup.is_of_other_cluster || !concurrent.contains(&backup.lineage) || last_id == Some(&backup.name)
    });
    backups
}

/// Lists a remembered place with the first secret that opens it.
async fn list_place(
    context: &Context,
    state: &State,
    node: &Node,
    place: &BackupPlace,
    current: Option<&Backup>,
) -> Result<(Access, Vec<v1::Snapshot>), ApiError> {
    let mut failure = refused("no secret opens it");
    for secret in known::secret_names(place, current) {
        let access = Access { repository: place.repository(), secret: secret.to_owned() };
        match list(context, state, node, &access).await {
            Ok(backups) => return Ok((access, backups)),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

impl Catalog {
    /// Looks only in the repository of `origin` if that names one.
    pub(crate) async fn read(
        context: &Context,
        state: &State,
        node: &Node,
        origin: &v1::VolumeOrigin,
    ) -> Result<Self, ApiError> {
        let name = &origin.volume;
        if !is_volume_name(name) {
            return Err(ApiError::not_found("volume", name));
        }

        let mut catalog = Self::default();
        if origin.repository.is_empty() {
            catalog.read_remembered(context, state, node, name).await?;
        } else {
            check_repository(&origin.repository).map_err(refused)?;
            let access = Access { repository: origin.repository.clone(), secret: origin.secret.clone() };
            catalog.add(&access, list(context, state, node, &access).await?);

            let own = state.volume(name).and_then(|volume| protection::backup_of(state, volume));
            catalog.is_foreign = own.is_some_and(|own| own.repository(name) != origin.repository);
            catalog.title = access.repository;
        }

        if catalog.title.starts_with('/') {
            catalog.title = format!("{} on node {}", catalog.title, node.name);
        }
        Ok(catalog)
    }

    async fn read_remembered(
        &mut self,
        context: &Context,
        state: &State,
        node: &Node,
        name: &str,
    ) -> Result<(), ApiError> {
        let volume_id = state.volume(name).map(|volume| volume.id);
        let own = volume_id.map_or(&[][..], |id| places::of_volume(state, id));
        let remembered: Vec<&BackupPlace> = places::of_removed(state, name).chain(own).collect();
        let policy = current_policy(state, name);

        self.title = match (policy, remembered.last(), volume_id) {
            (Some(policy), ..) => policy.repository(name),
            (None, Some(place), _) => place.repository(),
            (None, None, Some(_)) => {
                return Err(refused(format!(
                    "volume {name} has no backups that the cluster knows of; see --from"
                )));
            }
            (None, None, None) => return Err(ApiError::not_found("volume", name)),
        };

        let current = policy
            .map(|policy| Access { repository: policy.repository(name), secret: policy.secret.clone() });
        if let Some(access) = &current {
            self.add(access, list(context, state, node, access).await?);
        }
        // Without a volume of this name, asking for it can only mean the one that had it.
        if volume_id.is_some() {
            self.set_apart(&places::renamed(state).remove(&self.title).unwrap_or_default());
        }

        let is_listed =
            |place: &&BackupPlace| current.as_ref().is_some_and(|it| it.repository == place.repository());
        let others: Vec<&BackupPlace> =
            remembered.iter().copied().filter(|place| !is_listed(place)).collect();
        let reads: Vec<_> =
            others.iter().map(|place| list_place(context, state, node, place, policy)).collect();
        let mut failures = BTreeMap::new();
        for (place, outcome) in others.iter().zip(join_all(reads).await) {
            match outcome {
                Ok((access, mut backups)) => {
                    backups.retain(|backup| backup.volume_id == place.volume_id);
                    self.add(&access, backups);
                }
                Err(error) => drop(failures.insert(place.repository(), error.to_string())),
            }
        }

        // A volume's own backups are what a restore means, if it has any.
        let mut expected = if own.is_empty() { remembered } else { own.iter().collect() };
        expected.retain(|place| repositories::is_remembered(state, &place.repository()));
        self.check_places(&expected, &failures);
        if let Some(repository) = expected.last().map(|place| place.repository())
            && self.backups.is_empty()
            && !failures.contains_key(&repository)
            && repositories::expected(state, &repository, &node.id).is_some()
        {
            self.vanished = Some(repository);
        }

        if let Some(id) = volume_id {
            self.claim(id, own);
        }
        Ok(())
    }

    /// Fails if backups were made and are gone. An empty list would say that there never were any.
    pub(crate) fn check_not_vanished(&self) -> Result<(), ApiError> {
        match &self.vanished {
            Some(repository) => Err(vanished(repository)),
            None => Ok(()),
        }
    }

    /// Leaves only the backups of another cluster, which a user has asked for, as if they were this one's.
    pub(crate) fn adopt(&mut self, lineage: u64) {
        self.backups.retain(|backup| backup.lineage == lineage);
        self.is_foreign = true;
    }

    fn add(&mut self, access: &Access, backups: Vec<v1::Snapshot>) {
        for backup in backups {
            if self.access.insert(backup.name.clone(), access.clone()).is_none() {
                self.backups.push(backup);
            }
        }
        self.backups.sort_by_key(|backup| backup.order_ms);
    }

    fn set_apart(&mut self, renamed: &BTreeSet<u64>) {
        self.of_renamed = self.backups.extract_if(.., |backup| renamed.contains(&backup.volume_id)).collect();
    }

    fn is_in(&self, backup: &v1::Snapshot, place: &BackupPlace) -> bool {
        backup.volume_id == place.volume_id
            && self.access.get(&backup.name).is_some_and(|access| access.repository == place.repository())
    }

    /// Notes the places that gave no backup. The last of `places` should have the latest.
    fn check_places(&mut self, places: &[&BackupPlace], failures: &BTreeMap<String, String>) {
        for place in places {
            self.lacks_latest = None;
            if self.backups.iter().any(|backup| self.is_in(backup, place)) {
                continue;
            }

            let repository = place.repository();
            let missing = if repository.starts_with('/') {
                "they are not there; if that folder is a share, mount it on this node"
            } else {
                "they are not there"
            };
            let why = failures.get(&repository).map_or(missing, String::as_str);
            let mut warning = format!("the backups in {repository} are out of reach: {why}");
            if failures.contains_key(&repository) {
                let destination = &place.destination;
                warning = format!("{warning}; to use other keys, add --from {destination} --secret NAME");
            }
            if self.was_moved(place, places) {
                warning =
                    format!("{warning}; if you have moved them: ctl backup start-over {}", place.destination);
            } else {
                self.lacks_latest = Some(warning.clone());
            }
            self.warnings.push(warning);
        }
    }

    /// Whether backups of a place are in a repository to which the cluster has not written them, so that a user has.
    fn was_moved(&self, place: &BackupPlace, places: &[&BackupPlace]) -> bool {
        let mut own = self.backups.iter().filter(|backup| backup.volume_id == place.volume_id);
        own.any(|backup| !places.iter().any(|known| self.is_in(backup, known)))
    }

    /// Counts the backups that the volume `id` has inherited by a rename as its own. The latest of them is of its data
    /// since that rename, so it comes after what the volume had before.
    fn claim(&mut self, id: u64, places: &[BackupPlace]) {
        if let Some(replaced_at) = places.iter().filter_map(|place| place.inherited_at).max() {
            self.replaced_at_ms = replaced_at.0;
            for backup in self.backups.iter_mut().filter(|backup| backup.volume_id == id) {
                backup.is_of_replaced_data = backup.created_at_ms < replaced_at.0;
            }
        }

        for place in places.iter().filter(|place| place.volume_id != id) {
            let positions: Vec<usize> =
                (0..self.backups.len()).filter(|at| self.is_in(&self.backups[*at], place)).collect();
            for position in &positions {
                self.backups[*position].volume_id = id;
            }
            if let (Some(latest), Some(at)) = (positions.last(), place.inherited_at) {
                let latest = &mut self.backups[*latest];
                latest.order_ms = latest.order_ms.max(at.0);
            }
        }
        self.backups.sort_by_key(|backup| backup.order_ms);
    }

    /// The backups that `origin` may mean; see [`choose::candidates`].
    pub(crate) fn candidates(
        &self,
        state: &State,
        origin: &v1::VolumeOrigin,
        until_ms: u64,
    ) -> Result<Vec<v1::Snapshot>, ApiError> {
        let id = &origin.snapshot;
        if let Some(named) = self.of_renamed.iter().find(|backup| id.starts_with(&backup.name)) {
            return Ok(vec![named.clone()]);
        }

        let wants_latest = id.is_empty() && until_ms == 0;
        if wants_latest && let (Some(warning), Some(newest)) = (&self.lacks_latest, self.backups.last()) {
            return Err(refused(format!(
                "{warning}; to take an older one: ctl backup restore {}@{}",
                origin.volume, newest.name
            )));
        }

        let volume = if self.is_foreign { None } else { state.volume(&origin.volume) };
        let mut backups = self.backups.clone();
        if id.is_empty() && !self.is_foreign && (volume.is_some() || origin.repository.is_empty()) {
            let last = volume.and_then(|volume| volume.backups.last.as_ref());
            backups = choosable(state, &backups, last.map(|last| last.id.as_str()));
        }
        if backups.is_empty()
            && let Some(newest) = self.backups.last()
        {
            return Err(refused(format!(
                "{} has only backups of another cluster; to take its latest: ctl backup restore {}@{}",
                self.title, origin.volume, newest.name
            )));
        }

        choose::candidates(backups, volume.map(AsRef::as_ref), id, until_ms).map_err(|why| {
            if self.backups.is_empty() && !self.warnings.is_empty() {
                return refused(self.warnings.join("; "));
            }
            refused(format!("{} {why}", self.title))
        })
    }

    /// Whether a volume is newer than the backups that a restore of its stack takes: it has none of its own until
    /// `until_ms`, or at all if that is 0, and none is missing either.
    pub(crate) fn is_newer(&self, volume: &Volume, until_ms: u64) -> bool {
        if !self.warnings.is_empty() || self.vanished.is_some() {
            return false;
        }

        let mut own = self.backups.iter().filter(|backup| self.is_foreign || !backup.is_of_other_cluster);
        if until_ms == 0 {
            return volume.backups.last.is_none() && own.next().is_none();
        }
        (volume.backups.last.is_none() || !self.backups.is_empty())
            && own.all(|backup| backup.created_at_ms > until_ms)
    }

    /// A warning if no backup was made since another volume's data took this one's place. The cluster cannot tell whether that
    /// was undone, and then the `latest` backup is of the data that was thrown away.
    pub(crate) fn may_be_of_other_data(&self, volume: &str, latest: &v1::Snapshot) -> Option<String> {
        if latest.created_at_ms >= self.replaced_at_ms || latest.is_of_replaced_data {
            return None;
        }

        let replaced = self.backups.iter().rfind(|backup| backup.is_of_replaced_data)?;
        Some(format!(
            "backup {} is of the data that an undelete or a rename made volume {volume} at {}; if you have undone that, \
             take the last one from before: ctl backup restore {volume}@{}",
            latest.name,
            choose::time(self.replaced_at_ms),
            replaced.name
        ))
    }

    /// What a node needs to fetch one of these backups for `volume`.
    pub(crate) fn origin(&self, volume: &str, backup: &v1::Snapshot) -> v1::VolumeOrigin {
        let access = self.access.get(&backup.name);
        v1::VolumeOrigin {
            volume: volume.to_owned(),
            snapshot: backup.name.clone(),
            is_backup: true,
            repository: access.map(|access| access.repository.clone()).unwrap_or_default(),
            secret: access.map(|access| access.secret.clone()).unwrap_or_default(),
        }
    }
}

/// The error for a repository that has had backups, and has none now.
pub(crate) fn vanished(repository: &str) -> ApiError {
    let destination = repository.rsplit_once('/').map_or(repository, |(destination, _)| destination);
    let remedy = if repository.starts_with('/') { "mount that folder" } else { "bring that bucket back" };
    refused(format!(
        "the backups in {repository} are gone; {remedy}, or go on without them: ctl backup start-over {destination}"
    ))
}

/// Finds the one backup that `origin` means: the one that it names, or else the latest.
pub(crate) async fn resolve(
    context: &Context,
    state: &State,
    node: &Node,
    origin: &v1::VolumeOrigin,
) -> Result<v1::VolumeOrigin, ApiError> {
    let catalog = Catalog::read(context, state, node, origin).await?;
    let backup = catalog.candidates(state, origin, 0)?.pop().unwrap_or_default();
    Ok(catalog.origin(&origin.volume, &backup))
}

#[cfg(test)]
mod tests {
    use controller_core::{Ids, Timestamp};

    use super::*;

    fn place(name: &str, volume_id: u64) -> BackupPlace {
        BackupPlace {
            destination: "/b".to_owned(),
            name: name.to_owned(),
            secret: String::new(),
            volume_id,
            node: Ids::new(1).node(),
            inherited_at: None,
        }
    }

    /// Each backup is named after its time.
    fn catalog(backups: &[(&BackupPlace, u64)]) -> Catalog {
        let mut catalog = Catalog::default();
        for &(place, at) in backups {
            let backup = v1::Snapshot {
                name: format!("b{at}"),
                created_at_ms: at,
                order_ms: at,
                volume_id: place.volume_id,
                ..v1::Snapshot::default()
            };
            catalog.add(&Access { repository: place.repository(), secret: String::new() }, vec![backup]);
        }
        catalog
    }

    fn chosen(catalog: &Catalog, id: &str, until_ms: u64) -> Result<String, String> {
        let origin =
            v1::VolumeOrigin { volume: "v".to_owned(), snapshot: id.to_owned(), ..Default::default() };
        let mut found =
            catalog.candidates(&State::default(), &origin, until_ms).map_err(|error| error.to_string())?;
        let origin = catalog.origin("v", &found.pop().unwrap());
        Ok(format!("{}@{}", origin.repository, origin.snapshot))
    }

    #[test]
    fn a_restore_finds_each_backup_under_the_name_that_it_was_made_with() {
        let [old, new] = [place("old", 1), place("new", 1)];
        let catalog = catalog(&[(&new, 30), (&old, 10), (&old, 20)]);
        assert_eq!(chosen(&catalog, "", 0).unwrap(), "/b/new@b30");
        assert_eq!(chosen(&catalog, "", 25).unwrap(), "/b/old@b20");
        assert_eq!(chosen(&catalog, "b10", 0).unwrap(), "/b/old@b10");
    }

    #[test]
    fn a_time_means_the_backups_of_another_cluster_only_on_request() {
        let place = place("v", 1);
        let mut catalog = catalog(&[(&place, 10), (&place, 20), (&place, 25)]);
        catalog.backups[1].is_of_other_cluster = true;
        catalog.backups[1].lineage = 15;
        assert_eq!(chosen(&catalog, "", 20).unwrap(), "/b/v@b10");

        catalog.adopt(15);
        assert_eq!(chosen(&catalog, "", 30).unwrap(), "/b/v@b20");
    }

    #[test]
    fn an_older_place_does_not_stand_in_for_the_latest_backup() {
        let [old, new] = [place("old", 1), place("new", 1)];
        let mut catalog = catalog(&[(&old, 10)]);
        catalog.check_places(&[&old, &new], &BTreeMap::new());
        assert!(chosen(&catalog, "", 0).unwrap_err().contains("ctl backup restore v@b10"));

        catalog.check_places(&[&new, &old], &BTreeMap::new());
        assert_eq!(chosen(&catalog, "", 0).unwrap(), "/b/old@b10");
    }

    #[test]
    fn the_backups_of_a_renamed_volume_are_taken_only_by_their_ids() {
        let mut catalog = catalog(&[(&place("v", 1), 10)]);
        catalog.set_apart(&[1].into());
        assert!(chosen(&catalog, "", 0).unwrap_err().contains("has no backups"));
        assert!(chosen(&catalog, "", 15).unwrap_err().contains("has no backups"));
        assert_eq!(chosen(&catalog, "b10", 0).unwrap(), "/b/v@b10");
    }

    #[test]
    fn after_a_rename_over_a_volume_the_latest_backup_is_that_of_the_data() {
        let replaced = place("v", 2);
        let inherited = BackupPlace { inherited_at: Some(Timestamp(30)), ..place("old", 1) };
        let mut catalog = catalog(&[(&inherited, 10), (&replaced, 20)]);
        catalog.claim(2, &[replaced, inherited]);
        assert_eq!(chosen(&catalog, "", 0).unwrap(), "/b/old@b10");

        let replaced = catalog.backups.iter().filter(|backup| backup.is_of_replaced_data);
        assert_eq!(Vec::from_iter(replaced.map(|backup| &backup.name)), ["b20"]);
        assert!(catalog.may_be_of_other_data("v", &catalog.backups[1]).unwrap().ends_with("restore v@b20"));
    }
}
