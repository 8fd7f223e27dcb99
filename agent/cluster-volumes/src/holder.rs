//! The part of the node that has a volume's live data: creating it, and keeping its mark and size as assigned.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use agent_base::problems;
use agent_engine::boot_ms;
use agent_engine::volume::{Mark, Role, Stored, VolumeConfig};
use agent_task::volume as rules;
use data_gate::node;
use proto::v1::volume_report::Kind;
use proto::v1::{VolumeAssignment, VolumeReport};

use super::backup::Schedule;
use super::controllers::report;
use super::{Assigned, ClusterVolumes, Fault, old_disk};
use crate::round::mark;

/// A volume with more directories, links and empty files is not empty.
const MAX_EMPTY_ENTRIES: usize = 100;
/// A volume that is to get a size waits this long for its containers to stop before that is a problem.
const CONVERSION_PATIENCE: Duration = Duration::from_secs(30);
/// Until a volume that had no room to grow tries again.
const GROWTH_RETRY: Duration = Duration::from_secs(10);
const NO_LEASES: &str =
    "the keeper of this node is from before the upgrade and cannot enforce leases; drain and reboot the node";

pub(super) fn size_subject(volume: &str) -> String {
    format!("size of volume {volume}")
}

/// Fails if the node has the record of a volume or trash entry, but not its directory, as when a disk is not mounted.
pub(super) fn check_has_files(stored: &Stored) -> Result<(), Fault> {
    if !stored.is_movable() || stored.dir.try_exists().unwrap_or(true) {
        return Ok(());
    }
    Err(Fault::refused(format!(
        "the files of {} are not in {}; mount the disk that has them, or restore a backup if that is lost",
        stored.config.name,
        stored.dir.display()
    )))
}

impl ClusterVolumes {
    /// It stays a copy, which nobody sees, until it is complete.
    pub(super) async fn create(&self, assigned: &VolumeAssignment) -> Result<(), Fault> {
        let name = &assigned.name;
        let store = self.store();
        if store.stored(name).is_some() {
            store.delete(name, self.unfinished(name)?).await?;
        }
        let config =
            VolumeConfig { name: name.clone(), labels: assigned.labels.clone(), ..VolumeConfig::default() };
        let stored =
            store.create_marked(config, mark(assigned, Role::Copy), assigned.origin.is_some()).await?;
        let fill = async |data: PathBuf| match &assigned.origin {
            Some(origin) => self.fill_from(origin, assigned.origin_secret.as_ref(), &stored, &data).await,
            None => Ok(()),
        };
        if let Err(fault) = Box::pin(self.fill(&stored, assigned.size_bytes, fill)).await {
            store.delete(name, self.unfinished(name)?).await?;
            return Err(fault);
        }
        Ok(store.set_mark(name, Some(mark(assigned, Role::Live))).await?)
    }

    /// Answers when to look again.
    pub(super) async fn hold(
        &self,
        assigned: &Assigned,
        backups: &mut Schedule,
    ) -> Result<Option<Duration>, Fault> {
        let name = &assigned.name;
        let stored = self.store().stored(name).ok_or_else(|| Fault::Busy(String::new()))?;
        check_has_files(&stored)?;
        self.update_mark(assigned, stored.mark).await?;
        old_disk::compare_with_last_backup(&stored, assigned);

        let mut next_growth = None;
        if stored.is_image {
            self.store().mount_image(name).await?;
            next_growth = self.grow_if_room(assigned, &stored).await?;
        } else if assigned.size_bytes != 0
            && assigned.r#move.is_none()
            && (assigned.is_applied || !assigned.error.is_empty())
        {
            // Only once the controllers know that it is here, so that a new task can be prepared and the old one stops.
            let converted = self.convert(assigned, &stored, backups).await;
            converted.map_err(|fault| too_small(fault, assigned.size_bytes))?;
        }
        self.sweep_snapshots(&stored).await;

        let is_undescribed = *self.0.knows_disks.borrow()
            && assigned.labels.is_empty()
            && !super::inventory::labels(&stored).is_empty();
        if !assigned.is_applied
            || is_undescribed
            || self.assignment(name).is_some_and(|now| !now.error.is_empty())
        {
            let described = VolumeReport {
                labels: super::inventory::labels(&stored),
                is_elsewhere: !stored.is_movable(),
                ..report(assigned, Kind::Described)
            };
            let described = self.0.knows_disks.borrow().then_some(described);
            self.report(described.into_iter().chain([report(assigned, Kind::Held)]).collect()).await;
        }
        let next_check = self.check_empty(assigned, &stored).await;
        Ok(self.schedule_backup(assigned, backups).into_iter().chain(next_check).chain(next_growth).min())
    }

