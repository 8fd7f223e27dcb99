//! Backups of the volumes that this node holds: when they are due, what they read, and the hooks around them.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_base::now_ms;
use agent_engine::ExecConfig;
use agent_engine::storage::Error;
use agent_engine::storage::restic::{NewBackup, Repository};
use agent_engine::volume::Stored;
use futures::{StreamExt as _, TryStreamExt as _};
use proto::v1::volume_report::Kind;
use proto::v1::{AssignedBackup, VolumeAssignment, VolumeReport};
use tokio::io::AsyncReadExt;
use tokio_util::task::AbortOnDropHandle;

use super::backup_api::Coordinator;
use super::controllers::report;
use super::repository::{clean_up, owner};
use super::{Assigned, ClusterVolumes, Fault};

/// Until a backup that has failed is tried again, at most.
const RETRY: Duration = Duration::from_secs(300);
/// Between two looks at one that runs.
const LOOK: Duration = Duration::from_secs(1);
const HOOK_TIMEOUT: Duration = Duration::from_secs(6 * 3600);
/// The containers of a directory stay frozen for at least this long before a store that hangs is given up.
const MIN_FREEZE_LIMIT: Duration = Duration::from_secs(30);
const MAX_HOOK_OUTPUT: usize = 400;
/// Directories that are read at a time while their containers are frozen.
const MAX_PARALLEL: usize = 4;

/// The scheduled backups of one volume.
#[derive(Default)]
pub(crate) struct Schedule {
    running: Option<AbortOnDropHandle<()>>,
    /// When the last one began, and with which settings.
    last: Option<(Instant, AssignedBackup)>,
}

/// One volume's part in a backup.
struct Part {
    stored: Stored,
    settings: AssignedBackup,
    repository: Repository,
    new: NewBackup,
    /// For a directory volume: files that have changed since this time are read again.
    drafted_at_ms: u64,
    /// The ID of the finished backup.
    id: String,
}

impl Part {
    /// For a volume in an image file: the directory in which its snapshot is `data`.
    fn snapshot_parent(&self) -> PathBuf {
        self.stored.image.root().join("backup")
    }

    async fn delete_snapshot(&self) -> Result<(), Error> {
        self.stored.image.delete_subvolumes(&[self.snapshot_parent().join("data")]).await
    }
}

fn backup_report(assigned: &VolumeAssignment) -> Option<VolumeReport> {
    let repository = assigned.backup.as_ref()?.repository.clone();
    Some(VolumeReport { repository, ..report(assigned, Kind::BackedUp) })
}

impl ClusterVolumes {
    /// Starts a backup if one is due; answers when to look again.
    pub(super) fn schedule_backup(&self, assigned: &Assigned, schedule: &mut Schedule) -> Option<Duration> {
        let backup =
            assigned.backup.as_ref().filter(|backup| assigned.is_applied && backup.interval_ms != 0)?;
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
        Ok(Box::pin(self.back_up_all(&[name.to_owned()], None)).await?.pop().unwrap_or_default())
    }

    /// As [`ClusterVolumes::back_up`], for some volumes at one instant. `names` is sorted, and not empty.
    pub(super) async fn back_up_all(
        &self,
        names: &[String],
        coordinator: Option<&mut Coordinator>,
    ) -> Result<Vec<String>, Fault> {
        let mut alone = Vec::new();
        let mut held = Vec::new();
        for name in names {
            alone.push(self.remember(name, |memory| Arc::clone(&memory.backup)).lock_owned().await);
            held.push(self.held(name).await?);
        }
        let is_coordinated = coordinator.is_some();
        let assigned: Vec<_> = held.iter().map(|(assigned, _)| assigned.as_ref()).collect();
        let outcome = self.using_all(&assigned, self.run_backup(&held, coordinator)).await;
        let mut reports: Vec<VolumeReport> = assigned.iter().copied().filter_map(backup_report).collect();
        match &outcome {
            Ok(parts) => {
                reports.iter_mut().zip(parts).for_each(|(report, part)| report.snapshot.clone_from(&part.id));
            }
            // It may be another volume's fault, and the coordinator tells of it.
            Err(_) if is_coordinated => reports.clear(),
            Err(fault) => reports.iter_mut().for_each(|report| report.error = fault.to_string()),
        }
        // Before retention, which may delete the backup that the controllers know as the latest.
        self.report(reports).await;
        let parts = outcome?;
        for part in &parts {
            clean_up(&part.repository, &part.new.owner, &part.settings).await;
        }
        Ok(parts.into_iter().map(|part| part.id).collect())
    }

