//! Resolves image names for frontends: once per build, and only if the build's policy allows the image.

use std::sync::Arc;

use agent_engine::image::{Platform, Reference};
use buildkit::pb::SourceOp;

use super::image::{Resolved, load};
use crate::error::Result;
use crate::options::parse;
use crate::solve::Build;

impl Build {
    /// Finds or pulls an image. The same name stays the same image for the rest of the build.
    pub(crate) async fn resolve(
        self: &Arc<Self>,
        source: SourceOp,
        platform: &Platform,
    ) -> Result<Arc<Resolved>> {
        let build = Arc::clone(self);
        let platform = platform.clone();
        let resolving = self.images.get((source.identifier.clone(), platform.clone()), async move {
            let name = source.identifier.trim_start_matches("docker-image://");
            let vertex = build.progress.task(&format!("[internal] load metadata for {name}"));
            let loaded = match Box::pin(super::policy::admit(&build, &source, &platform, &vertex)).await {
                Ok(source) => load(&build, &source, &platform, &vertex).await,
                Err(denied) => Err(denied),
            };
            vertex.end(loaded.map(Arc::new))
        });
        resolving.await
    }

    /// An image by the name that a person wrote, pulled anew if the build has `--pull`.
    pub(crate) async fn image(self: &Arc<Self>, name: &str, platform: &Platform) -> Result<Arc<Resolved>> {
        // Policies match on full names. An image id has none.
        let is_id = name.trim_start_matches("sha256:").bytes().all(|byte| byte.is_ascii_hexdigit());
        let name = if is_id { name.to_owned() } else { parse::<Reference>("image name", name)?.full() };
        let mode = self.options.get("image-resolve-mode").unwrap_or_default();
        self.resolve(
            crate::plan::source::source(format!("docker-image://{name}"), &[("image.resolvemode", mode)]),
            platform,
        )
        .await
    }
}