    /// Gives a volume its size, or returns when to try again. Its data is whole meanwhile, so its tasks must not wait for that.
    async fn grow_if_room(&self, assigned: &Assigned, stored: &Stored) -> Result<Option<Duration>, Fault> {
        let name = &assigned.name;
        match self.grow_image(stored, assigned.size_bytes).await {
            Ok(()) => {
                problems::clear(&size_subject(name));
                Ok(None)
            }
            Err(Fault::NoRoom(_)) => {
                let has = stored.image.size().unwrap_or_default() >> 20;
                let wanted = assigned.size_bytes >> 20;
                let summary = format!(
                    "volume {name} holds only {has} of its {wanted} MiB until this disk has room; free some, or see `ctl volume move`"
                );
                problems::set(&size_subject(name), [summary]);
                Ok(Some(GROWTH_RETRY))
            }
            Err(fault) => Err(fault),
        }
    }

    /// Tells the controllers if they ask and do not know; answers when to look again.
    async fn check_empty(&self, assigned: &VolumeAssignment, stored: &Stored) -> Option<Duration> {
        let interval =
            Some(Duration::from_millis(assigned.empty_check_interval_ms)).filter(|it| !it.is_zero())?;
        let data = stored.data.clone();
        let is_empty =
            tokio::task::spawn_blocking(move || is_empty(data).unwrap_or(false)).await.unwrap_or(false);
        if is_empty != assigned.is_known_empty {
            self.report(vec![report(assigned, if is_empty { Kind::Empty } else { Kind::NotEmpty })]).await;
        }
        Some(interval)
    }

    async fn update_mark(&self, assigned: &VolumeAssignment, known: Option<Mark>) -> Result<(), Fault> {
        let name = &assigned.name;
        let had_lease = known.is_some_and(|mark| mark.needs_lease);
        // Containers that run would be killed at once without one.
        let has_lease = self.store().lease(name).is_some_and(|until_ms| until_ms > boot_ms());
        let needs_lease = assigned.lease_ms != 0 && (had_lease || has_lease);
        if needs_lease && !self.0.engine.enforces_leases().await {
            return Err(Fault::refused(NO_LEASES));
        }
        let role = if rules::is_sealed(assigned) { Role::Sealed } else { Role::Live };
        let wanted = Some(Mark { needs_lease, ..mark(assigned, role) });
        if wanted != known {
            self.store().set_mark(name, wanted).await?;
        }
        if needs_lease != had_lease || !assigned.is_applied && needs_lease {
            self.0.engine.renew_lease(name, 0).await?;
        }
        match assigned.lease_ms != 0 && !needs_lease {
            true => Err(Fault::Busy("it has no lease yet".to_owned())),
            false => Ok(()),
        }
    }

