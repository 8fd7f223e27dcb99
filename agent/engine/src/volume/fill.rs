//! Fills a new volume with what the image has at its target.

use std::path::PathBuf;

use super::{Phase, Role, Store, VolumeError, Volumes, blocking, directory, options};
use crate::records::Durability;

impl Volumes {
    /// Copies what the image of these layers, topmost first, has at `target` into the volume, if that is empty and
    /// was never filled.
    ///
    /// # Errors
    /// When there is no such volume, or the copy fails; nothing of it is in the volume then.
    pub(crate) async fn fill(
        &self,
        name: &str,
        layers: Vec<PathBuf>,
        target: &str,
    ) -> Result<(), VolumeError> {
        let entry = self.entry(name)?;
        let _work = entry.work.lock().await;
        let mut record = entry.usable().ok_or_else(|| VolumeError::NotFound(name.to_owned()))?;
        let is_local = record.store.is_local();
        let options =
            if is_local { options::parse(name, &record.options)? } else { options::Options::default() };
        if record.filled || record.mark.is_some_and(|mark| mark.role != Role::Live) {
            return Ok(());
        }
        if !is_local {
            self.mount_data(name, &entry, &record).await?;
        }
        if record.phase == Phase::Filling {
            let this = self.clone();
            let of = name.to_owned();
            record.filled = blocking(move || directory::finish_filling(&this, &of)).await?;
            record.phase = Phase::Ready;
            self.store(name, &entry, record.clone(), Durability::Volatile).await?;
        }
        let is_plain = !options.is_elsewhere();
        let limit = options.size.zip(record.project);
        let this = self.clone();
        let of = name.to_owned();
        if record.filled || !is_plain || !blocking(move || directory::is_empty(&this, &of)).await? {
            return Ok(());
        }
        record.phase = Phase::Filling;
        self.store(name, &entry, record.clone(), Durability::Volatile).await?;
        let this = self.clone();
        let of = name.to_owned();
        let target = target.to_owned();
        let copied = blocking(move || {
            let done = directory::fill(&this, &of, &layers, &target, limit);
            if done.is_err() {
                directory::give_up_filling(&this, &of)?;
            }
            done
        });
        let copied = copied.await;
        record.phase = Phase::Ready;
        record.filled = matches!(copied, Ok(true));
        let is_of_plugin = matches!(record.store, Store::Plugin(_));
        self.store(name, &entry, record, Durability::Volatile).await?;
        match copied {
            // Many have no owners or modes.
            Err(error) if is_of_plugin => {
                tracing::warn!(volume = name, %error, "a plugin's volume stays empty");
            }
            other => drop(other?),
        }
        Ok(())
    }
}
