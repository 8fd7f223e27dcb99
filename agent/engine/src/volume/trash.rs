//! The trash: volumes under keys that no container can mount. This file knows what each entry is, how large it is, and how
//! long it has been there. It deletes nothing.
//!
//! Data that is to take a volume's place is put together here too, so a restore or import that is abandoned leaves nothing.
//!
//! An entry's age is counted on the kernel's boot clock while the agent runs, and saved now and then. Setting the time of
//! day does not change it, and time in which the agent was off does not count.

use std::cmp::Reverse;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use agent_base::now_ms;
use agent_runtime::keeper::boot_ms;
use container_spec::preview::PREVIEW_LABEL;
use container_spec::task::SLOT_LABEL;
use disk::Amount;
use serde::{Deserialize, Serialize};

use super::{Mark, Role, Stored, VolumeConfig, VolumeError, Volumes};
use crate::records::Durability;
use crate::snapshot::size;

/// Characters of a volume's name that stay in a name which is made from it.
const MAX_STEM: usize = 160;
const SET_ASIDE: &str = ".kept-";
/// On a copy that was set aside: until when it has the writes, in milliseconds since 1970.
pub const COPIED_AT_LABEL: &str = "roadstead.copied-at";

/// How an entry got into the trash.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    Removed,
    /// A conversion took its place, or data on another node by a command that this node does not know.
    Replaced,
    ReplacedByRestore,
    ReplacedByImport,
    ReplacedByRename,
    ReplacedByUndelete,
    FetchedForRestore,
    FetchedForImport,
    /// A copy that lasts only while the export runs.
    CopiedForExport,
    /// Data that was found on the disk without a record.
    Unrecorded,
}

