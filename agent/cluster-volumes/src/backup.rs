//! Makes backups of the volumes that this node holds: what they read, and when containers are frozen for that.

mod hooks;
mod schedule;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_engine::storage::Error;
use agent_engine::storage::restic::{Backup, NewBackup, Repository};
use agent_engine::volume::Stored;
use container_spec::mount::lineage::Relation;
use futures::{StreamExt as _, TryStreamExt as _};
use proto::v1::volume_report::Kind;
use proto::v1::{AssignedBackup, VolumeAssignment, VolumeReport};

pub(crate) use self::schedule::Schedule;
use super::backup_api::Coordinator;
use super::controllers::report;
use super::repository::retention::Finished;
use super::repository::{self, Series, of_store, owner};
use super::{Assigned, ClusterVolumes, Fault, old_disk};

/// The containers of a directory stay frozen for at least this long before a store that hangs is given up.
const MIN_FREEZE_LIMIT: Duration = Duration::from_secs(30);
/// Directories that are read at a time while their containers are frozen.
const MAX_PARALLEL: usize = 4;

/// One volume's part in a backup.
struct Part {
    assigned: Assigned,
    stored: Stored,
    settings: AssignedBackup,
    repository: Repository,
    /// The volume's backups under earlier names, as far as retention applies to them.
    earlier: Vec<Series>,
    new: NewBackup,
    /// The hook `before` has been started, so `after` is owed.
    has_begun: bool,
    /// It is read from a snapshot. Otherwise its live files are read, the second time while its containers are frozen.
    has_snapshot: bool,
    /// Without a snapshot: files that have changed since this time are read again.
    drafted_at_ms: u64,
    /// The backup has all that was written until then.
    captured_at: Instant,
    /// The ID of the finished backup.
    id: String,
}

impl Part {
    /// For a volume in an image file: the directory in which its snapshot is `data`.
    fn snapshot_parent(&self) -> PathBuf {
        self.stored.image.root().join("backup")
    }

    /// The directory in which its live files are `data`.
    fn live_parent(&self) -> PathBuf {
        if self.stored.is_image { self.stored.image.root() } else { self.stored.dir.clone() }
    }

    async fn take_snapshot(&self) -> Result<(), Error> {
        self.stored.image.snapshot_to(&self.snapshot_parent().join("data")).await
    }

    async fn delete_snapshot(&self) -> Result<(), Error> {
        self.stored.image.delete_subvolumes(&[self.snapshot_parent().join("data")]).await
    }

    /// Clears the place for the snapshot. In an image that may have no room for one, it also tries to take one.
    async fn prepare_snapshot(&self) -> Result<(), Error> {
        self.stored.image.create_dir(&self.snapshot_parent()).await?;
        self.delete_snapshot().await?;

        if self.stored.image.is_nearly_full() {
            self.take_snapshot().await?;
            self.delete_snapshot().await?;
        }
        Ok(())
    }
}

/// Tells of a finished backup, or of its failure.
fn backup_report(assigned: &VolumeAssignment, outcome: Result<&Part, &Fault>) -> Option<VolumeReport> {
    let repository = assigned.backup.as_ref()?.repository.clone();
    let report = VolumeReport { repository, ..report(assigned, Kind::BackedUp) };
    Some(match outcome {
        Ok(part) => {
            let age_ms = u64::try_from(part.captured_at.elapsed().as_millis()).unwrap_or(u64::MAX);
            VolumeReport { snapshot: part.id.clone(), age_ms, ..report }
        }
        Err(fault) => VolumeReport { error: fault.to_string(), ..report },
    })
}

impl ClusterVolumes {
    /// Makes a backup, tells the controllers how that went, and returns its ID.
    pub(super) async fn back_up(&self, name: &str) -> Result<String, Fault> {
        Ok(Box::pin(self.back_up_all(&[name.to_owned()], None)).await?.pop().unwrap_or_default())
    }

