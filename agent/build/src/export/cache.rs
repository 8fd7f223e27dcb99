//! `--cache-to`: the steps of the result, or with `mode=max` those of all its stages.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use agent_engine::image::Draft;
use futures::future::try_join_all;
use serde_json::{Map, Value};

use super::image::Format;
use super::{Response, Variant};
use crate::cache::{Entry, records, store};
use crate::error::Result;
use crate::graph;
use crate::options::Options;
use crate::solve::Build;
use crate::store::Blob;

/// Some registries accept only the types they know. BuildKit finds no records of its own in it.
const CONFIG: &str = "application/vnd.buildkit.cacheconfig.v0";

fn targets(build: &Build) -> Vec<(&str, Options)> {
    build
        .request
        .cache
        .iter()
        .flat_map(|cache| &cache.exports)
        .map(|one| (one.r#type.as_str(), Options::new(&one.attrs)))
        .collect()
}

/// Refuses an invalid `--cache-to` before the build begins.
pub(super) fn check(build: &Build) -> Result<()> {
    let mut needed = targets(build)
        .into_iter()
        .filter(|(kind, options)| *kind != "inline" && !options.is_on("ignore-error"));
    needed.try_for_each(|(kind, options)| store(kind, &options, "dest").map(drop))
}

/// The steps that made layers of these variants; all steps without any.
fn entries(build: &Build, of: Option<&[Variant]>) -> Vec<Entry> {
    let layers: Option<HashSet<_>> = of.map(|all| {
        all.iter().flat_map(|variant| &variant.layers).map(|layer| &layer.stored.diff_id).collect()
    });
    build.cache.used(layers.as_ref())
}

/// The member for an image's configuration, if the build asks for an inline cache.
pub(super) fn inline(build: &Build, variant: &Variant) -> Option<(String, Value)> {
    let is_wanted = build.options.is_on("build-arg:BUILDKIT_INLINE_CACHE")
        || targets(build).iter().any(|(kind, _)| *kind == "inline");
    is_wanted.then(|| records(&entries(build, Some(std::slice::from_ref(variant))), build.epoch_ms()))
}

/// Writes each cache that is not inline to its registry or directory.
pub(super) async fn export(build: &Arc<Build>, variants: &[Variant]) -> Result<Response> {
    let mut response = Response::new();
    for (kind, options) in targets(build) {
        if kind == "inline" {
            continue;
        }
        let vertex = build.progress.task(&format!(
            "exporting cache to {}",
            options.get("ref").or(options.get("dest")).unwrap_or(kind)
        ));
        match vertex.end(write(build, kind, &options, variants).await) {
            // The client enters it into the directory's index.json.
            Ok(descriptor) if kind == "local" => {
                drop(response.insert("cache.manifest".to_owned(), descriptor.to_string()));
            }
            Err(error) if !options.is_on("ignore-error") => {
                return Err(error.context("failed to export the cache"));
            }
            _ => {}
        }
    }
    Ok(response)
}

async fn write(build: &Arc<Build>, kind: &str, options: &Options, variants: &[Variant]) -> Result<Value> {
    let store = store(kind, options, "dest")?;
    let is_max = options.get("mode") == Some("max");
    if is_max {
        // Stages that this build could skip must stay in the cache for the next one.
        let nodes = graph::reachable(variants.iter().map(|variant| &variant.state));
        try_join_all(nodes.into_iter().map(|node| build.node(node)).collect::<Vec<_>>()).await?;
    }
    let entries = entries(build, (!is_max).then_some(variants));
    let layers: BTreeMap<_, _> =
        entries.iter().map(|entry| (&entry.layer.diff_id, entry.layer.clone())).collect();
    let format = Format { build, options, names: &[], is_pushed: false, leaves_host: true };
    let layers = format.compress(&Vec::from_iter(layers.into_values())).await?;
    let descriptor = format
        .manifest(
            &Draft { config: Map::from_iter([records(&entries, build.epoch_ms())]), layers },
            CONFIG,
            Map::new(),
        )
        .await?;
    store.upload(build.access(), &Blob::of(&descriptor)?).await?;
    Ok(descriptor)
}