/// The part of a volume's record that puts it in the trash.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Trashed {
    /// The name that it had, or is meant for.
    pub(super) name: String,
    /// When it arrived, by the time of day. It is only shown.
    at_ms: u64,
    /// Older agents read this, and fail on other values.
    #[serde(rename = "cause")]
    stage: Stage,
    /// `None` in the records of older agents.
    #[serde(default)]
    origin: Option<Origin>,
    /// The entry's age at `counted_at`.
    #[serde(default)]
    kept_ms: u64,
    /// By [`boot_ms`]; `None` stands for the start of this agent.
    #[serde(skip)]
    counted_at: Option<u64>,
    #[serde(default)]
    size: Option<Size>,
    /// As [`TrashEntry::was_replaced_on_full_disk`].
    #[serde(default)]
    pub(super) was_replaced_on_full_disk: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Stage {
    /// The entry was a volume.
    Removed,
    /// The entry is still being written.
    Filling,
    /// The entry is complete, and waits to become a volume.
    Staged,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Size {
    bytes: u64,
    inodes: u64,
}

impl Trashed {
    /// For a volume that arrives now.
    pub(super) fn new(name: &str, origin: Origin) -> Self {
        Self {
            name: name.to_owned(),
            at_ms: now_ms(),
            stage: Stage::Removed,
            origin: Some(origin),
            kept_ms: 0,
            counted_at: Some(boot_ms()),
            size: None,
            was_replaced_on_full_disk: false,
        }
    }

    pub(super) fn is_partial(&self) -> bool {
        self.stage == Stage::Filling
    }

    /// Whether it has never been a volume.
    pub(super) fn is_unused(&self) -> bool {
        self.stage != Stage::Removed
    }

    /// Both times are by [`boot_ms`].
    fn age_ms(&self, opened_at: u64, now: u64) -> u64 {
        self.kept_ms.saturating_add(now.saturating_sub(self.counted_at.unwrap_or(opened_at)))
    }
}

/// One volume in the trash.
#[derive(Debug, Clone)]
pub struct TrashEntry {
    /// The name that it had, or is meant for.
    pub name: String,
    /// When it got here, in milliseconds since 1970. The clock may have been wrong.
    pub at_ms: u64,
    /// How long agents have seen it here.
    pub kept: Duration,
    /// `None` if an older agent put it here.
    pub origin: Option<Origin>,
    /// The data was fetched for a restore or an import, and has never been a volume.
    pub is_unused: bool,
    /// Other data took its place when the disk had no room for a trash any more.
    pub was_replaced_on_full_disk: bool,
    /// What it takes of the disk; `None` until [`Volumes::measure_trash`] has seen it.
    pub size: Option<Amount>,
    /// Its data, under the entry's key.
    pub stored: Stored,
}

impl TrashEntry {
    /// Unique on this node.
    pub fn key(&self) -> &str {
        &self.stored.config.name
    }
}

/// Whether a volume has writes that a failover left behind.
pub fn is_set_aside(name: &str) -> bool {
    let numbers = name.rsplit_once(SET_ASIDE).and_then(|(_, end)| end.split_once('-'));
    numbers.is_some_and(|(id, epoch)| id.parse::<u64>().is_ok() && epoch.parse::<u64>().is_ok())
}

impl Volumes {
    /// The trash, oldest first.
    pub fn trash_entries(&self) -> Vec<TrashEntry> {
        let now = boot_ms();
        let mut entries = Vec::new();
        for (key, _) in self.snapshot() {
            let Some(trashed) = self.trashed(&key).filter(|trashed| !trashed.is_partial()) else { continue };
            let Some(stored) = self.stored(&key) else { continue };
            entries.push(TrashEntry {
                at_ms: trashed.at_ms,
                kept: Duration::from_millis(trashed.age_ms(self.inner.opened_at, now)),
                origin: trashed.origin,
                is_unused: trashed.is_unused(),
                was_replaced_on_full_disk: trashed.was_replaced_on_full_disk,
                size: trashed.size.map(|Size { bytes, inodes }| Amount { bytes, inodes }),
                name: trashed.name,
                stored,
            });
        }

        entries.sort_by_key(|entry| (Reverse(entry.kept), entry.at_ms));
        entries
    }

    fn trashed(&self, key: &str) -> Option<Trashed> {
        self.entry(key).ok()?.record().as_ref()?.trashed.clone()
    }

    /// A directory on the file system that has the volumes and the trash.
    pub fn root(&self) -> &Path {
        &self.inner.root
    }

    /// Whether the trash has entries, and is on the same file system as `dir`.
    pub fn has_trash_on(&self, dir: &Path) -> bool {
        let has_entries = self.entries().values().any(|entry| {
            let record = entry.record();
            record.as_ref().and_then(|record| record.trashed.as_ref()).is_some_and(|it| !it.is_partial())
        });
        let device = |path: &Path| std::fs::metadata(path).ok().map(|found| found.dev());
        has_entries && device(dir) == device(&self.inner.root)
    }

    /// What a volume is in the trash if `replacement`, a volume or a key, takes its place.
    pub fn origin_when_replaced_by(&self, replacement: &str) -> Origin {
        match self.trashed(replacement) {
            None => Origin::ReplacedByRename,
            Some(trashed) if !trashed.is_unused() => Origin::ReplacedByUndelete,
            Some(Trashed { origin: Some(Origin::FetchedForImport), .. }) => Origin::ReplacedByImport,
            Some(_) => Origin::ReplacedByRestore,
        }
    }

    /// For an entry that is being filled: the name that it is meant for, and its purpose.
    pub fn staging_of(&self, key: &str) -> Option<(String, Origin)> {
        let trashed = self.trashed(key).filter(Trashed::is_partial)?;
        Some((trashed.name, trashed.origin?))
    }

    pub(super) fn new_key(&self, name: &str) -> String {
        format!("{name:.MAX_STEM$}.trash-{}-{}", now_ms(), self.inner.next.fetch_add(1, Ordering::Relaxed))
    }

    /// The key under which an earlier attempt has begun to move a volume to the trash.
    pub(super) fn unfinished_move_to_trash(&self, name: &str) -> Option<String> {
        for (key, entry) in self.snapshot() {
            let Some(record) = entry.usable() else { continue };
            if record.trashed.is_some() && record.renamed_from.as_deref() == Some(name) {
                return Some(key);
            }
        }
        None
    }

    /// Keeps data that another node has taken over as an ordinary volume, and answers its name. Only a copy has `copied_at_ms`.
    pub async fn set_aside(
        &self,
        name: &str,
        mark: Mark,
        copied_at_ms: Option<u64>,
    ) -> Result<String, VolumeError> {
        let mut names = (mark.epoch..u64::MAX)
            .map(|epoch| format!("{name:.MAX_STEM$}{SET_ASIDE}{}-{epoch}", mark.id / 1000));
        let kept = names.find(|kept| self.entry(kept).is_err()).unwrap_or_default();

        // Without its labels: removing its stack must not take it along, unless that is a preview.
        let labels = self.stored(name).map(|stored| stored.config.labels);
        let mut labels = labels.filter(|labels| labels.contains_key(PREVIEW_LABEL)).unwrap_or_default();
        labels.remove(SLOT_LABEL);
        labels.extend(copied_at_ms.map(|ms| (COPIED_AT_LABEL.to_owned(), ms.to_string())));

        self.rename(name, &kept, None, Some(labels)).await?;
        Ok(kept)
    }

    /// Creates an empty entry for data that is to be the volume `name`. It counts after [`Volumes::finish_staging`].
    pub async fn begin_staging(&self, name: &str, purpose: Origin) -> Result<Stored, VolumeError> {
        super::check_name(name)?;
        let key = self.new_key(name);
        let mut options = self.stored(name).map(|stored| stored.config.options).unwrap_or_default();
        options.retain(|option, _| option == "size");

        let config = VolumeConfig { name: key.clone(), options, ..VolumeConfig::default() };
        let hidden = Mark { id: 0, epoch: 0, role: Role::Copy, needs_lease: false, is_plain: false };
        let stored = self.create_marked(config, hidden, true).await?;

        let trashed = Trashed { stage: Stage::Filling, ..Trashed::new(name, purpose) };
        self.change(&key, |record| record.trashed = Some(trashed)).await?;
        Ok(stored)
    }

    /// Notes that an entry has all its data. Its day begins now.
    pub async fn finish_staging(&self, key: &str) -> Result<(), VolumeError> {
        let finish = |trashed: &mut Trashed| {
            trashed.stage = Stage::Staged;
            trashed.at_ms = now_ms();
            trashed.counted_at = Some(boot_ms());
        };
        self.change(key, |record| record.trashed.iter_mut().for_each(finish)).await?;

        self.inner.changes.send_replace(());
        Ok(())
    }

    /// Measures the entries whose size is not known yet. That takes as long as listing their files.
    pub async fn measure_trash(&self) {
        for entry in self.trash_entries().into_iter().filter(|entry| entry.size.is_none()) {
            let dir = entry.stored.dir.clone();
            let Ok(Ok(usage)) = tokio::task::spawn_blocking(move || size::usage(&dir)).await else {
                continue;
            };

            let size = Some(Size { bytes: usage.allocated_bytes, inodes: usage.inodes });
            self.update_trashed(entry.key(), Durability::Volatile, |trashed| trashed.size = size).await;
        }
    }

    /// Writes the age of each entry to the disk, so that the next agent goes on counting from there.
    pub async fn save_trash_ages(&self) {
        let now = boot_ms();
        for entry in self.trash_entries() {
            let count = |trashed: &mut Trashed| {
                trashed.kept_ms = trashed.age_ms(self.inner.opened_at, now);
                trashed.counted_at = Some(now);
            };
            self.update_trashed(entry.key(), Durability::Synced, count).await;
        }
    }

    /// If the write fails, the change holds until the agent ends.
    async fn update_trashed(&self, key: &str, durability: Durability, update: impl FnOnce(&mut Trashed)) {
        let Ok(entry) = self.entry(key) else { return };
        let _work = entry.work.lock().await;
        let Some(mut record) = entry.usable() else { return };
        let Some(trashed) = &mut record.trashed else { return };

        update(trashed);
        if let Err(error) = self.store(key, &entry, record, durability).await {
            tracing::debug!(key, %error, "cannot store the age or size of an entry of the trash");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    #[test]
    fn the_age_of_an_entry_ignores_the_date_at_which_it_arrived() {
        for at_ms in [0, now_ms(), now_ms() + 9000 * HOUR_MS] {
            let trashed = Trashed { at_ms, counted_at: Some(HOUR_MS), ..Trashed::new("db", Origin::Removed) };
            assert_eq!(trashed.age_ms(0, 3 * HOUR_MS), 2 * HOUR_MS);
        }
    }

    #[test]
    fn the_next_agent_counts_on_from_the_saved_age() {
        let saved = Trashed { kept_ms: 20 * HOUR_MS, ..Trashed::new("db", Origin::Removed) };
        let read: Trashed = serde_json::from_str(&serde_json::to_string(&saved).unwrap()).unwrap();

        assert_eq!(read.age_ms(500 * HOUR_MS, 501 * HOUR_MS), 21 * HOUR_MS);
    }

    #[test]
    fn older_agents_and_this_one_read_each_other_s_entries() {
        let old: Trashed = serde_json::from_str(r#"{"name": "db", "at_ms": 5, "cause": "staged"}"#).unwrap();
        assert_eq!((old.stage, old.origin, old.age_ms(7, 7)), (Stage::Staged, None, 0));

        let new = serde_json::to_value(Trashed::new("db", Origin::ReplacedByRestore)).unwrap();
        assert_eq!(new["cause"], "removed");
    }
}
