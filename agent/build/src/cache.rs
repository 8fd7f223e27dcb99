//! The format of exported caches, and the entries that one build has imported and used.
//!
//! An exported cache is a list of [`Record`]s in the configuration of a manifest whose layers are the steps' results. The
//! manifest is the image itself (`type=inline`) or one of its own (`type=registry`, `type=local`).

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap, HashSet};

use agent_engine::content::Digest;
use agent_engine::image::{Draft, DraftLayer};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::error::{Invalid, Result};
use crate::options::{Options, parse};
use crate::store::Store;

/// The field of an image configuration that holds the cache records.
pub(crate) const RECORDS: &str = "roadstead.cache.v1";

/// The result of a step. `solve::key` says what keys and recipes are.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Entry<L = DraftLayer> {
    pub(crate) key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) recipe: Option<String>,
    pub(crate) layer: L,
    pub(crate) created_ms: u64,
}

/// An entry as it is exported. It names its layer by diff ID, which compression does not change.
type Record = Entry<Digest>;

impl<L> Entry<L> {
    fn with<T>(&self, layer: T) -> Entry<T> {
        Entry { key: self.key.clone(), recipe: self.recipe.clone(), layer, created_ms: self.created_ms }
    }
}

/// The store that `--cache-from` or `--cache-to` names. `directory` is the option with a local path: `src` or `dest`.
pub(crate) fn store(kind: &str, options: &Options, directory: &'static str) -> Result<Store> {
    let need =
        |key| options.get(key).ok_or_else(|| Invalid::MissingCacheOption { kind: kind.to_owned(), key });
    match kind {
        "registry" => Ok(Store::Registry(parse("cache reference", need("ref")?)?)),
        "local" => Ok(Store::Client(format!("local:{}", need(directory)?))),
        _ => Err(Invalid::UnsupportedCache(kind.to_owned()).into()),
    }
}

/// The configuration field that exports these entries. With `SOURCE_DATE_EPOCH` it does not depend on when they were built.
pub(crate) fn records(entries: &[Entry], epoch_ms: Option<u64>) -> (String, Value) {
    let record = |entry: &Entry| {
        json!(Entry { created_ms: epoch_ms.unwrap_or(entry.created_ms), ..entry.with(&entry.layer.diff_id) })
    };
    (RECORDS.to_owned(), entries.iter().map(record).collect())
}

/// What one build knows beside the host's own cache.
#[derive(Debug, Default)]
pub(crate) struct Cache {
    sources: Mutex<HashSet<String>>,
    /// Imported entries by key, each with the store that has its layer.
    imported: Mutex<HashMap<String, (Entry, Store)>>,
    /// Keys of imported entries by recipe.
    recipes: Mutex<HashMap<String, String>>,
    /// The layers of this host's images that `--cache-from` names.
    local_layers: Mutex<HashSet<Digest>>,
    /// The steps of this build so far, by key.
    used: Mutex<BTreeMap<String, Entry>>,
}

impl Cache {
    /// Returns whether the source is new. A client and its frontend often both name the same one.
    pub(crate) fn add_source(&self, name: &str, digest: Option<&str>) -> bool {
        self.sources.lock().insert(format!("{name} {digest:?}"))
    }

    /// Adds the records of a manifest, except those whose layer it lacks. The first source of a key wins.
    pub(crate) fn import(&self, manifest: &Draft, store: &Store) {
        let layers: HashMap<_, _> = manifest.layers.iter().map(|layer| (&layer.diff_id, layer)).collect();
        let records =
            manifest.config.get(RECORDS).and_then(|records| Vec::<Record>::deserialize(records).ok());
        for record in records.unwrap_or_default() {
            let Some(&layer) = layers.get(&record.layer) else { continue };
            self.recipes.lock().extend(record.recipe.clone().map(|recipe| (recipe, record.key.clone())));
            let entry = record.with(layer.clone());
            self.imported.lock().entry(record.key).or_insert_with(|| (entry, store.clone()));
        }
    }

    pub(crate) fn add_local_image(&self, image: &Draft) {
        self.local_layers.lock().extend(image.diff_ids());
    }

    /// Whether an image of this host that `--cache-from` names has the layer.
    pub(crate) fn has_local_layer(&self, layer: &DraftLayer) -> bool {
        self.local_layers.lock().contains(&layer.diff_id)
    }

    pub(crate) fn has_local_images(&self) -> bool {
        !self.local_layers.lock().is_empty()
    }

    pub(crate) fn imported(&self, key: &str) -> Option<(Entry, Store)> {
        self.imported.lock().get(key).cloned()
    }

    /// The key that a recipe had in the build that exported it.
    pub(crate) fn key_of(&self, recipe: &str) -> Option<String> {
        self.recipes.lock().get(recipe).cloned()
    }

    pub(crate) fn note_use(&self, entry: Entry) {
        self.used.lock().insert(entry.key.clone(), entry);
    }

    /// The used entries, sorted by key: those that produced one of `layers` (`mode=min`), or all of them (`mode=max`).
    pub(crate) fn used(&self, layers: Option<&HashSet<&Digest>>) -> Vec<Entry> {
        let is_wanted = |entry: &&Entry| layers.is_none_or(|layers| layers.contains(&entry.layer.diff_id));
        self.used.lock().values().filter(is_wanted).cloned().collect()
    }
}
