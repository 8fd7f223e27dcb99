//! Backups of the volumes that this node holds: when they are due, what they read, and the hooks around them.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_engine::ExecConfig;
use agent_engine::storage::Error;
use agent_engine::storage::restic::{Keep, Repository};
use agent_engine::volume::Stored;
use proto::v1::volume_report::Kind;
use proto::v1::{AssignedBackup, FileValue, VolumeAssignment, VolumeOrigin, VolumeReport};
use tokio::io::AsyncReadExt;
use tokio_util::task::AbortOnDropHandle;

use super::controllers::report;
use super::{Assigned, ClusterVolumes, Fault};
use crate::clock::now_ms;

/// Until a backup that has failed is tried again, at most.
const RETRY: Duration = Duration::from_secs(300);
/// Between two looks at one that runs.
const LOOK: Duration = Duration::from_secs(1);
const HOOK_TIMEOUT: Duration = Duration::from_secs(6 * 3600);
/// The containers of a directory stay frozen for at least this long before a store that hangs is given up.
const MIN_FREEZE_LIMIT: Duration = Duration::from_secs(30);
const MAX_HOOK_OUTPUT: usize = 400;

/// The scheduled backups of one volume.
#[derive(Default)]
pub(super) struct Schedule {
    running: Option<AbortOnDropHandle<()>>,
    /// When the last one began, and with which settings.
    last: Option<(Instant, AssignedBackup)>,
}

/// Tells the backups of this volume from those of an earlier one of its name, which retention must not touch.
fn owner(assigned: &VolumeAssignment) -> String {
    format!("roadstead-{}", assigned.id)
}

impl ClusterVolumes {
    fn repository(
        &self,
        location: &str,
        name: &str,
        secret: Option<&FileValue>,
    ) -> Result<Repository, Fault> {
        let secret = secret.ok_or_else(|| Fault::refused(format!("there is no secret {name}")))?;
        Ok(Repository::new(location, &secret.data, self.0.engine.config().data_dir.join("restic-cache"))?)
    }

    /// The repository of a volume, opened.
    pub(super) async fn backups_of(
        &self,
        assigned: &VolumeAssignment,
        create: bool,
    ) -> Result<Repository, Fault> {
        let none = || Fault::refused(format!("volume {} has no backups; give it x-backup", assigned.name));
        let backup = assigned.backup.as_ref().ok_or_else(none)?;
        let repository = self.repository(&backup.repository, &backup.secret_name, backup.secret.as_ref())?;
        repository.open(create).await?;
        Ok(repository)
    }

    /// Starts a backup if one is due; answers when to look again.
    pub(super) fn schedule_backup(&self, assigned: &Assigned, schedule: &mut Schedule) -> Option<Duration> {
        let backup = assigned.backup.as_ref().filter(|_| assigned.is_applied)?;
        if schedule.running.as_ref().is_some_and(|running| !running.is_finished()) {
            return Some(LOOK);
        }
        let interval = Duration::from_millis(backup.interval_ms);
        // The first one waits for the volume's first task to have written something.
        let due_ms = match backup.last_at_ms {
            0 => assigned.id.saturating_add(backup.interval_ms.min(60_000)),
            last => last.saturating_add(backup.interval_ms),
        };
        let tried = schedule.last.as_ref().filter(|(_, settings)| settings == backup);
        let retry = tried.map_or(Duration::ZERO, |(at, _)| interval.min(RETRY).saturating_sub(at.elapsed()));
        let wait = Duration::from_millis(due_ms.saturating_sub(now_ms())).min(interval).max(retry);
        if !wait.is_zero() {
            return Some(wait);
        }
        schedule.last = Some((Instant::now(), backup.clone()));
        let this = self.clone();
        let name = assigned.name.clone();
        // Its failure is reported.
        schedule.running =
            Some(AbortOnDropHandle::new(tokio::spawn(
                async move { drop(Box::pin(this.back_up(&name)).await) },
            )));
        Some(LOOK)
    }

    /// Makes a backup, tells the controllers how that went, and answers its ID.
    pub(super) async fn back_up(&self, name: &str) -> Result<String, Fault> {
        let _alone = self.remember(name, |memory| Arc::clone(&memory.backup)).lock_owned().await;
        let (assigned, stored) = self.held(name).await?;
        let outcome = self.using(&assigned, self.run_backup(&assigned, &stored)).await;
        let error = outcome.as_ref().err().map(Fault::to_string).unwrap_or_default();
        if assigned.backup.is_some() {
            let snapshot = outcome.as_ref().cloned().unwrap_or_default();
            self.report(vec![VolumeReport { snapshot, error, ..report(&assigned, Kind::BackedUp) }]).await;
        }
        outcome
    }

