//! Gives a volume another name. The new record comes first and names the old one, so the next start finishes what a crash
//! leaves.

use std::collections::{BTreeMap, btree_map};
use std::sync::Arc;

use super::{Entry, Mark, Record, VolumeError, Volumes, check_name, host};
use crate::records::Durability;

impl Volumes {
    /// Renames a volume or an entry of the trash, and replaces its mark. With `labels`, also those.
    pub async fn rename(
        &self,
        from: &str,
        to: &str,
        mark: Option<Mark>,
        labels: Option<BTreeMap<String, String>>,
    ) -> Result<(), VolumeError> {
        let entry = self.entry(from)?;
        let _work = entry.work.lock().await;
        let record = entry.usable().ok_or_else(|| VolumeError::NotFound(from.to_owned()))?;
        let labels = labels.unwrap_or(record.labels);
        self.move_record(from, &entry, to, Record { mark, labels, trashed: None, anonymous: false, ..record })
            .await
    }

    /// The caller holds the `work` lock of `old`.
    pub(super) async fn move_record(
        &self,
        from: &str,
        old: &Entry,
        to: &str,
        record: Record,
    ) -> Result<(), VolumeError> {
        check_name(to)?;
        self.unmount_data(from, old, &record).await?;
        // Also one that was being filled to take the directory's place.
        agent_volume::image::Image::at(&self.of(from)).unmount().await?;
        let new = Entry::new(None);
        let _work = new.work.lock().await;
        match self.entries().entry(to.to_owned()) {
            btree_map::Entry::Occupied(_) => return Err(VolumeError::Exists { name: to.to_owned() }),
            btree_map::Entry::Vacant(free) => free.insert(Arc::clone(&new)),
        };
        let announced = Record { renamed_from: Some(from.to_owned()), ..record };
        if let Err(error) = self.inner.table.put(to, &announced, Durability::Synced).await {
            self.entries().remove(to);
            return Err(error.into());
        }
        // If the rest fails, both names stay taken until the next start has finished it.
        let finished = self.finish_rename(to, &new, announced.clone()).await;
        new.record().get_or_insert(announced);
        finished
    }

    async fn finish_rename(&self, to: &str, new: &Entry, mut record: Record) -> Result<(), VolumeError> {
        let Some(from) = record.renamed_from.take() else { return Ok(()) };
        let directory = self.of(to);
        if !directory.exists() && self.of(&from).exists() {
            std::fs::rename(self.of(&from), &directory)
                .map_err(|error| host("rename", &self.of(&from), error))?;
            agent_volume::tool::sync_file(&directory).await?;
        }
        self.inner.table.delete(&from, Durability::Volatile).await?;
        self.store(to, new, record, Durability::Synced).await?;
        let old = self.entries().remove(&from);
        old.inspect(|old| *old.record() = None);
        self.inner.leases.lock().remove(&from);
        self.inner.changes.send_replace(());
        Ok(())
    }

    /// Finishes a rename to `to` that has failed halfway.
    pub(super) async fn resume_rename(&self, to: &str) -> Result<(), VolumeError> {
        let entry = self.entry(to)?;
        let _work = entry.work.lock().await;
        let record = entry.usable().ok_or_else(|| VolumeError::NotFound(to.to_owned()))?;
        self.finish_rename(to, &entry, record).await
    }

    pub(super) async fn finish_renames(&self) -> Result<(), VolumeError> {
        for (name, entry) in self.snapshot() {
            let Some(record) = entry.record().clone() else { continue };
            self.finish_rename(&name, &entry, record).await?;
        }
        Ok(())
    }
}
