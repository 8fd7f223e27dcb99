//! The build cache as one build sees it: the host's, then what `--cache-from` names.
//!
//! A cache that travels is a list of [`Record`]s in a configuration, beside the layers of a manifest. That is an image
//! itself (`type=inline`) or a manifest of its own. A layer is downloaded when a step turns out to need it.

use std::collections::{BTreeMap, HashMap, HashSet};

use agent_engine::content::Digest;
use agent_engine::image::{Draft, DraftLayer};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};
use crate::options::{Options, parse};
use crate::solve::{Build, source};
use crate::store::Store;

/// The member of a configuration that has the records.
pub(crate) const RECORDS: &str = "roadstead.cache.v1";

/// The result of a step. `solve::step` says what keys and recipes are.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Entry<L = DraftLayer> {
    pub(crate) key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) recipe: Option<String>,
    pub(crate) layer: L,
    pub(crate) created_ms: u64,
}

/// Names its layer by diff id, which compression does not change.
pub(crate) type Record = Entry<Digest>;

impl<L> Entry<L> {
    pub(crate) fn with<T>(&self, layer: T) -> Entry<T> {
        Entry { key: self.key.clone(), recipe: self.recipe.clone(), layer, created_ms: self.created_ms }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Cache {
    sources: Mutex<HashSet<String>>,
    imported: Mutex<HashMap<String, (Entry, Store)>>,
    recipes: Mutex<HashMap<String, String>>,
    /// The steps of this build so far, by key.
    pub(crate) used: Mutex<BTreeMap<String, Entry>>,
}

/// Where a cache of this type is. `directory` is the option that names a local one.
pub(crate) fn store(kind: &str, options: &Options, directory: &str) -> Result<Store> {
    let need =
        |key| options.get(key).ok_or_else(|| Error::invalid(format!("a cache of type {kind} needs {key}=")));
    match kind {
        "registry" => Ok(Store::Registry(parse("cache reference", need("ref")?)?)),
        "local" => Ok(Store::Client(format!("local:{}", need(directory)?))),
        _ => Err(Error::invalid(format!("unsupported cache type {kind:?}: use registry, local or inline"))),
    }
}

impl Build {
    /// Reads the caches that the build names, and those that a frontend adds; each of them once.
    pub(crate) async fn import_caches(&self, more: &[buildkit::gateway::CacheOptionsEntry]) {
        let own =
            self.request.cache.iter().flat_map(|cache| &cache.imports).map(|one| (&one.r#type, &one.attrs));
        let entries = own.chain(more.iter().map(|one| (&one.r#type, &one.attrs)));
        let mut all: Vec<_> =
            entries.map(|(kind, attributes)| (kind.as_str(), Options::new(attributes))).collect();
        all.extend(
            self.options
                .list("cache-from")
                .map(|name| ("registry", Options::from_list(&format!("ref={name}")))),
        );
        for (kind, options) in all {
            self.import_cache(kind, &options).await;
        }
    }

    /// A cache that cannot be read is shown as a failed step, and the build goes on: before the first build there is none.
    async fn import_cache(&self, kind: &str, options: &Options) {
        let name = options.get("ref").or(options.get("src")).unwrap_or(kind);
        if !self.cache.sources.lock().insert(format!("{name} {:?}", options.get("digest"))) {
            return;
        }
        let vertex = self.progress.task(&format!("importing cache manifest from {name}"));
        let importing = async {
            let store = store(kind, options, "src")?;
            for platform in self.options.platforms()? {
                let here = source::image::find(self, name, &platform).await.ok().flatten();
                here.iter().for_each(|(_, draft)| self.add_records(draft, &store));
                // To the classic builder, --cache-from names images of the host.
                if self.session().is_ok() {
                    match store.image(self, options.parse("digest")?.as_ref(), &platform).await {
                        Err(_) if here.is_some() => {}
                        found => self.add_records(&found?, &store),
                    }
                }
            }
            Ok(())
        };
        drop(vertex.end(Box::pin(importing).await));
    }

    fn add_records(&self, draft: &Draft, store: &Store) {
        let layers: HashMap<_, _> = draft.layers.iter().map(|layer| (&layer.diff_id, layer)).collect();
        let records = draft.config.get(RECORDS).and_then(|records| Vec::<Record>::deserialize(records).ok());
        for record in records.unwrap_or_default() {
            let Some(&layer) = layers.get(&record.layer) else { continue };
            self.cache
                .recipes
                .lock()
                .extend(record.recipe.clone().map(|recipe| (recipe, record.key.clone())));
            self.cache
                .imported
                .lock()
                .entry(record.key.clone())
                .or_insert_with(|| (record.with(layer.clone()), store.clone()));
        }
    }

    /// The key that a recipe came to last time.
    pub(crate) async fn key_of(&self, recipe: &str) -> Result<Option<String>> {
        Ok(self.staging().alias(recipe).await?.or_else(|| self.cache.recipes.lock().get(recipe).cloned()))
    }

    /// The result of a step, with its layer on this host. `name` is for people.
    pub(crate) async fn cached(&self, key: &str, name: &str) -> Result<Option<Entry>> {
        if let Some(step) = self.staging().cached(key).await? {
            return Ok(step.layer.map(|layer| Entry {
                key: key.to_owned(),
                recipe: None,
                layer,
                created_ms: step.created_ms,
            }));
        }
        let Some((entry, store)) = self.cache.imported.lock().get(key).cloned() else { return Ok(None) };
        let vertex =
            self.progress.task(&format!("[internal] load cached layer {:.12}", entry.layer.diff_id.hex()));
        if vertex.end(store.fetch_layer(self, &entry.layer).await).is_err() {
            return Ok(None);
        }
        self.staging().remember(key, name, entry.layer.clone(), entry.created_ms).await?;
        Ok(Some(entry))
    }

    pub(crate) async fn note_use(&self, entry: Entry) -> Result<()> {
        if let Some(recipe) = &entry.recipe {
            self.staging().set_alias(recipe, &entry.key).await?;
        }
        self.cache.used.lock().insert(entry.key.clone(), entry);
        Ok(())
    }
}