    /// As [`ClusterVolumes::back_up`], for some volumes at one instant. `names` is sorted, and not empty.
    pub(super) async fn back_up_all(
        &self,
        names: &[String],
        coordinator: Option<&mut Coordinator>,
    ) -> Result<Vec<String>, Fault> {
        let mut locks = Vec::new();
        let mut parts = Vec::new();
        for name in names {
            locks.push(self.remember(name, |memory| Arc::clone(&memory.backup)).lock_owned().await);
            let (assigned, stored) = self.held(name).await?;
            match self.using(&assigned, Box::pin(self.open_part(&assigned, stored))).await {
                Ok(part) => parts.push(part),
                Err(fault) => {
                    self.report(Vec::from_iter(backup_report(&assigned, Err(&fault)))).await;
                    return Err(fault);
                }
            }
        }

        let is_coordinated = coordinator.is_some();
        let outcome = Box::pin(self.save_between_hooks(&mut parts, coordinator)).await;

        if outcome.is_ok() {
            for part in &parts {
                old_disk::note_backup(&part.stored, part.assigned.epoch, &part.id);
            }
        }

        // The failure of a coordinated backup may be another volume's fault, and the coordinator tells of it.
        if outcome.is_ok() || !is_coordinated {
            let report = |part: &Part| backup_report(&part.assigned, outcome.as_ref().map(|()| part));
            let reports = parts.iter().filter_map(report).collect();
            // Before retention, which may delete the backup that the controllers know as the latest.
            self.report(reports).await;
        }
        outcome?;

        for part in &parts {
            self.clean_up(Finished {
                volume: &part.assigned.name,
                settings: &part.settings,
                repository: &part.repository,
                owner: &part.new.owner,
                id: &part.id,
                earlier: &part.earlier,
            })
            .await;
        }
        Ok(parts.into_iter().map(|part| part.id).collect())
    }

    /// Opens a volume's repositories, and finds the backup to build on.
    async fn open_part(&self, assigned: &Assigned, stored: Stored) -> Result<Part, Fault> {
        super::archive::check_here(&stored)?;
        let settings = repository::settings(assigned)?;
        let repository = self.open_for_backup(&assigned.name, settings).await.map_err(of_store)?;

        let mut earlier = Vec::new();
        for place in settings.earlier.iter().filter(|place| place.expires) {
            match self.open_earlier(place).await {
                Ok(series) => earlier.extend(series),
                // Retention then counts fewer backups, and so deletes fewer.
                Err(error) => tracing::warn!(volume = assigned.name, %error, "cannot open earlier backups"),
            }
        }

        let owner = owner(assigned.id);
        let mut existing = repository.list().await?;
        existing.retain(|backup| repository::relation(settings, backup) != Relation::Foreign);
        let all = existing.iter().chain(earlier.iter().flat_map(|series| &series.backups));
        let new = NewBackup {
            parent: existing.iter().rfind(|backup| backup.owner == owner).map(|backup| backup.id.clone()),
            owner,
            is_restored: settings.is_restored,
            lineage: repository::lineage_id(settings),
            follows_ms: all.map(Backup::order_ms).max().unwrap_or_default(),
            ..NewBackup::default()
        };

        Ok(Part {
            assigned: Arc::clone(assigned),
            stored,
            settings: settings.clone(),
            repository,
            earlier,
            new,
            has_begun: false,
            has_snapshot: false,
            drafted_at_ms: 0,
            captured_at: Instant::now(),
            id: String::new(),
        })
    }

    /// Returns the first failure. Whatever fails, each `after` that is owed runs.
    async fn save_between_hooks(
        &self,
        parts: &mut [Part],
        coordinator: Option<&mut Coordinator>,
    ) -> Result<(), Fault> {
        let assigned: Vec<Assigned> = parts.iter().map(|part| Arc::clone(&part.assigned)).collect();
        let assigned: Vec<&VolumeAssignment> = assigned.iter().map(AsRef::as_ref).collect();
        let work = async {
            for part in parts.iter_mut() {
                part.has_begun = true;
                Box::pin(self.run_before(&part.assigned)).await?;
            }

            let mut saved = Box::pin(self.save(parts, coordinator)).await;
            for part in parts.iter() {
                saved = saved.and(part.delete_snapshot().await.map_err(Fault::from));
            }
            saved
        };
        let mut outcome = self.using_all(&assigned, work).await;

        for part in parts.iter().filter(|part| part.has_begun && !part.settings.is_idle) {
            let after = Box::pin(self.run_after(&part.assigned.name)).await;
            outcome = outcome.and(after.map_err(Fault::from));
        }
        outcome
    }

