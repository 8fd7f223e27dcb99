//! What finished steps of builds have made, by what went into them: whoever asks for the same again gets it without doing it.
//! Layers in it are kept from being collected as those of images are.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::draft::DraftLayer;
use super::{Images, PullError, Staging};
use crate::content::Digest;
use agent_base::now_ms;
use agent_records::{Batch, Durability, Records, RecordsError, Table};

/// The time for which a use is not noted again, in milliseconds.
const SAME_USE: u64 = 60_000;

#[derive(Debug)]
pub(crate) struct BuildCache {
    records: Records,
    table: Table,
    /// Other names of steps, which are quicker to compute than their keys.
    aliases: Table,
}

/// A step that was done once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CachedStep {
    /// What it made; nothing for a cache mount.
    pub layer: Option<DraftLayer>,
    /// The step, for people.
    pub what: String,
    /// When it was done, in milliseconds since 1970.
    pub created_ms: u64,
    /// When it was last needed.
    pub used_ms: u64,
    /// How often it was needed since.
    pub uses: u64,
}

impl CachedStep {
    /// A cache that steps mount, as one of them.
    pub fn mount(name: &str, created_ms: u64) -> Self {
        Self { layer: None, what: format!("cache mount {name}"), created_ms, used_ms: created_ms, uses: 0 }
    }
}

/// Which steps are forgotten.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CacheFilter {
    /// Those not used since, in milliseconds since 1970.
    pub unused_since_ms: Option<u64>,
    /// So many bytes stay, of the latest and most used ones.
    pub keep_bytes: u64,
}

impl BuildCache {
    pub(super) fn new(records: &Records) -> Self {
        Self {
            records: records.clone(),
            table: records.table("build-cache"),
            aliases: records.table("build-aliases"),
        }
    }

    /// What it keeps from being collected.
    pub(super) async fn kept(&self) -> Result<BTreeSet<Digest>, RecordsError> {
        let steps = self.table.scan::<CachedStep>().await?;
        let layers = steps.into_iter().filter_map(|(_, step)| step.layer);
        Ok(layers.flat_map(|layer| [Some(layer.diff_id.clone()), layer.blob()]).flatten().collect())
    }
}

impl Staging {
    /// The step with this key, if its layer is still here.
    pub async fn cached(&self, key: &str) -> Result<Option<CachedStep>, PullError> {
        let table = &self.images.inner.builds.table;
        let Some(mut step) = table.get::<CachedStep>(key).await? else { return Ok(None) };
        if !step.layer.as_ref().map_or(Ok(false), |layer| self.has_layer(layer))? {
            return Ok(None);
        }
        let now = now_ms();
        if now.saturating_sub(step.used_ms) > SAME_USE || step.uses == 0 {
            (step.used_ms, step.uses) = (now, step.uses + 1);
            table.put(key, &step, Durability::Volatile).await?;
        }
        Ok(Some(step))
    }

    /// Adds a step to the cache, durably.
    pub async fn remember(
        &self,
        key: &str,
        what: &str,
        layer: DraftLayer,
        created_ms: u64,
    ) -> Result<(), PullError> {
        let what = what.chars().take(500).collect();
        let step = CachedStep { layer: Some(layer), what, created_ms, used_ms: now_ms(), uses: 0 };
        Ok(self.images.inner.builds.table.put(key, &step, Durability::Synced).await?)
    }

    /// The key that an alias stands for.
    pub async fn alias(&self, alias: &str) -> Result<Option<String>, PullError> {
        Ok(self.images.inner.builds.aliases.get(alias).await?)
    }

    /// Gives a key an alias, until its step is pruned.
    pub async fn set_alias(&self, alias: &str, key: &str) -> Result<(), PullError> {
        Ok(self.images.inner.builds.aliases.put(alias, &key, Durability::Volatile).await?)
    }
}

impl Images {
    /// Every step that is kept, the last used first.
    pub async fn cached_steps(&self) -> Result<Vec<(String, CachedStep)>, PullError> {
        let mut steps = self.inner.builds.table.scan::<CachedStep>().await?;
        steps.sort_by_key(|(_, step)| Reverse(step.used_ms));
        Ok(steps)
    }

    /// Forgets steps; answers which. Their layers are garbage then, unless an image has them.
    pub async fn forget_steps(&self, filter: CacheFilter) -> Result<Vec<(String, CachedStep)>, PullError> {
        let mut kept = 0_u64;
        let mut gone = Vec::new();
        for (key, step) in self.cached_steps().await? {
            let size = step.layer.as_ref().map_or(0, DraftLayer::size);
            let is_recent = filter.unused_since_ms.is_some_and(|since| step.used_ms >= since);
            if is_recent || kept.saturating_add(size) < filter.keep_bytes {
                kept = kept.saturating_add(size);
            } else {
                gone.push((key, step));
            }
        }
        let mut batch = Batch::default();
        gone.iter().for_each(|(key, _)| batch.delete(&self.inner.builds.table, key));
        let keys: BTreeSet<&String> = gone.iter().map(|(key, _)| key).collect();
        for (alias, key) in self.inner.builds.aliases.scan::<String>().await? {
            if keys.contains(&key) {
                batch.delete(&self.inner.builds.aliases, &alias);
            }
        }
        if !gone.is_empty() {
            self.inner.builds.records.commit(batch, Durability::Volatile).await?;
        }
        Ok(gone)
    }
}
