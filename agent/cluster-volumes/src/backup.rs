//! Makes backups of the volumes that this node holds: their repositories, hooks and reports. [`capture`] decides what is
//! read, and when containers are frozen for that.

mod capture;
mod hooks;
mod schedule;

use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_engine::storage::restic::{Backup, NewBackup, Repository};
use agent_engine::volume::Stored;
use container_spec::mount::lineage::Relation;
use proto::v1::volume_report::Kind;
use proto::v1::{AssignedBackup, VolumeAssignment, VolumeReport};

use self::capture::Method;
pub(crate) use self::schedule::Schedule;
use super::backup_api::Coordinator;
use super::controllers::report;
use super::repository::retention::Finished;
use super::repository::{self, Series, of_store, owner};
use super::{Assigned, ClusterVolumes, Fault, old_disk};

/// The containers of a directory stay frozen for at least this long before a store that hangs is given up.
const MIN_FREEZE_LIMIT: Duration = Duration::from_secs(30);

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
    method: Method,
    /// The backup has all that was written until then.
    captured_at: Instant,
    /// The ID of the finished backup.
    id: String,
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
        super::check_here(&stored)?;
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
            method: Method::Done,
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
            for part in parts.iter_mut() {
                saved = saved.and(part.clean_up().await.map_err(Fault::from));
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
            let prepared = Box::pin(self.prepare(part)).await;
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

        Box::pin(self.capture_all(parts, coordinator, limit)).await?;

        for part in parts.iter_mut() {
            let saved = Box::pin(part.upload()).await.map_err(Fault::from);
            if let Err(fault) = &saved
                && is_coordinated
            {
                self.report(Vec::from_iter(backup_report(&part.assigned, Err(fault)))).await;
            }
            saved?;
        }
        Ok(())
    }
}
