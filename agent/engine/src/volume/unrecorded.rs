//! Directories of volumes that have no record when the agent starts.
//!
//! A crash may leave one of a volume that was being created. But so does the loss of the records, and then it holds
//! somebody's data. So a directory with files goes to the trash, unless it is known to be a leftover.

use std::collections::BTreeMap;

use agent_base::problems;
use agent_volume::image::Image;
use data_gate::node::{self, Unrecorded};

use super::driver::Store;
use super::trash::{Origin, Trashed};
use super::{Entry, Phase, Record, VolumeError, Volumes, directory};
use crate::records::{Durability, Records};

/// The presence of this key shows that the records are those of the last run.
const OPENED_KEY: &str = "opened";

impl Volumes {
    pub(super) async fn sweep_unrecorded(&self, records: &Records) -> Result<(), VolumeError> {
        let table = records.table("volume-acts");
        let has_records = table.get::<bool>(OPENED_KEY).await?.is_some();
        let mut is_swept = true;

        for name in directory::all(self)? {
            if self.entry(&name).is_ok() {
                continue;
            }
            let is_image = Image::at(&self.of(&name)).size().is_some();
            let has_files = is_image || directory::has_files(self, &name);
            let is_anonymous = name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit());

            if let Some(permit) = node::unrecorded(Unrecorded { has_files, is_anonymous, has_records }) {
                tracing::info!(volume = name, "deleting what a crash left of a new volume");
                self.delete_unrecorded(&name, permit).await?;
                continue;
            }
            let summary = match self.keep_unrecorded(&name, is_image).await {
                Ok(key) => format!(
                    "the files of volume {name} had no record, and are in the trash for a day; to keep them: ctl volume undelete {key}"
                ),
                Err(error) => {
                    is_swept = false;
                    format!(
                        "the files of volume {name} have no record, and cannot be moved to the trash: {error}"
                    )
                }
            };
            problems::incident(&format!("volume {name}"), summary);
        }

        if is_swept
            && !has_records
            && let Err(error) = table.put(OPENED_KEY, &true, Durability::Volatile).await
        {
            tracing::debug!(%error, "cannot note that the volumes were opened");
        }
        Ok(())
    }

    /// Answers the key of its entry in the trash.
    async fn keep_unrecorded(&self, name: &str, is_image: bool) -> Result<String, VolumeError> {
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

        let key = self.new_key(name);
        self.move_record(name, &Entry::new(None), &key, record).await?;
        Ok(key)
    }
}