    async fn save(&self, parts: &mut [Part], mut coordinator: Option<&mut Coordinator>) -> Result<(), Fault> {
        let is_coordinated = coordinator.is_some();
        let began = Instant::now();
        for part in parts.iter_mut() {
            let prepared = self.prepare(part).await;
            // This failure is the volume's own, as when its store is full, so no coordinator reports it.
            if let Err(fault) = &prepared
                && is_coordinated
            {
                self.report(Vec::from_iter(backup_report(&part.assigned, Err(fault)))).await;
            }
            prepared?;
        }
        let limit = MIN_FREEZE_LIMIT.max(2 * began.elapsed());

        if let Some(coordinator) = &mut coordinator {
            let instant_ms = coordinator.next_step().await?.instant_ms;
            for part in parts.iter_mut() {
                part.new.instant_ms = Some(instant_ms);
            }
        }

        match parts {
            // One snapshot is of one instant by itself.
            [only] if only.has_snapshot && coordinator.is_none() => self.capture(only).await?,
            _ => self.capture_frozen(parts, coordinator, limit).await?,
        }

        for part in parts.iter_mut().filter(|part| part.has_snapshot) {
            let saved =
                part.repository.back_up(&part.snapshot_parent(), &part.new).await.map_err(Fault::from);
            if let Err(fault) = &saved
                && is_coordinated
            {
                self.report(Vec::from_iter(backup_report(&part.assigned, Err(fault)))).await;
            }
            part.id = saved?;
        }
        Ok(())
    }

    /// Captures all volumes while their containers are frozen, and thaws those once the other nodes have frozen theirs.
    async fn capture_frozen(
        &self,
        parts: &mut [Part],
        coordinator: Option<&mut Coordinator>,
        limit: Duration,
    ) -> Result<(), Fault> {
        let names: Vec<String> = parts.iter().map(|part| part.stored.config.name.clone()).collect();
        let captures: Vec<_> = parts.iter_mut().map(|part| self.capture(part)).collect();
        let captured = futures::stream::iter(captures).buffer_unordered(MAX_PARALLEL).try_collect::<()>();
        let others_frozen = async {
            if let Some(coordinator) = coordinator {
                coordinator.next_step().await?;
            }
            Ok(())
        };

        let limited = Box::pin(async {
            tokio::time::timeout(limit, futures::future::try_join(captured, others_frozen)).await
        });
        match self.while_frozen(&names, limited).await? {
            Ok(captured) => captured.map(drop),
            Err(_) => Err(Fault::refused(format!(
                "its containers were frozen for {limit:?}, and the store was not done"
            ))),
        }
    }

    /// All that can be done while the containers run.
    async fn prepare(&self, part: &mut Part) -> Result<(), Fault> {
        if part.stored.is_image {
            match part.prepare_snapshot().await {
                Ok(()) => {
                    part.has_snapshot = true;
                    return Ok(());
                }
                // Its containers have filled even the reserve. The files can still be read where they are.
                Err(error) if error.is_full() => {}
                Err(error) => return Err(error.into()),
            }
        }

        part.drafted_at_ms = self.directory(part.stored.data.clone()).clock_ms().await?;
        let draft = NewBackup { is_draft: true, ..part.new.clone() };
        part.new.parent = Some(part.repository.back_up(&part.live_parent(), &draft).await?);
        Ok(())
    }

    /// Fixes the state that is backed up: by a snapshot, or else by reading what has changed.
    async fn capture(&self, part: &mut Part) -> Result<(), Fault> {
        part.captured_at = Instant::now();
        if part.has_snapshot {
            return Ok(part.take_snapshot().await?);
        }

        match self.directory(part.stored.data.clone()).touch_changed_since(part.drafted_at_ms).await {
            Ok(()) => {}
            // Without room to mark the files that have changed, all are read again.
            Err(error) if error.is_full() => part.new.parent = None,
            Err(error) => return Err(error.into()),
        }
        part.id = part.repository.back_up(&part.live_parent(), &part.new).await?;
        Ok(())
    }
}
