//! Opens the repositories that the controllers name, and tells them what is in those.
//!
//! A backup goes only to the repository that the cluster remembers. If that has vanished, as when a share is not mounted,
//! nothing is created in its place.

pub(crate) mod retention;

use std::sync::Arc;

use agent_base::problems;
use agent_engine::storage::Error;
use agent_engine::storage::restic::{Backup, Repository, Sighting};
use container_spec::mount::lineage::{Lineage, Relation, UNTAGGED};
use data_gate::backups::{self, Found};
use proto::v1::repository_report::Reading;
use proto::v1::{
    AssignedBackup, EarlierBackups, FileValue, ReportVolumesRequest, RepositoryReport, Snapshot,
    VolumeAssignment,
};

use super::controllers::TIMEOUT;
use super::{ClusterVolumes, Fault};

/// Before a volume's ID, in the host name of its backups.
const OWNER_PREFIX: &str = "roadstead-";
/// Before the cluster's ID, in the host name of the backups of its state.
pub(crate) const CLUSTER_PREFIX: &str = "cluster-";
/// A report about a repository is sent so often while no controller takes it.
const MAX_REPORT_ATTEMPTS: usize = 720;

/// Tells the backups of a volume from those of others that had its name, which retention must not touch.
pub(crate) fn owner(volume_id: u64) -> String {
    format!("{OWNER_PREFIX}{volume_id}")
}

pub(crate) fn shown(backup: &Backup) -> Snapshot {
    Snapshot {
        name: backup.id.clone(),
        created_at_ms: backup.created_at_ms(),
        volume_id: backup.owner.strip_prefix(OWNER_PREFIX).and_then(|id| id.parse().ok()).unwrap_or_default(),
        is_restored: backup.is_restored(),
        is_of_set: backup.instant_ms().is_some(),
        size_bytes: backup.summary.size_bytes,
        order_ms: backup.order_ms(),
        lineage: backup.lineage(),
        is_interim: backup.is_interim(),
        cluster_id: backup.owner.strip_prefix(CLUSTER_PREFIX).unwrap_or_default().to_owned(),
        // Only the controllers know these.
        is_of_replaced_data: false,
        is_of_other_cluster: false,
    }
}

/// The tag for the backups that are made with these settings.
pub(crate) fn lineage_id(settings: &AssignedBackup) -> u64 {
    settings.lineage.as_ref().map_or(UNTAGGED, |lineage| lineage.id)
}

/// What a backup is to the cluster. Controllers that know no lineages take all as their own.
pub(crate) fn relation(settings: &AssignedBackup, backup: &Backup) -> Relation {
    match &settings.lineage {
        Some(lineage) => Lineage::from(lineage).relation(backup.lineage(), backup.order_ms()),
        None => Relation::Own,
    }
}

/// Whether a check has read something wrong. With a store that is locked or out of reach, or a full disk, it has read nothing.
fn is_damage(fault: &Fault) -> bool {
    matches!(fault, Fault::Storage(error @ Error::Tool { .. }) if !error.is_full())
}

/// The backups with one volume ID in one repository.
pub(crate) struct Series {
    pub(crate) repository: Repository,
    pub(crate) volume_id: u64,
    /// Oldest first.
    pub(crate) backups: Vec<Backup>,
}

/// Why nothing is written to a destination that has had backups.
#[derive(Debug, thiserror::Error)]
enum Vanished {
    #[error("the backups in {0} are gone")]
    Repository(String),
    #[error("the backups in {0} were replaced by others")]
    Replaced(String),
    #[error("the earlier backups in {0} are gone")]
    Destination(String),
}

impl Vanished {
    fn with_remedy(&self, location: &str) -> Fault {
        let destination = destination(location);
        let remedy = match self {
            _ if !location.starts_with('/') => "bring that bucket back",
            Self::Replaced(_) => "mount the folder that has the newest ones",
            _ => "mount that folder",
        };

        Fault::refused(format!(
            "{self}; {remedy}, or go on without them: ctl backup start-over {destination}"
        ))
    }
}

