//! This node's trash: listed for users, emptied when its day is over or the disk is full, and given names again.

use std::time::{Duration, Instant};

use agent_base::{now_ms, problems, space};
use agent_engine::storage::tool;
use agent_engine::volume::{self, Origin, VolumeError};
use data_gate::Permit;
use data_gate::node::{self, TRASH_PERIOD};
use disk::{Level, Room};
use proto::v1::trash_entry::Origin as WireOrigin;
use proto::v1::volume_assignment::Role;
use proto::v1::{DiskVolume, TrashEntry};

use super::eviction::{self, Candidate};
use super::{ClusterVolumes, Fault, POLL, check_here, inventory};

/// Between two looks at the disk, however full it is.
const MIN_PAUSE: Duration = Duration::from_millis(250);
/// A crash makes the trash keep its entries longer by at most this.
const SAVE_INTERVAL: Duration = Duration::from_secs(600);
/// How long a list waits for the sizes of new entries.
const SIZE_TIMEOUT: Duration = Duration::from_secs(1);
/// Two clocks that differ by less than this agree.
const CLOCK_TOLERANCE_MS: u64 = 5_000;

/// An entry as users and controllers see it at the time `now_ms`.
pub(crate) fn to_wire(entry: &volume::TrashEntry, now_ms: u64) -> TrashEntry {
    let origin = match entry.origin {
        _ if entry.is_unused => WireOrigin::Unused,
        None => WireOrigin::Unspecified,
        Some(Origin::Removed) => WireOrigin::Removed,
        Some(Origin::Replaced) => WireOrigin::Replaced,
        Some(Origin::ReplacedByRestore) => WireOrigin::ReplacedByRestore,
        Some(Origin::ReplacedByImport) => WireOrigin::ReplacedByImport,
        Some(Origin::ReplacedByRename) => WireOrigin::ReplacedByRename,
        Some(Origin::ReplacedByUndelete) => WireOrigin::ReplacedByUndelete,
        Some(Origin::FetchedForRestore | Origin::FetchedForImport | Origin::CopiedForExport) => {
            WireOrigin::Unused
        }
        Some(Origin::Unrecorded) => WireOrigin::Unrecorded,
    };

    TrashEntry {
        key: entry.key().to_owned(),
        volume: Some(DiskVolume { name: entry.name.clone(), ..inventory::describe(&entry.stored) }),
        removed_at_ms: entry.at_ms,
        expires_at_ms: if is_unrecorded(entry) { 0 } else { expiry_ms(entry.at_ms, entry.kept, now_ms) },
        origin: origin.into(),
        used_bytes: entry.size.map(|size| size.bytes),
    }
}

fn is_unrecorded(entry: &volume::TrashEntry) -> bool {
    entry.origin == Some(Origin::Unrecorded)
}

/// When an entry expires. While the wall clock agrees with the entry's age, every list shows the same moment.
fn expiry_ms(removed_at_ms: u64, kept: Duration, now_ms: u64) -> u64 {
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or_default();
    let by_wall_clock = removed_at_ms.saturating_add(millis(TRASH_PERIOD));
    let by_age = now_ms + millis(TRASH_PERIOD.saturating_sub(kept));

    if by_age.abs_diff(by_wall_clock) < CLOCK_TOLERANCE_MS {
        return by_wall_clock;
    }
    by_age
}

/// Shows an early deletion in `ctl info` and `ctl status` when the controllers cannot record it.
pub(crate) fn warn_of_eviction(volume: &str) {
    let summary = format!("volume {volume} was deleted from the trash early, because the disk was full");
    problems::incident(&format!("trash {volume}"), summary);
}

