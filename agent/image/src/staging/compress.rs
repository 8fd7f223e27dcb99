//! Compression of built layers, put off until they leave the host. The build cache keeps the results.

use std::io::Read;

use futures::future::{BoxFuture, try_join_all};
use serde_json::{Value, json};

use super::Staging;
use crate::content::{Digest, Expected};
use crate::manifest::OWN_LAYER;
use crate::{DraftLayer, PullError, commit};
use agent_base::now_ms;

/// Marks the descriptors of such layers. Other uncompressed layers are pushed as they are, so their images keep their digests.
pub(super) const DEFERRED: &str = "roadstead.compress-on-push";

/// How a layer is compressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Codec {
    /// What every client reads.
    Gzip,
    /// Smaller and faster.
    Zstd,
}

impl DraftLayer {
    /// A layer that is pushed as it is.
    #[must_use]
    pub fn never_compressed(mut self) -> Self {
        if let Some(Value::Object(annotations)) = self.descriptor.get_mut("annotations") {
            annotations.remove(DEFERRED);
        }
        self
    }
}

impl Staging {
    /// A built layer in compressed form; any other layer as it is.
    pub async fn compress(&self, layer: &DraftLayer, codec: Codec) -> Result<DraftLayer, PullError> {
        if layer.descriptor["annotations"][DEFERRED].is_null() {
            return Ok(layer.clone());
        }
        let name = if codec == Codec::Gzip { "gzip" } else { "zstd" };
        let diff_id = layer.diff_id.clone();
        let key = format!("{name}:{}", diff_id.hex());
        if let Some(known) = self.cached(&key).await?.and_then(|step| step.layer) {
            return Ok(known);
        }
        let compressing = self.blocking(move |inner, lease, caller| {
            let failed = |error: std::io::Error| PullError::Layer { reason: error.to_string() };
            lease.hold(&diff_id);
            let plain = inner.content.open_blob(&diff_id)?;
            let mut packed: Box<dyn Read> = match codec {
                Codec::Gzip => Box::new(flate2::read::GzEncoder::new(plain, flate2::Compression::new(4))),
                Codec::Zstd => Box::new(zstd::stream::read::Encoder::new(plain, 0).map_err(failed)?),
            };
            let mut ingest = inner.content.begin(Expected::default())?;
            let mut buffer = vec![0; 256 << 10];
            let mut size = 0;
            while let length @ 1.. = packed.read(&mut buffer).map_err(failed)? {
                caller.check().map_err(failed)?;
                ingest.write(&buffer[..length])?;
                size += length;
            }
            let digest = commit::finish(inner, ingest, lease)?;
            let descriptor =
                json!({"mediaType": format!("{OWN_LAYER}+{name}"), "digest": digest, "size": size});
            Ok(DraftLayer { diff_id, descriptor })
        });
        let packed = compressing.await?;
        let what = format!("layer {:.12}, compressed with {name}", layer.diff_id.hex());
        self.remember(&key, &what, packed.clone(), now_ms()).await?;
        Ok(packed)
    }

    /// The manifest or index to push in place of `root`: the same one unless it has built layers.
    pub(crate) async fn compress_image(&self, root: &Digest) -> Result<Digest, PullError> {
        let mut link = json!({"digest": root});
        self.rewrite(&mut link, true).await?;
        Ok(digest_of(&link).unwrap_or_else(|| root.clone()))
    }

    /// Points the descriptor of a document at a copy with compressed layers.
    fn rewrite<'a>(&'a self, link: &'a mut Value, is_root: bool) -> BoxFuture<'a, Result<(), PullError>> {
        Box::pin(async move {
            let bytes = digest_of(link).and_then(|digest| self.document(&digest).ok());
            // The push reports what is missing or damaged.
            let Some(before) = bytes.and_then(|bytes| serde_json::from_slice::<Value>(&bytes).ok()) else {
                return Ok(());
            };
            let mut after = before.clone();
            for child in list(&mut after, "manifests").iter_mut().filter(|_| is_root) {
                self.rewrite(child, false).await?;
            }
            try_join_all(list(&mut after, "layers").iter_mut().map(|descriptor| async {
                if let Some(diff_id) = digest_of(descriptor) {
                    let layer = DraftLayer { diff_id, descriptor: descriptor.take() };
                    *descriptor = self.compress(&layer, Codec::Gzip).await?.descriptor;
                }
                Ok::<_, PullError>(())
            }))
            .await?;
            if after != before {
                let bytes = after.to_string().into_bytes();
                link["size"] = json!(bytes.len());
                link["digest"] = json!(self.put(bytes).await?);
            }
            Ok(())
        })
    }
}

fn digest_of(descriptor: &Value) -> Option<Digest> {
    commit::digest_of(Some(descriptor))
}

fn list<'a>(document: &'a mut Value, name: &str) -> &'a mut [Value] {
    document.get_mut(name).and_then(Value::as_array_mut).map(Vec::as_mut_slice).unwrap_or_default()
}