/// The subject of the problem that a failed check leaves, until one succeeds or the volume has left the node.
pub(crate) fn damage_subject(volume: &str) -> String {
    format!("backups of {volume}")
}

/// A new backup builds on what its repository has, so making one mends no damage.
fn damage_advice(volume: &str, location: &str) -> String {
    format!(
        "If {location} is damaged, new backups there are too: move it aside, run `ctl backup start-over {}` and `ctl backup \
         create --volume {volume}`. Then check again: ctl backup verify --volume {volume}",
        destination(location)
    )
}

/// The folder or bucket that a repository is in.
fn destination(location: &str) -> &str {
    match location.rsplit_once('/') {
        Some(("", _)) | None => "/",
        Some((destination, _)) => destination,
    }
}

/// Looks at the other repositories of a destination, until one shows that the destination is there.
async fn look_around(repository: &Repository, settings: &AssignedBackup) -> Result<Vec<Found>, Fault> {
    let mut all = Vec::new();
    for neighbour in &settings.neighbours {
        let found = match repository.look_at(&neighbour.repository).await? {
            Sighting::Opened(id) => Found::compare(&neighbour.id, Some(&id)),
            // The repository's ID is encrypted with another volume's password.
            Sighting::Locked => Found::Same,
            Sighting::Missing => Found::Nothing,
            // These keys may be good only for this volume's part of the bucket.
            Sighting::Denied => continue,
        };

        all.push(found);
        if found == Found::Same {
            break;
        }
    }
    Ok(all)
}

impl ClusterVolumes {
    pub(super) fn repository(
        &self,
        location: &str,
        name: &str,
        secret: Option<&FileValue>,
    ) -> Result<Repository, Fault> {
        container_spec::mount::backup::check_repository(location).map_err(Fault::refused)?;
        let secret = secret.ok_or_else(|| Fault::refused(format!("there is no secret {name}")))?;
        Ok(Repository::new(location, &secret.data, self.0.engine.config().data_dir.join("restic-cache"))?)
    }

    pub(super) fn repository_of(&self, settings: &AssignedBackup) -> Result<Repository, Fault> {
        let repository =
            self.repository(&settings.repository, &settings.secret_name, settings.secret.as_ref())?;
        Ok(repository.read_only(settings.is_read_only))
    }

    /// Opens a repository for a backup, and creates it for the first one. Also returns what the cluster is to remember.
    pub(super) async fn open_or_create(
        &self,
        settings: &AssignedBackup,
    ) -> Result<(Repository, RepositoryReport), Fault> {
        if settings.is_read_only {
            return Err(Fault::refused("this cluster is a rehearsal, and leaves all backups as they are"));
        }

        let location = &settings.repository;
        let mut repository = self.repository_of(settings)?;

        let exists = repository.find().await?;
        if exists {
            repository.check_durable().await?;
        } else {
            let neighbours = look_around(&repository, settings).await?;
            let Some(permit) = backups::create_repository(settings.known.is_some(), &neighbours) else {
                let vanished = match settings.known {
                    Some(_) => Vanished::Repository(location.clone()),
                    None => Vanished::Destination(destination(location).to_owned()),
                };
                return Err(vanished.with_remedy(location));
            };
            repository.check_durable().await?;
            repository.create(permit).await?;
        }

        let id = repository.id().await?;
        if let Some(known) = &settings.known
            && Found::compare(&known.id, Some(&id)) != Found::Same
        {
            return Err(Vanished::Replaced(location.clone()).with_remedy(location));
        }

        let report = RepositoryReport {
            repository: location.clone(),
            id,
            is_created: !exists,
            ..RepositoryReport::default()
        };
        Ok((repository, report))
    }

    /// As [`ClusterVolumes::open_or_create`], and tells the controllers. `volume` is empty for the state and the images.
    pub(super) async fn open_for_backup(
        &self,
        volume: &str,
        settings: &AssignedBackup,
    ) -> Result<Repository, Fault> {
        let (repository, report) = Box::pin(self.open_or_create(settings)).await?;
        self.report_repository(RepositoryReport { volume: volume.to_owned(), ..report }).await;
        Ok(repository)
    }

