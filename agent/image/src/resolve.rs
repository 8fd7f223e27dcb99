//! What a name stands for, without fetching it: asked of its registry, or found among the images that are here.

use std::sync::Arc;

use super::registry::{Access, Credentials};
use super::{Images, Platform, PullError, Reference, VariantKind, variant};
use crate::content::Digest;

impl Images {
    /// The digest of the manifest or index that a name stands for in its registry at this moment. Nothing is kept.
    ///
    /// # Errors
    /// [`PullError::NotFound`], and what else the registry says or does.
    pub async fn resolve(&self, name: &Reference, login: Option<&Credentials>) -> Result<Digest, PullError> {
        if let Some(digest) = name.digest() {
            return Ok(digest.clone());
        }
        let tell = |_: &str, _| {};
        Box::pin(self.inner.registry.digest(Access { image: name, login, mirrors: true, tell: &tell })).await
    }

    /// Whether the registry shows the image with this digest to these credentials.
    pub async fn is_in_registry(&self, name: &Reference, login: Option<&Credentials>) -> bool {
        let access = Access { image: name, login, mirrors: true, tell: &|_, _| {} };
        Box::pin(self.inner.registry.digest(access)).await.is_ok()
    }

    /// The platforms that an image is built for, by a name with its digest. The registry is asked only if the image's
    /// index is not here. Of a distributed image, only the variants that are here count.
    pub async fn platforms(
        &self,
        name: &Reference,
        login: Option<&Credentials>,
    ) -> Result<Vec<Platform>, PullError> {
        let inner = Arc::clone(&self.inner);
        let digest = name.digest().cloned();
        let read = move || digest.map(|digest| variant::all(inner.content.as_ref(), &digest));
        let variants = tokio::task::spawn_blocking(read).await?.transpose()?.unwrap_or_default();
        let images = variants.into_iter().filter(|variant| variant.kind == VariantKind::Image);
        let images = images.filter(|variant| variant.is_whole || !name.is_of_cluster());
        let here: Vec<Platform> = images.filter_map(|variant| variant.platform).collect();
        if !here.is_empty() || name.is_of_cluster() {
            return Ok(here);
        }
        let memo = &self.inner.registry.platforms;
        if let Some(known) = memo.get(name) {
            return Ok(known);
        }
        let platforms = self.distribution(name, login).await?.platforms;
        memo.put(name, platforms.clone());
        Ok(platforms)
    }
}
