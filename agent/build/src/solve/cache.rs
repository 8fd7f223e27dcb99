//! Cache lookups of one build: first in the host's cache, then in those that `--cache-from` names. An imported layer is
//! downloaded only when a step needs it.

use super::{Build, source};
use crate::cache::{self, Entry};
use crate::error::Result;
use crate::options::Options;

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
        if !self.cache.add_source(name, options.get("digest")) {
            return;
        }
        let vertex = self.progress.task(&format!("importing cache manifest from {name}"));
        let importing = async {
            // Its steps would come under the keys of other users.
            if self.operator.is_some() {
                return Err(crate::operator::needs_admin("importing a build cache on a node").into());
            }
            let store = cache::store(kind, options, "src")?;
            for platform in self.options.platforms()? {
                let here = source::image::find(self, name, &platform).await.ok().flatten();
                if let Some((_, draft)) = &here {
                    self.cache.import(draft, &store);
                    self.cache.add_local_image(draft);
                }
                // To the classic builder, --cache-from names images of the host.
                if self.client.session().is_ok() {
                    match store.image(self.access(), options.parse("digest")?.as_ref(), &platform).await {
                        Err(_) if here.is_some() => {}
                        found => self.cache.import(&found?, &store),
                    }
                }
            }
            Ok(())
        };
        drop(vertex.end(Box::pin(importing).await));
    }

    /// With `--cache-from`, the classic builder reuses only what the named images have.
    pub(crate) fn is_cache_limited(&self) -> bool {
        self.client.session().is_err() && self.options.get("cache-from").is_some()
    }

    /// The key that a recipe came to last time.
    pub(crate) async fn key_of(&self, recipe: &str) -> Result<Option<String>> {
        Ok(self.staging().alias(&self.scoped(recipe)).await?.or_else(|| self.cache.key_of(recipe)))
    }

    /// The result of a step, with its layer on this host. `name` is what `builder du` shows for it.
    pub(crate) async fn cached(&self, key: &str, name: &str) -> Result<Option<Entry>> {
        if let Some(step) = self.staging().cached(key).await?
            && step
                .layer
                .as_ref()
                .is_some_and(|layer| !self.is_cache_limited() || self.cache.has_local_layer(layer))
        {
            return Ok(step.layer.map(|layer| Entry {
                key: key.to_owned(),
                recipe: None,
                layer,
                created_ms: step.created_ms,
            }));
        }
        let Some((entry, store)) = self.cache.imported(key) else { return Ok(None) };
        let vertex =
            self.progress.task(&format!("[internal] load cached layer {:.12}", entry.layer.diff_id.hex()));
        if vertex.end(store.fetch_layer(self.access(), &entry.layer).await).is_err() {
            return Ok(None);
        }
        self.staging().remember(key, name, entry.layer.clone(), entry.created_ms).await?;
        Ok(Some(entry))
    }

    /// Records that the build has used a result, for `--cache-to` and for the next lookup of its recipe.
    pub(crate) async fn note_use(&self, entry: Entry) -> Result<()> {
        if let Some(recipe) = &entry.recipe {
            self.staging().set_alias(&self.scoped(recipe), &entry.key).await?;
        }
        self.cache.note_use(entry);
        Ok(())
    }
}