    /// Waits a moment for the controllers to record a report. A backup does not depend on them, so further attempts
    /// are made in the background.
    async fn report_repository(&self, report: RepositoryReport) {
        let this = self.clone();
        let request = ReportVolumesRequest { repositories: vec![report], ..ReportVolumesRequest::default() };
        let recorded = tokio::spawn(async move {
            for _ in 0..MAX_REPORT_ATTEMPTS {
                let request = request.clone();
                match this.call(TIMEOUT, async move |mut client| client.report_volumes(request).await).await {
                    Ok(_) => return,
                    Err(error) => tracing::debug!(%error, "cannot report about a repository yet"),
                }
                tokio::time::sleep(TIMEOUT).await;
            }
        });
        drop(tokio::time::timeout(TIMEOUT, recorded).await);
    }

    /// Opens backups that a volume got under another name. `None`: this node has no such repository.
    pub(super) async fn open_earlier(&self, earlier: &EarlierBackups) -> Result<Option<Series>, Fault> {
        let mut failure = None;
        for secret in &earlier.secrets {
            let mut repository = self.repository(&earlier.repository, "", Some(secret))?;
            match repository.find().await.map_err(Fault::from) {
                Ok(true) => {
                    let mut backups = repository.list().await?;
                    backups.retain(|backup| backup.owner == owner(earlier.volume_id));
                    return Ok(Some(Series { repository, volume_id: earlier.volume_id, backups }));
                }
                Ok(false) => return Ok(None),
                Err(fault) if fault.is_interruption() => return Err(fault),
                Err(fault) => failure = Some(fault),
            }
        }
        Err(failure.unwrap_or_else(|| Fault::refused(format!("no secret opens {}", earlier.repository))))
    }

    /// A volume's current repository, unless it has none yet and its backups so far are elsewhere.
    async fn open_current(&self, settings: &AssignedBackup) -> Result<Option<Repository>, Fault> {
        let mut repository = self.repository_of(settings)?;
        if settings.known.is_some() || settings.earlier.is_empty() {
            return Ok(Some(repository.open().await?));
        }

        if repository.find().await? { Ok(Some(repository)) } else { Ok(None) }
    }

    /// The backups of a volume under all its names, oldest first. A former place that is out of reach is left out.
    pub(super) async fn list_all_backups(&self, volume: &str) -> Result<Vec<Snapshot>, Fault> {
        let (assigned, _) = self.held(volume).await?;
        let settings = settings(&assigned)?;

        let mut all = Vec::new();
        if let Some(repository) = self.open_current(settings).await.map_err(of_store)? {
            all.extend(repository.list().await?.iter().map(shown));
            all.retain(|backup| !settings.renamed_volume_ids.contains(&backup.volume_id));
        }
        for earlier in settings.earlier.iter().filter(|earlier| earlier.repository != settings.repository) {
            match self.open_earlier(earlier).await {
                Ok(series) => all.extend(series.iter().flat_map(|series| &series.backups).map(shown)),
                Err(error) => tracing::warn!(volume, %error, "cannot list the earlier backups of a volume"),
            }
        }

        if let Some(lineage) = settings.lineage.as_ref().map(Lineage::from) {
            for backup in &mut all {
                backup.is_of_other_cluster =
                    lineage.relation(backup.lineage, backup.order_ms) == Relation::Foreign;
            }
        }
        all.sort_by_key(|backup| backup.order_ms);
        Ok(all)
    }

