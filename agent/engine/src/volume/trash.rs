//! The trash: volumes under keys that nobody sees, which are deleted after a day, or sooner when the disk runs short.
//!
//! Data that is to take a volume's place is put together here too, so a restore or import that is abandoned leaves nothing.

use std::sync::atomic::Ordering;
use std::time::Duration;

use agent_base::now_ms;
use container_spec::mount::backup::GRACE_PERIOD;
use container_spec::preview::PREVIEW_LABEL;
use container_spec::task::SLOT_LABEL;
use disk::Room;
use serde::{Deserialize, Serialize};

use super::{Entry, Mark, Record, Role, Stored, VolumeConfig, VolumeError, Volumes};
use crate::records::Durability;

/// Characters of a volume's name that stay in a name which is made from it.
const MAX_STEM: usize = 160;
/// A disk runs short below this much free space, or a twentieth of its size if that is less.
const MIN_FREE: u64 = 5 << 30;
/// For so long a short disk does not take data that waits for its name.
const STAGED_GRACE: Duration = Duration::from_secs(3600);
const SET_ASIDE: &str = ".kept-";

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Trashed {
    name: String,
    at_ms: u64,
    cause: Cause,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Cause {
    Removed,
    Filling,
    Staged,
}

impl Trashed {
    pub(super) fn is_partial(&self) -> bool {
        self.cause == Cause::Filling
    }
}

/// One volume in the trash.
#[derive(Debug, Clone)]
pub struct TrashEntry {
    /// The name that it had, or is meant for.
    pub name: String,
    /// When it got here, in milliseconds since 1970.
    pub at_ms: u64,
    /// It never had that name.
    pub is_staged: bool,
    /// Its data, under the entry's key.
    pub stored: Stored,
}

/// Whether a volume has writes that a failover left behind.
pub fn is_set_aside(name: &str) -> bool {
    let numbers = name.rsplit_once(SET_ASIDE).and_then(|(_, end)| end.split_once('-'));
    numbers.is_some_and(|(id, epoch)| id.parse::<u64>().is_ok() && epoch.parse::<u64>().is_ok())
}

impl Volumes {
    /// The trash, oldest first.
    pub fn trash_entries(&self) -> Vec<TrashEntry> {
        let mut entries = Vec::new();
        for (key, entry) in self.snapshot() {
            let trashed = entry.record().as_ref().and_then(|record| record.trashed.clone());
            if let Some(Trashed { name, at_ms, cause }) = trashed.filter(|trashed| !trashed.is_partial()) {
                entries.extend(self.stored(&key).map(|stored| TrashEntry {
                    name,
                    at_ms,
                    is_staged: cause == Cause::Staged,
                    stored,
                }));
            }
        }
        entries.sort_by_key(|entry| entry.at_ms);
        entries
    }

    fn new_key(&self, name: &str) -> String {
        format!("{name:.MAX_STEM$}.trash-{}-{}", now_ms(), self.inner.next.fetch_add(1, Ordering::Relaxed))
    }

    fn is_short_of(&self, bytes: u64) -> bool {
        Room::on(&self.inner.root)
            .is_ok_and(|room| room.free.saturating_sub(bytes) < (room.total / 20).min(MIN_FREE))
    }

    /// Moves a volume to the trash, whoever has it.
    pub async fn move_to_trash(&self, name: &str) -> Result<(), VolumeError> {
        let entry = self.entry(name)?;
        let _work = entry.work.lock().await;
        self.discard(name, &entry).await
    }

    /// The caller holds the `work` lock.
    pub(super) async fn discard(&self, name: &str, entry: &Entry) -> Result<(), VolumeError> {
        let has_data_here = self.stored(name).is_some_and(|stored| stored.is_movable());
        let Some(record) = entry.usable().filter(|_| has_data_here) else {
            return self.erase(name, entry, Durability::Synced).await;
        };
        let trashed = Some(Trashed { name: name.to_owned(), at_ms: now_ms(), cause: Cause::Removed });
        match self.move_record(name, entry, &self.new_key(name), Record { trashed, ..record }).await {
            // A full disk must not keep what could free it.
            Err(_) if self.is_short_of(0) => self.erase(name, entry, Durability::Synced).await,
            moved => moved,
        }
    }

    /// Keeps live data that another node has taken over as an ordinary volume, and answers its name.
    pub async fn set_aside(&self, name: &str, mark: Mark) -> Result<String, VolumeError> {
        let mut names = (mark.epoch..u64::MAX)
            .map(|epoch| format!("{name:.MAX_STEM$}{SET_ASIDE}{}-{epoch}", mark.id / 1000));
        let kept = names.find(|kept| self.entry(kept).is_err()).unwrap_or_default();
        // Without its labels: removing its stack must not take it along, unless that is a preview.
        let labels = self.stored(name).map(|stored| stored.config.labels);
        let mut labels = labels.filter(|labels| labels.contains_key(PREVIEW_LABEL)).unwrap_or_default();
        labels.remove(SLOT_LABEL);
        self.rename(name, &kept, None, Some(labels)).await.map(|()| kept)
    }

    /// Creates an empty entry for data that is to be the volume `name`. It counts after [`Volumes::finish_staging`].
    pub async fn begin_staging(&self, name: &str) -> Result<Stored, VolumeError> {
        super::check_name(name)?;
        let key = self.new_key(name);
        let mut options = self.stored(name).map(|stored| stored.config.options).unwrap_or_default();
        options.retain(|option, _| option == "size");
        let hidden = Mark { id: 0, epoch: 0, role: Role::Copy, needs_lease: false, is_plain: false };
        let stored = self
            .create_marked(
                VolumeConfig { name: key.clone(), options, ..VolumeConfig::default() },
                hidden,
                true,
            )
            .await?;
        let trashed = Trashed { name: name.to_owned(), at_ms: now_ms(), cause: Cause::Filling };
        self.change(&key, |record| record.trashed = Some(trashed)).await.map(|()| stored)
    }

    /// Notes that an entry has all its data.
    pub async fn finish_staging(&self, key: &str) -> Result<(), VolumeError> {
        let staged = |old: Trashed| Trashed { at_ms: now_ms(), cause: Cause::Staged, ..old };
        self.change(key, |record| record.trashed = record.trashed.take().map(staged)).await?;
        self.inner.changes.send_replace(());
        Ok(())
    }

    /// Deletes what has expired at `now_ms`, and more, oldest first, while the disk has no room for `needed` bytes.
    pub async fn expire_trash(
        &self,
        now_ms: u64,
        needed: u64,
        is_pinned: impl Fn(&str) -> bool,
    ) -> Result<(), VolumeError> {
        for entry in self.trash_entries() {
            let key = &entry.stored.config.name;
            let age = Duration::from_millis(now_ms.saturating_sub(entry.at_ms));
            let gives_way = (!entry.is_staged || age > STAGED_GRACE) && self.is_short_of(needed);
            if (age >= GRACE_PERIOD || gives_way) && !is_pinned(key) {
                tracing::info!(
                    volume = entry.name,
                    is_disk_short = gives_way,
                    "deleting a volume of the trash"
                );
                self.remove_marked(key).await?;
            }
        }
        Ok(())
    }
}
