//! Repositories as the controllers name them, and their backups as the controllers are told of them.

use agent_engine::storage::restic::{Backup, Repository};
use container_spec::mount::backup::Retention;
use proto::v1::{AssignedBackup, FileValue, Snapshot, VolumeAssignment};

use super::{ClusterVolumes, Fault};

/// Before a volume's ID, in the host name of its backups.
const OWNER_PREFIX: &str = "roadstead-";

/// Tells the backups of this volume from those of an earlier one of its name, which retention must not touch.
pub(crate) fn owner(assigned: &VolumeAssignment) -> String {
    format!("{OWNER_PREFIX}{}", assigned.id)
}

pub(crate) fn shown(backup: &Backup) -> Snapshot {
    Snapshot {
        name: backup.id.clone(),
        created_at_ms: backup.created_at_ms(),
        volume_id: backup.owner.strip_prefix(OWNER_PREFIX).and_then(|id| id.parse().ok()).unwrap_or_default(),
        is_restored: backup.is_restored(),
        is_of_set: backup.instant_ms().is_some(),
        size_bytes: backup.summary.size_bytes,
    }
}

/// Deletes drafts and expired backups. That takes the repository alone, which a lost node's lock prevents for half an hour,
/// so its failure is none of the backup.
pub(crate) async fn clean_up(repository: &Repository, owner: &str, settings: &AssignedBackup) {
    let by_number = (settings.keep_last != 0).then_some(Retention::Last(settings.keep_last));
    let keep = by_number.or((settings.keep_hours != 0).then_some(Retention::Hours(settings.keep_hours)));
    if let Err(error) = repository.forget(owner, keep).await {
        tracing::warn!(repository = settings.repository, %error, "cannot delete old backups; the next backup tries again");
    }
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
        self.repository(&settings.repository, &settings.secret_name, settings.secret.as_ref())
    }

    /// The repository of a volume, opened.
    pub(super) async fn backups_of(
        &self,
        assigned: &VolumeAssignment,
        create: bool,
    ) -> Result<Repository, Fault> {
        let none = || {
            Fault::refused(format!(
                "volume {} has no backups; give it x-backup, or see `ctl backup enable`",
                assigned.name
            ))
        };
        let opened = self.repository_of(assigned.backup.as_ref().ok_or_else(none)?)?.open(create).await;
        // To a client, "unavailable" would mean this node.
        opened.map_err(|error| Fault::refused(error.to_string()))
    }
}
