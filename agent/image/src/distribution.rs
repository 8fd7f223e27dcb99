//! What a registry has under a name, without fetching the image.

use bytes::Bytes;
use serde::Deserialize;
use tokio::sync::mpsc;

use super::manifest::{OCI_INDEX, OWN_MANIFEST};
use super::registry::{Access, Credentials, FoundRepository, Wanted};
use super::{Images, Platform, PullError, Reference};
use crate::content::Digest;

/// Longest configuration that is looked at, in bytes.
const MAX_CONFIG: u64 = 4 << 20;

/// A manifest or index in a registry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Distribution {
    /// What it is.
    pub media_type: String,
    /// Of its bytes.
    pub digest: Digest,
    /// How many they are.
    pub size: u64,
    /// What it can run on.
    pub platforms: Vec<Platform>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document {
    media_type: Option<String>,
    config: Option<Blob>,
    #[serde(default)]
    manifests: Vec<Blob>,
}

#[derive(Deserialize)]
struct Blob {
    digest: Digest,
    size: u64,
    platform: Option<Platform>,
}

impl Images {
    /// Asks the registry of an image what its name stands for there.
    ///
    /// # Errors
    /// [`PullError::NotFound`], and what else the registry says or does.
    pub async fn distribution(
        &self,
        name: &Reference,
        login: Option<&Credentials>,
    ) -> Result<Distribution, PullError> {
        let access = Access { image: name, login, mirrors: true, tell: &|_, _| {} };
        let fetched = Box::pin(self.inner.registry.manifest(access, name.digest())).await?;
        let unusable = |fault: serde_json::Error| PullError::Unusable {
            image: name.to_string(),
            reason: format!("its manifest is invalid: {fault}"),
        };
        let document: Document = serde_json::from_slice(&fetched.bytes).map_err(unusable)?;
        let is_index = !document.manifests.is_empty();
        let platforms = match &document.config {
            Some(config) => vec![self.platform_of(access, config).await?],
            None => {
                let offered = document.manifests.into_iter().filter_map(|manifest| manifest.platform);
                offered.filter(Platform::is_known).collect()
            }
        };
        let own = if is_index { OCI_INDEX } else { OWN_MANIFEST };
        Ok(Distribution {
            media_type: document.media_type.or(fetched.content_type).unwrap_or_else(|| own.to_owned()),
            digest: name.digest().cloned().unwrap_or_else(|| Digest::of(&fetched.bytes)),
            size: u64::try_from(fetched.bytes.len()).unwrap_or(u64::MAX),
            platforms,
        })
    }

    /// What a configuration says that its image runs on.
    async fn platform_of(&self, access: Access<'_>, config: &Blob) -> Result<Platform, PullError> {
        if config.size > MAX_CONFIG {
            return Ok(Platform::default());
        }
        let wanted = Wanted { what: "configuration", digest: &config.digest, size: config.size, done: 0 };
        // One that is not an image's says nothing of that.
        Ok(serde_json::from_slice(&self.read_from_registry(access, wanted).await?).unwrap_or_default())
    }

    /// A small blob, which is neither verified nor kept.
    pub(crate) async fn read_from_registry(
        &self,
        access: Access<'_>,
        wanted: Wanted<'_>,
    ) -> Result<Vec<u8>, PullError> {
        let (sink, mut pieces) = mpsc::channel::<Bytes>(4);
        let fetch = async move { self.inner.registry.blob(access, wanted, &sink, &|_| {}).await };
        let gather = async move {
            let mut bytes = Vec::new();
            while let Some(piece) = pieces.recv().await.filter(|_| bytes.len() as u64 <= wanted.size) {
                bytes.extend_from_slice(&piece);
            }
            bytes
        };
        let (fetched, bytes) = tokio::join!(Box::pin(fetch), gather);
        fetched.map(|()| bytes)
    }

    /// Looks for repositories in a registry: at most so many that have to do with `term`.
    pub async fn search(
        &self,
        registry: &str,
        term: &str,
        most: usize,
        login: Option<&Credentials>,
    ) -> Result<Vec<FoundRepository>, PullError> {
        Box::pin(self.inner.registry.search(registry, term, most, login)).await
    }
}