    /// Copies a directory into an image: most of it while its containers run, and the rest when none does.
    async fn convert(
        &self,
        assigned: &Assigned,
        stored: &Stored,
        backups: &mut Schedule,
    ) -> Result<(), Fault> {
        let name = &assigned.name;
        let converted = async {
            if !stored.is_movable() {
                return Err(Fault::refused("its data is with a plugin or a device, and cannot get a size"));
            }
            self.format(stored, assigned.size_bytes, None).await?;
            let mut since_ms = 0;
            self.copy_into_image(stored, stored, &mut since_ms, false).await?;
            self.wait_until_unused(assigned, backups).await;
            self.retire_for_now(name, stored.mark).await?;

            let last_pass = self.copy_into_image(stored, stored, &mut since_ms, true).await;
            match node::moved(last_pass.is_ok()) {
                Some(permit) => Ok(self.store().switch_to_image(name, permit).await?),
                None => last_pass,
            }
        };
        let is_same = |now: &VolumeAssignment, was: &VolumeAssignment| {
            rules::is_same_part(now, was) && now.r#move.is_none() && now.revision == was.revision
        };
        let outcome = tokio::select! {
            outcome = Box::pin(converted) => outcome,
            () = self.changed(assigned, is_same) => Err(Fault::Busy(String::new())),
        };

        problems::clear(&size_subject(name));
        let has_failed = outcome.as_ref().is_err_and(|fault| !matches!(fault, Fault::Busy(_)));
        let is_image_live = self.store().stored(name).is_none_or(|now| now.is_image);
        if has_failed && let Some(permit) = node::unfinished(is_image_live) {
            self.store().delete_image(stored, permit).await?;
        }
        self.update_mark(assigned, self.store().stored(name).and_then(|now| now.mark)).await?;
        outcome
    }

    /// A deploy stops the old task at once. But after a rollback, or beside a container that a user started, this can last
    /// for ever, so it becomes a problem and the directory goes on being backed up.
    async fn wait_until_unused(&self, assigned: &Assigned, backups: &mut Schedule) {
        let name = &assigned.name;
        let began = Instant::now();

        while let Some(container) = self.0.engine.running_with(name).await.first() {
            if began.elapsed() < CONVERSION_PATIENCE {
                tokio::time::sleep(10 * super::POLL).await;
                continue;
            }

            let summary = format!(
                "volume {name} gets its size, and with it snapshots and copies, only once container {} has stopped; \
                 for a task: ctl service update --force SERVICE",
                container.name
            );
            problems::set(&size_subject(name), [summary]);
            self.schedule_backup(assigned, backups);
            tokio::time::sleep(50 * super::POLL).await;
        }

        // The directory that it reads is about to go.
        backups.cancel();
    }

    async fn retire_for_now(&self, name: &str, mark: Option<Mark>) -> Result<(), Fault> {
        self.store().set_mark(name, mark.map(|mark| Mark { role: Role::Sealed, ..mark })).await?;
        match self.0.engine.running_with(name).await.is_empty() {
            true => Ok(()),
            false => Err(Fault::Busy("a container has started meanwhile".to_owned())),
        }
    }

    /// Fails unless this node can enforce leases.
    pub(super) async fn check_leases(&self) -> Result<(), Fault> {
        if self.0.engine.enforces_leases().await { Ok(()) } else { Err(Fault::refused(NO_LEASES)) }
    }
}

/// Whether a directory has no file with content: at most the mount points of other volumes, and the like.
fn is_empty(directory: PathBuf) -> std::io::Result<bool> {
    let mut open = vec![directory];
    let mut count = 0;
    while let Some(directory) = open.pop() {
        for entry in std::fs::read_dir(directory)? {
            let entry = entry?;
            let found = entry.metadata()?;
            count += 1;
            if count > MAX_EMPTY_ENTRIES || found.is_file() && found.len() != 0 {
                return Ok(false);
            }
            open.extend(found.is_dir().then(|| entry.path()));
        }
    }
    Ok(true)
}

pub(crate) fn too_small(fault: Fault, size: u64) -> Fault {
    match fault {
        Fault::Storage(error) if error.is_full() && size != 0 => Fault::refused(format!(
            "its data does not fit into {} MiB; choose a larger size, for example with `ctl volume resize`",
            size >> 20
        )),
        other => other,
    }
}
