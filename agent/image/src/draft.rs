//! Images in the making: what a build has of one between two of its steps. Layers are kept and unpacked as those of every image
//! are, only that no name leads to them yet: a [`Hold`] keeps them until the image is finished, and the build cache after that.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::commit::{self, NewImage};
use super::lease::Lease;
use super::{Image, ImageConfig, Images, PullError, Reference};
use crate::content::Digest;
use crate::snapshot::DiffId;

/// What an image is so far.
#[derive(Debug, Clone, Default)]
pub struct Draft {
    /// Its configuration: the whole document, but for `rootfs`.
    pub config: Map<String, Value>,
    /// Its layers, base first.
    pub layers: Vec<DraftLayer>,
}

/// One layer of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DraftLayer {
    /// The digest of its archive.
    pub diff_id: DiffId,
    /// How manifests name its blob: type, digest and size.
    pub descriptor: Value,
}

impl DraftLayer {
    /// The digest of its blob.
    #[must_use]
    pub fn blob(&self) -> Option<Digest> {
        self.descriptor.get("digest")?.as_str()?.parse().ok()
    }

    /// Bytes of its blob.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.descriptor.get("size").and_then(Value::as_u64).unwrap_or_default()
    }
}

impl Draft {
    /// The identifiers of its layers.
    #[must_use]
    pub fn diff_ids(&self) -> Vec<DiffId> {
        self.layers.iter().map(|layer| layer.diff_id.clone()).collect()
    }

    /// The configuration as it will be written.
    #[must_use]
    pub fn document(&self) -> Value {
        let mut config = self.config.clone();
        let diff_ids: Vec<String> = self.layers.iter().map(|layer| layer.diff_id.to_string()).collect();
        config.insert("rootfs".to_owned(), json!({"type": "layers", "diff_ids": diff_ids}));
        // What Docker's older builders wrote of the container that made the image below.
        config.remove("container");
        config.remove("container_config");
        Value::Object(config)
    }

    /// As containers are made of it: without what only matters to those who run the finished image.
    pub fn image(&self, name: Reference) -> Result<Image, PullError> {
        let document = self.document().to_string();
        let refuse = |reason| PullError::Import { image: name.to_string(), reason };
        let (mut config, layers) = ImageConfig::parse(document.as_bytes()).map_err(refuse)?;
        config.volumes.clear();
        config.labels.clear();
        config.exposed_ports.clear();
        config.healthcheck = container_spec::health::Healthcheck::default();
        let digest = Digest::of(document.as_bytes());
        Ok(Image {
            name,
            id: digest.clone(),
            manifest_digest: digest.clone(),
            config_digest: digest,
            config,
            layers,
            size: 0,
            created_at_ms: 0,
            unpacked: true,
        })
    }
}

/// Keeps what it was given from being collected, for as long as it lives.
#[derive(Debug, Clone)]
pub struct Hold(pub(super) Arc<Lease>);

impl Hold {
    pub(crate) fn layer(&self, layer: &DraftLayer) {
        self.0.hold(&layer.diff_id);
        self.0.hold_all(&layer.blob());
    }

    /// Keeps the blob and the layer of this digest.
    pub fn digest(&self, digest: &Digest) {
        self.0.hold(digest);
    }
}

impl Images {
    /// Holds nothing yet.
    pub fn hold(&self) -> Hold {
        Hold(Arc::new(self.inner.leases.begin()))
    }

    /// An image that is here, to go on from.
    pub async fn draft_of(&self, image: &Image, hold: &Hold) -> Result<Draft, PullError> {
        let inner = Arc::clone(&self.inner);
        let hold = hold.clone();
        let image = image.clone();
        let read = move || {
            let name = image.name.to_string();
            let refuse = |reason| PullError::Import { image: name.clone(), reason };
            hold.0.hold_all(&image.layers);
            let new = NewImage {
                name: None,
                base: Some(image.manifest_digest.clone()),
                platform: image.config.platform(),
                created: jiff::Timestamp::UNIX_EPOCH,
                author: String::new(),
                comment: String::new(),
                created_by: String::new(),
            };
            let (mut config, mut layers) = commit::below(&inner, &new, &hold.0, &refuse)?;
            config.remove("rootfs");
            layers.iter_mut().for_each(commit::rename_type);
            let layers = image.layers.iter().zip(layers);
            let layers =
                layers.map(|(diff_id, descriptor)| DraftLayer { diff_id: diff_id.clone(), descriptor });
            Ok(Draft { config, layers: layers.collect() })
        };
        tokio::task::spawn_blocking(read).await?
    }
}