    async fn run_backup(&self, assigned: &VolumeAssignment, stored: &Stored) -> Result<String, Fault> {
        let repository = self.backups_of(assigned, true).await?;
        let settings = assigned.backup.clone().unwrap_or_default();
        let owner = owner(assigned);
        self.hook(&assigned.name, &settings.service, &settings.before).await?;
        let saved = Box::pin(self.save(&repository, &owner, stored)).await;
        let after = self.hook(&assigned.name, &settings.service, &settings.after).await;
        let id = saved?;
        // Before retention, which may delete the backup that the controllers know as the latest.
        after?;
        let by_number = (settings.keep_last != 0).then_some(Keep::Last(settings.keep_last));
        repository
            .forget(
                &owner,
                by_number.or((settings.keep_hours != 0).then_some(Keep::Hours(settings.keep_hours))),
            )
            .await?;
        Ok(id)
    }

    async fn save(&self, repository: &Repository, owner: &str, stored: &Stored) -> Result<String, Fault> {
        if stored.is_image {
            // Always the same path, by which restic finds the backup before.
            let parent = stored.image.root().join("backup");
            std::fs::create_dir_all(&parent).map_err(Error::host("create", &parent))?;
            let instant = [parent.join("data")];
            stored.image.delete_subvolumes(&instant).await?;
            stored.image.snapshot_to(&instant[0]).await?;
            let saved = repository.back_up(owner, &parent, false).await;
            stored.image.delete_subvolumes(&instant).await?;
            return Ok(saved?);
        }
        if !stored.is_movable() {
            return Err(Fault::refused("its data is with a plugin or a device"));
        }
        // A draft that an interrupted backup has left may lack changes that no ctime tells of.
        repository.forget(owner, None).await?;
        let directory = self.directory(stored.data.clone());
        let since_ms = directory.clock_ms().await?;
        let began = Instant::now();
        repository.back_up(owner, &stored.dir, true).await?;
        let limit = MIN_FREEZE_LIMIT.max(2 * began.elapsed());
        let rest = async {
            directory.touch_changed_since(since_ms).await?;
            repository.back_up(owner, &stored.dir, false).await
        };
        let limited = Box::pin(async { tokio::time::timeout(limit, rest).await });
        let saved = self.while_frozen(std::slice::from_ref(&stored.config.name), limited).await?;
        Ok(saved.map_err(|_| {
            Fault::refused(format!("its containers were frozen for {limit:?}, and the store was not done"))
        })??)
    }

    async fn hook(&self, volume: &str, service: &str, command: &str) -> Result<(), Fault> {
        if command.is_empty() {
            return Ok(());
        }
        let engine = &self.0.engine;
        let suits = |container: &agent_engine::Container| match service {
            "" => container.config.mounts.iter().any(|mount| mount.is_of_volume(volume) && !mount.read_only),
            service => container.name.split('.').next() == Some(service),
        };
        let running = engine.running_with(volume).await;
        let container = running.iter().find(|container| container.config.task.is_some() && suits(container));
        let container =
            container.ok_or_else(|| Fault::refused("no task of the volume runs, for the backup's hook"))?;
        let command = ["sh", "-c", command].map(str::to_owned).to_vec();
        let config = ExecConfig { command, attach: true, quiet: true, ..ExecConfig::default() };
        let (exec, attachment) = engine.exec(&container.id, config).await?;
        let run = async {
            let mut said = Vec::new();
            if let Some(mut output) = attachment {
                while output.read_buf(&mut said).await.is_ok_and(|count| count > 0) {
                    said.drain(..said.len().saturating_sub(MAX_HOOK_OUTPUT));
                }
            }
            engine.exec_wait(&exec.id).await.map(|exit| (exit.code, said))
        };
        match tokio::time::timeout(HOOK_TIMEOUT, run)
            .await
            .map_err(|_| Fault::refused("the backup's hook timed out"))??
        {
            (0, _) => Ok(()),
            (code, said) => {
                let said = String::from_utf8_lossy(&said).replace(char::is_control, " ");
                Err(Fault::refused(format!("the backup's hook exited with code {code}: {}", said.trim())))
            }
        }
    }

    /// Fills the directory `data`, which has that name.
    pub(super) async fn restore(
        &self,
        assigned: &VolumeAssignment,
        origin: &VolumeOrigin,
        data: &Path,
    ) -> Result<(), Fault> {
        let repository =
            self.repository(&origin.repository, &origin.secret, assigned.origin_secret.as_ref())?;
        repository.open(false).await?;
        Ok(repository.restore(&origin.snapshot, data.parent().unwrap_or(data)).await?)
    }
}
