//! Which tags and manifests have expired. Nothing does that a revision of a service names.

use std::cell::LazyCell;
use std::cmp::Reverse;
use std::time::Duration;

use container_spec::image::is_digest;

use crate::object::registry::{Change, Edit, Manifest};
use crate::state::State;
use crate::time::Timestamp;

/// Tags, and manifests, that one change removes.
const MAX_BATCH: usize = 1000;

/// One change for each repository in which something has expired.
#[must_use]
pub fn expired(state: &State, now: Timestamp) -> Vec<Change> {
    let settings = &state.registry.settings;
    let in_use = LazyCell::new(|| state.registry_images_in_use());
    let keep_untagged = Duration::from_secs(settings.keep_untagged_seconds);
    let mut changes = Vec::new();
    for (name, repository) in &state.registry.repositories {
        let is_unused = |digest: &str| !in_use.contains(&format!("{name}@{digest}"));
        let mut tags = Vec::new();
        if let Some(kept) = settings.kept_tags(name) {
            let mut all: Vec<_> = repository.tags_after("").filter(|(tag, _)| !is_attachment(tag)).collect();
            all.sort_by_key(|(_, tag)| Reverse(tag.pushed_at));
            let old = all.into_iter().skip(kept).filter(|(_, tag)| is_unused(&tag.digest));
            tags.extend(old.map(|(tag, _)| tag.clone()).take(MAX_BATCH));
        }
        let is_old =
            |manifest: &Manifest| manifest.untagged_at.is_some_and(|at| now.since(at) >= keep_untagged);
        let old = repository.manifests().filter(|(_, manifest)| is_old(manifest)).map(|(digest, _)| digest);
        let old = old.filter(|digest| !repository.is_needed(digest) && is_unused(digest));
        let manifests: Vec<String> = old.map(str::to_owned).take(MAX_BATCH).collect();
        if !tags.is_empty() || !manifests.is_empty() {
            let edit = Edit::Expire { version: repository.version, tags, manifests };
            changes.push(Change::Edit { repository: name.clone(), edit, token: None });
        }
    }
    changes
}

/// Whether it is a tag such as `sha256-HEX.sig`, which goes with the image that it is about.
fn is_attachment(tag: &str) -> bool {
    is_digest(&tag.split('.').next().unwrap_or_default().replacen('-', ":", 1))
}
