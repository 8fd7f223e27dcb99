//! A digest of everything that went into an image: its steps, the files they read, its base layers and its configuration.
//! Unlike the image's ID it is the same on every machine, so a deploy can tell that nothing has changed.

use std::sync::Arc;

use agent_engine::content::Digest;
use buildkit::SOURCES_DIGEST;

use super::Variant;
use crate::error::Result;
use crate::graph::Selection;
use crate::solve::Build;
use crate::solve::step::input_digest;

/// The digest, if the client asked for it. There is none once these sources were built with `--no-cache`, for as long
/// as that result is cached: somebody wanted a new image of the same sources.
pub(super) async fn digest(build: &Arc<Build>, variants: &[Variant]) -> Result<Option<String>> {
    let is_wanted = build.options.is_on(SOURCES_DIGEST);
    let mut is_rebuilt = false;
    let mut parts = Vec::new();
    for variant in variants {
        let ignores_cache = variant.state.as_ref().is_some_and(|output| output.node.is_volatile);
        if !is_wanted && !ignores_cache {
            continue;
        }
        let recipe = input_digest(build, &variant.state, &Selection::default()).await?;
        let marker = format!("no-cache {recipe}");
        if ignores_cache && let Some(step) = build.cache.used(None).pop() {
            build.staging().set_alias(&marker, &step.key).await?;
        }
        is_rebuilt |= ignores_cache || build.staging().alias(&marker).await?.is_some();
        parts.extend([recipe, serde_json::to_string(&variant.config.0)?]);
    }
    // Attestations are part of the image, too.
    parts.extend(build.options.prefixed("attest:").map(|(kind, options)| format!("{kind}={options}")));
    Ok((is_wanted && !is_rebuilt).then(|| Digest::of(parts.join("\n").as_bytes()).hex().to_owned()))
}