impl ClusterVolumes {
    /// The trash, oldest first. It waits a moment for the sizes of entries that have just arrived. An entry whose files
    /// are missing is left out, so that no undelete gives up a volume for it.
    pub async fn measured_trash(&self) -> Vec<TrashEntry> {
        let began = Instant::now();
        loop {
            let mut entries = self.store().trash_entries();
            entries.retain(|entry| super::holder::check_has_files(&entry.stored).is_ok());
            if entries.iter().all(|entry| entry.size.is_some()) || began.elapsed() > SIZE_TIMEOUT {
                let now = now_ms();
                return entries.iter().map(|entry| to_wire(entry, now)).collect();
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Deletes entries of the trash for good.
    pub async fn empty_trash(&self, keys: &[String], permit: Permit) -> Result<(), Fault> {
        for entry in self.store().trash_entries() {
            if keys.iter().any(|key| key == entry.key()) && !self.is_replacement(entry.key()) {
                self.store().delete(entry.key(), permit).await?;
            }
        }
        Ok(())
    }

    /// Whether the controllers have chosen an entry to replace a volume.
    fn is_replacement(&self, key: &str) -> bool {
        self.assignments().iter().any(|assigned| assigned.replacement == key)
    }

    fn observe(&self, entry: &volume::TrashEntry) -> node::TrashEntry {
        let awaits_controllers = self.identity().is_ok() && self.0.assigned.borrow().is_none();

        node::TrashEntry {
            kept: entry.kept,
            is_unused: entry.is_unused,
            may_be_chosen: awaits_controllers || self.is_replacement(entry.key()),
            is_unrecorded: is_unrecorded(entry),
            was_replaced_on_full_disk: entry.was_replaced_on_full_disk
                && entry.stored.mark.is_none_or(|mark| mark.role != volume::Role::Copy),
        }
    }

    /// Data that was found without a record is a problem until a user has decided about it.
    fn warn_of_unrecorded(&self) {
        let mut summaries = Vec::new();
        for entry in self.store().trash_entries().iter().filter(|entry| is_unrecorded(entry)) {
            summaries.push(format!(
                "the files of volume {} had no record, and wait in the trash; purge them, or: ctl volume undelete {}",
                entry.name,
                entry.key()
            ));
        }
        problems::set("volumes without a record", summaries);
    }

    /// Measures each new entry.
    pub(super) async fn measure_trash(&self) {
        let mut changes = self.store().changes();
        changes.mark_changed();
        while changes.changed().await.is_ok() {
            self.store().measure_trash().await;
        }
    }

    /// Deletes what has expired, and what a full disk needs. It does not wake up while the trash is empty.
    pub(super) async fn keep_trash(&self) {
        let mut changes = self.store().changes();
        let mut saved_at = Instant::now();

        loop {
            self.warn_of_unrecorded();
            if self.store().trash_entries().is_empty() && changes.changed().await.is_err() {
                return;
            }

            let room = Room::on(self.store().root()).unwrap_or_default();
            tokio::time::sleep(space::time_to_reach(&room, Level::Full).max(MIN_PAUSE)).await;

            if let Err(error) = self.expire_trash().await {
                problems::failed("trash", "cannot delete an expired entry of the trash", &error);
            }
            self.0.engine.relieve_disk();
            if let Err(error) = self.evict().await {
                problems::failed("trash", "the disk is full, and the trash cannot be emptied", &error);
            }

            if saved_at.elapsed() >= SAVE_INTERVAL {
                saved_at = Instant::now();
                self.store().save_trash_ages().await;
            }
        }
    }

    async fn expire_trash(&self) -> Result<(), VolumeError> {
        for entry in self.store().trash_entries() {
            if let Some(permit) = node::expire(self.observe(&entry)) {
                self.store().delete(entry.key(), permit).await?;
            }
        }
        Ok(())
    }

    /// Deletes one entry if the disk is full, and stays so without all that can be made again.
    async fn evict(&self) -> Result<(), VolumeError> {
        if self.next_to_evict().is_none() {
            return Ok(());
        }

        self.0.engine.free_all_but_trash().await;
        // Some file systems count deleted files as free only after a sync. If that fails, the disk is judged as it is.
        let _ = tool::sync(self.store().root()).await;
        let Some((entry, permit)) = self.next_to_evict() else { return Ok(()) };

        self.store().delete(entry.key(), permit).await?;
        if !entry.is_unused && !*self.0.knows_disks.borrow() {
            warn_of_eviction(&entry.name);
        }
        Ok(())
    }

    /// The entry that would go if the disk stayed as it is after its caches have been deleted.
    fn next_to_evict(&self) -> Option<(volume::TrashEntry, Permit)> {
        let room = Room::on(self.store().root()).ok()?;
        let disk = node::Disk {
            is_full: room.is_below(Level::Full),
            has_given_up_caches: true,
            has_own_work: self.0.engine.space().has_own_work(),
        };

        let mut entries = self.store().trash_entries();
        let candidates: Vec<Candidate> =
            entries.iter().map(|entry| Candidate { entry: self.observe(entry), size: entry.size }).collect();
        let (index, permit) = eviction::choose(&candidates, &room, disk)?;
        Some((entries.swap_remove(index), permit))
    }

    /// Names a volume or an entry of the trash that no cluster has assigned. With a permit, a volume that has the name
    /// goes to the trash.
    pub async fn rename(&self, from: &str, name: &str, replace: Option<Permit>) -> Result<(), Fault> {
        let store = self.store();
        if !store.trash_entries().iter().any(|entry| entry.key() == from) {
            self.check_own(from)?;
        }
        if self.assignment(name).is_some() {
            return Err(VolumeError::OfCluster(name.to_owned()).into());
        }

        if let Some(permit) = replace
            && from != name
            && let Some(replaced) = store.stored(name)
        {
            self.check_unused(name).await?;
            // A copy is not a volume of this node.
            store.get(name)?;
            check_here(&replaced)?;
            store.move_to_trash(name, store.origin_when_replaced_by(from), permit).await?;
        }
        Ok(store.rename(from, name, None, None).await?)
    }

    /// Fails unless a volume is this node's own, and unused.
    fn check_own(&self, name: &str) -> Result<(), Fault> {
        let found = self.0.engine.volume(name)?;
        let stored = self.store().stored(name);
        stored.as_ref().map(check_here).transpose()?;

        let name = name.to_owned();
        if !found.containers.is_empty() {
            return Err(VolumeError::InUse { name, containers: found.containers }.into());
        }
        if !found.services.is_empty() {
            return Err(VolumeError::OfService { name, services: found.services }.into());
        }

        let is_marked = stored.is_some_and(|stored| stored.mark.is_some());
        if self.assignment(&name).is_some_and(|assigned| is_marked || assigned.role() == Role::Holder) {
            return Err(VolumeError::OfCluster(name).into());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 86_400_000;

    #[test]
    fn the_expiry_stands_still_unless_the_clock_was_set() {
        let kept = Duration::from_secs(60);
        for now_ms in [DAY_MS + 59_999, DAY_MS + 60_000, DAY_MS + 60_001] {
            assert_eq!(expiry_ms(DAY_MS, kept, now_ms), 2 * DAY_MS);
        }

        assert_eq!(expiry_ms(DAY_MS, kept, 21 * DAY_MS + 60_000), 22 * DAY_MS);
    }
}
