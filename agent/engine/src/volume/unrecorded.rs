//! Directories of volumes that have no record when the agent starts.
//!
//! A crash may leave one of a volume that was being created. But so does the loss of the records, and then it holds
//! somebody's data. So a directory with files goes to the trash and stays there, unless it is known to be a leftover.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use agent_base::problems;
use agent_volume::image::Image;
use data_gate::node::{self, Unrecorded};

use super::driver::Store;
use super::trash::{Origin, Trashed};
use super::{Entry, Phase, Record, VolumeError, Volumes, directory};
use crate::records::{Durability, Records};

/// When these records were last opened, in milliseconds since 1970.
const OPENED_KEY: &str = "opened-at";
/// The times of files lag behind the clock by less than this.
const FILE_TIME_LAG: Duration = Duration::from_secs(1);

impl Volumes {
    pub(super) async fn sweep_unrecorded(&self, records: &Records) -> Result<(), VolumeError> {
        let table = records.table("volume-acts");
        let last_run_ms = table.get::<u64>(OPENED_KEY).await?;
        let began_ms = agent_base::now_ms();
        let mut is_swept = true;

        for name in directory::all(self)? {
            if self.entry(&name).is_ok() {
                continue;
            }
            let is_image = Image::at(&self.of(&name)).size().is_some();
            let has_files = is_image || directory::has_files(self, &name);
            let is_anonymous = name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
            let is_from_last_run = last_run_ms.is_some_and(|since_ms| self.was_made_since(&name, since_ms));

            if let Some(permit) = node::unrecorded(Unrecorded { has_files, is_anonymous, is_from_last_run }) {
                tracing::info!(volume = name, "deleting what a crash left of a new volume");
                self.delete_unrecorded(&name, permit).await?;
                continue;
            }

            if let Err(error) = self.keep_unrecorded(&name, is_image).await {
                is_swept = false;
                let summary = format!(
                    "the files of volume {name} have no record, and cannot be moved to the trash: {error}"
                );
                problems::incident(&format!("volume {name}"), summary);
            }
        }

        if is_swept && let Err(error) = table.put(OPENED_KEY, &began_ms, Durability::Volatile).await {
            tracing::debug!(%error, "cannot note that the volumes were opened");
        }
        Ok(())
    }

    /// False for a volume that came with a disk which was mounted later, or was copied here with its times.
    fn was_made_since(&self, name: &str, since_ms: u64) -> bool {
        let Ok(modified) = self.of(name).metadata().and_then(|found| found.modified()) else { return false };
        modified + FILE_TIME_LAG >= UNIX_EPOCH + Duration::from_millis(since_ms)
    }

    /// Moves the directory to the trash. That needs no permit, because such an entry never expires.
    async fn keep_unrecorded(&self, name: &str, is_image: bool) -> Result<(), VolumeError> {
        let record = Record {
            phase: Phase::Ready,
            labels: BTreeMap::new(),
            options: BTreeMap::new(),
            anonymous: false,
            created_at_ms: agent_base::now_ms(),
            filled: true,
            project: None,
            store: if is_image { Store::Image } else { Store::Local },
            mark: None,
            trashed: Some(Trashed::new(name, Origin::Unrecorded)),
            renamed_from: None,
        };

        self.move_record(name, &Entry::new(None), &self.new_key(name), record).await
    }
}
