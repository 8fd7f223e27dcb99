//! Finds an image's signatures in its registry: bundles among its referrers, and the older form under `sha256-HEX.sig`.

use signatures::{MAX_SIGNATURES, Signature};

use crate::content::Digest;
use crate::graph::{Link, Node};
use crate::registry::{Access, Wanted};
use crate::{Credentials, Images, PullError, Reference};

/// A larger bundle is an attestation, such as an SBOM.
const MAX_SIGNATURE_BYTES: u64 = 256 << 10;
/// A larger manifest is read again each time.
const MAX_REMEMBERED_BYTES: usize = 32 << 10;
const BUNDLE: &str = "application/vnd.dev.sigstore.bundle";
const OLDER_FORM: &str = "application/vnd.dev.cosign.simplesigning.v1+json";

impl Images {
    /// The signatures of an image that is named with its digest. They are not verified.
    pub async fn signatures(
        &self,
        name: &Reference,
        login: Option<&Credentials>,
    ) -> Result<Vec<Signature>, PullError> {
        let digest = name.digest().ok_or_else(|| PullError::Malformed(format!("{name} has no digest")))?;
        let access = Access { image: name, login, mirrors: true, tell: &|_, _| {} };
        let mut layers = Vec::new();
        let (older, listed) = tokio::join!(
            Box::pin(self.attached(access, digest, ".sig")),
            Box::pin(self.referrers(access, digest))
        );
        let mut failure = older.map(|node| layers.extend(node.layers.into_iter().flatten())).err();
        for referrer in listed.map_err(|error| failure = Some(error)).unwrap_or_default() {
            match Box::pin(self.signature_manifest(access, &referrer.digest)).await {
                Ok(node) => layers.extend(node.layers.into_iter().flatten().take(1)),
                Err(error) => failure = Some(error),
            }
        }
        layers.retain(|layer| {
            layer.size <= MAX_SIGNATURE_BYTES
                && (layer.media_type.starts_with(BUNDLE) || layer.media_type == OLDER_FORM)
        });
        let mut found = Vec::new();
        // Tools append, so these are the newest.
        for layer in layers.into_iter().rev().take(MAX_SIGNATURES) {
            match self
                .read_from_registry(
                    access,
                    Wanted { what: "signature", digest: &layer.digest, size: layer.size, done: 0 },
                )
                .await
            {
                Ok(content) => {
                    found.push(Signature { content, annotations: layer.annotations.unwrap_or_default() });
                }
                Err(error) => failure = Some(error),
            }
        }
        failure.filter(|_| found.is_empty()).map_or(Ok(found), Err)
    }

    /// Those that may be signatures. A list under a tag can have the type of their empty configuration instead of their own.
    async fn referrers(&self, access: Access<'_>, digest: &Digest) -> Result<Vec<Link>, PullError> {
        let listed = self.inner.registry.referrers(access, digest).await;
        let mut list = parsed(listed.as_deref().unwrap_or_default());
        if list.children().is_empty() {
            list = self.attached(access, digest, "").await?;
        }
        if let Err(error) = listed
            && error.is_outage()
            && list.children().is_empty()
        {
            return Err(error);
        }
        let may_sign = |kind: &str| ["sigstore", "cosign", "empty"].iter().any(|word| kind.contains(word));
        let likely =
            list.children().iter().rev().filter(|link| link.artifact_type.as_deref().is_none_or(may_sign));
        Ok(likely.take(MAX_SIGNATURES).cloned().collect())
    }

    /// The manifest under the tag that is made of a digest; an empty one if there is none.
    async fn attached(&self, access: Access<'_>, digest: &Digest, suffix: &str) -> Result<Node, PullError> {
        let tag = format!("{}-{:.64}{suffix}", digest.algorithm().name(), digest.hex());
        let image = access.image.tagged(&tag).map_err(|fault| PullError::Malformed(fault.to_string()))?;
        match self.inner.registry.digest(Access { image: &image, ..access }).await {
            Err(PullError::NotFound { .. }) => Ok(Node::default()),
            digest => Box::pin(self.signature_manifest(access, &digest?)).await,
        }
    }

    /// A manifest that the registry has just named to this login.
    async fn signature_manifest(&self, access: Access<'_>, digest: &Digest) -> Result<Node, PullError> {
        let registry = &self.inner.registry;
        let name = access.image.pinned(digest);
        if let Some(known) = registry.signatures.get(&name) {
            return Ok(parsed(&known));
        }
        let bytes = registry.manifest(access, Some(digest)).await?.bytes;
        let node = parsed(&bytes);
        if bytes.len() <= MAX_REMEMBERED_BYTES {
            registry.signatures.put(&name, bytes.into());
        }
        Ok(node)
    }
}

fn parsed(bytes: &[u8]) -> Node {
    serde_json::from_slice(bytes).unwrap_or_default()
}