    /// Reads and checks each repository that has backups of a volume.
    pub(super) async fn verify_all_backups(&self, volume: &str) -> Result<(), Fault> {
        let (assigned, _) = self.held(volume).await?;
        let settings = settings(&assigned)?;
        // restic wants the repository for itself.
        let _alone = self.remember(volume, |memory| Arc::clone(&memory.backup)).lock_owned().await;

        let mut repositories = Vec::from_iter(self.open_current(settings).await.map_err(of_store)?);
        for earlier in settings.earlier.iter().filter(|earlier| earlier.repository != settings.repository) {
            let why = match self.open_earlier(earlier).await {
                Ok(Some(series)) => {
                    repositories.push(series.repository);
                    continue;
                }
                // The folder may be that of the node which had the volume then, or a user has given it up.
                Ok(None) if !earlier.is_expected => continue,
                Ok(None) => format!("{} is gone", earlier.repository),
                Err(fault) => fault.to_string(),
            };
            return Err(Fault::refused(format!(
                "cannot check the earlier backups of volume {volume}: {why}; to go on without them: ctl backup start-over {}",
                destination(&earlier.repository)
            )));
        }

        if repositories.is_empty() {
            return Err(Fault::refused(format!("this node has no backups of volume {volume}")));
        }
        for repository in repositories {
            let Err(fault) = repository.verify().await.map_err(Fault::from) else { continue };
            if !is_damage(&fault) {
                return Err(fault);
            }

            // Controllers that record the check keep its finding when this agent restarts.
            if settings.lineage.is_some() && repository.location() == settings.repository {
                self.report_reading(volume, &settings.repository, Reading::Damaged).await;
            } else {
                problems::set(
                    &damage_subject(volume),
                    [format!(
                        "the backups of volume {volume} failed their check; for the cause and what to do, run `ctl backup verify --volume {volume}`"
                    )],
                );
            }
            return Err(Fault::refused(format!("{fault}. {}", damage_advice(volume, repository.location()))));
        }

        problems::clear(&damage_subject(volume));
        self.report_reading(volume, &settings.repository, Reading::Intact).await;
        Ok(())
    }

    /// Reads all data of one repository, or the part that the settings name, and tells the controllers what came of it.
    pub(super) async fn read_back(&self, settings: &AssignedBackup) -> Result<(), Fault> {
        let mut repository = self.repository_of(settings)?;
        if !repository.find().await? {
            return Err(Fault::refused(format!("{} has no backups", settings.repository)));
        }
        let name = settings.repository.rsplit('/').next().unwrap_or_default();
        let volume = if self.assignment(name).is_some() { name } else { "" };

        let &AssignedBackup { read_part, read_parts, .. } = settings;
        let outcome = if read_parts == 0 {
            repository.verify().await
        } else if repository.sample(read_part, read_parts).await.is_ok() {
            Ok(())
        } else {
            // Only now are backups held up: one of them may have been the reason.
            let _alone = self.remember(name, |memory| Arc::clone(&memory.backup)).lock_owned().await;
            repository.verify_part(read_part, read_parts).await
        };

        let outcome = outcome.map_err(Fault::from);
        let reading = match &outcome {
            Ok(()) if read_parts == 0 => Reading::Intact,
            Ok(()) => Reading::PartIntact,
            Err(fault) if is_damage(fault) => Reading::Damaged,
            Err(_) => return outcome,
        };
        self.report_reading(volume, &settings.repository, reading).await;
        outcome
    }

    pub(super) async fn report_reading(&self, volume: &str, repository: &str, reading: Reading) {
        let report = RepositoryReport {
            repository: repository.to_owned(),
            volume: volume.to_owned(),
            reading: reading.into(),
            ..RepositoryReport::default()
        };
        self.report_repository(report).await;
    }
}

/// A volume's settings for backups, which it must have.
pub(crate) fn settings(assigned: &VolumeAssignment) -> Result<&AssignedBackup, Fault> {
    assigned.backup.as_ref().ok_or_else(|| {
        Fault::refused(format!(
            "volume {} has no backups; give it x-backup, or see `ctl backup enable`",
            assigned.name
        ))
    })
}

/// For a failure of the store. To a client, "unavailable" would mean this node.
#[expect(clippy::needless_pass_by_value, reason = "it is for `map_err`")]
pub(crate) fn of_store(fault: Fault) -> Fault {
    Fault::refused(fault.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remedy_names_the_destination_of_a_repository() {
        let said =
            |location: &str| Vanished::Repository(location.to_owned()).with_remedy(location).to_string();
        assert!(
            said("/nas/b/db")
                .ends_with("mount that folder, or go on without them: ctl backup start-over /nas/b")
        );
        assert!(said("s3:https://s3.example/shop/db").ends_with("start-over s3:https://s3.example/shop"));
        assert!(said("/db").ends_with("start-over /"));
    }
}