    async fn run_backup(
        &self,
        held: &[(Assigned, Stored)],
        coordinator: Option<&mut Coordinator>,
    ) -> Result<Vec<Part>, Fault> {
        let mut parts = Vec::new();
        for (assigned, stored) in held {
            super::archive::check_here(stored)?;
            let repository = self.backups_of(assigned, true).await?;
            let settings = assigned.backup.clone().unwrap_or_default();
            let owner = owner(assigned);
            let parent = repository
                .list()
                .await?
                .into_iter()
                .rfind(|backup| backup.owner == owner)
                .map(|backup| backup.id);
            let new = NewBackup { owner, parent, is_restored: settings.is_restored, ..NewBackup::default() };
            parts.push(Part {
                stored: stored.clone(),
                settings,
                repository,
                new,
                drafted_at_ms: 0,
                id: String::new(),
            });
        }
        let mut hooked = 0;
        let mut outcome = async {
            for part in &parts {
                self.hook(part, &part.settings.before).await?;
                hooked += 1;
            }
            Box::pin(self.save(&mut parts, coordinator)).await
        }
        .await;
        for part in &parts[..hooked] {
            outcome = outcome
                .and(self.hook(part, &part.settings.after).await)
                .and(part.delete_snapshot().await.map_err(Fault::from));
        }
        outcome.map(|()| parts)
    }

    async fn save(&self, parts: &mut [Part], mut coordinator: Option<&mut Coordinator>) -> Result<(), Fault> {
        let began = Instant::now();
        for part in parts.iter_mut() {
            self.prepare(part).await?;
        }
        let limit = MIN_FREEZE_LIMIT.max(2 * began.elapsed());
        if let Some(coordinator) = &mut coordinator {
            let instant_ms = coordinator.next_step().await?.instant_ms;
            parts.iter_mut().for_each(|part| part.new.instant_ms = Some(instant_ms));
        }
        match parts {
            [only] if only.stored.is_image && coordinator.is_none() => self.capture(only).await?,
            _ => {
                let names: Vec<String> = parts.iter().map(|part| part.stored.config.name.clone()).collect();
                let captures: Vec<_> = parts.iter_mut().map(|part| self.capture(part)).collect();
                let captured =
                    futures::stream::iter(captures).buffer_unordered(MAX_PARALLEL).try_collect::<()>();
                let others_frozen = async {
                    futures::future::OptionFuture::from(coordinator.map(Coordinator::next_step))
                        .await
                        .transpose()
                };
                let limited = Box::pin(async {
                    tokio::time::timeout(limit, futures::future::try_join(captured, others_frozen)).await
                });
                let too_long = |_| {
                    Fault::refused(format!(
                        "its containers were frozen for {limit:?}, and the store was not done"
                    ))
                };
                self.while_frozen(&names, limited).await?.map_err(too_long)??;
            }
        }
        for part in parts.iter_mut().filter(|part| part.stored.is_image) {
            part.id = part.repository.back_up(&part.snapshot_parent(), &part.new).await?;
        }
        Ok(())
    }

    /// All that can be done while the containers run.
    async fn prepare(&self, part: &mut Part) -> Result<(), Fault> {
        if part.stored.is_image {
            let parent = part.snapshot_parent();
            std::fs::create_dir_all(&parent).map_err(Error::host("create", &parent))?;
            return Ok(part.delete_snapshot().await?);
        }
        part.drafted_at_ms = self.directory(part.stored.data.clone()).clock_ms().await?;
        let draft = NewBackup { is_draft: true, ..part.new.clone() };
        part.new.parent = Some(part.repository.back_up(&part.stored.dir, &draft).await?);
        Ok(())
    }

    /// Fixes the state that is backed up: of an image by a snapshot, of a directory by reading what has changed.
    async fn capture(&self, part: &mut Part) -> Result<(), Fault> {
        if part.stored.is_image {
            return Ok(part.stored.image.snapshot_to(&part.snapshot_parent().join("data")).await?);
        }
        self.directory(part.stored.data.clone()).touch_changed_since(part.drafted_at_ms).await?;
        part.id = part.repository.back_up(&part.stored.dir, &part.new).await?;
        Ok(())
    }

    async fn hook(&self, part: &Part, command: &str) -> Result<(), Fault> {
        if command.is_empty() || part.settings.is_idle {
            return Ok(());
        }
        let volume = &part.stored.config.name;
        let engine = &self.0.engine;
        let suits = |container: &agent_engine::Container| match part.settings.service.as_str() {
            "" => container.config.mounts.iter().any(|mount| mount.is_of_volume(volume) && !mount.read_only),
            service => container.name.split('.').next() == Some(service),
        };
        let stack = &part.settings.hook_stack;
        let mut running = engine.running_with(volume).await;
        running.retain(|container| {
            stack.is_empty() || container.config.labels.get(container_spec::task::STACK_LABEL) == Some(stack)
        });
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
}
