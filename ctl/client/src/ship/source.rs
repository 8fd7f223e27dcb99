//! An image that is about to be sent, and the agents that have its blobs. Images that several agents built, each for
//! its own architecture, are joined by an index that is made here.

use std::collections::BTreeMap;
use std::sync::Arc;

use container_spec::image::{self, DEFAULT_DOMAIN};
use proto::v1::images_client::ImagesClient;
use proto::v1::{ImageBlob, ListImageBlobsRequest, ListImageBlobsResponse, ReadImageBlobRequest};
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};
use tokio::io::AsyncSeekExt;
use tokio_stream::{Stream, StreamExt as _};
use tonic::Status;

use super::{Layer, PREFIX};
use crate::error::CommandError;

const INDEX: &str = "application/vnd.oci.image.index.v1+json";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
/// The longest manifest or index that agents accept.
const MAX_DOCUMENT_BYTES: usize = 4 << 20;

/// Bytes of a local layer in one message.
const PIECE_BYTES: usize = 1 << 20;

/// The content of a blob, piece by piece.
pub(super) type Pieces = std::pin::Pin<Box<dyn Stream<Item = Result<Vec<u8>, Status>> + Send>>;

/// An image of one agent.
#[derive(Debug, Clone)]
pub(crate) struct Part {
    images: ImagesClient,
    pub(crate) listed: ListImageBlobsResponse,
}

impl Part {
    pub(crate) async fn find(mut images: ImagesClient, name: &str) -> Result<Self, Status> {
        let listed =
            images.list_image_blobs(ListImageBlobsRequest { image: name.to_owned() }).await?.into_inner();
        Ok(Self { images, listed })
    }

    async fn read(&self, digest: &str) -> Result<Pieces, Status> {
        // By id: the name may move to another image meanwhile.
        let request = ReadImageBlobRequest { image: self.listed.id.clone(), digest: digest.to_owned() };
        let pieces = self.images.clone().read_image_blob(request).await?.into_inner();
        Ok(Box::pin(pieces.map(|piece| Ok(piece?.data))))
    }

    /// A manifest, an index or a configuration, and its size.
    async fn document(&self, digest: &str) -> Result<(Value, usize), CommandError> {
        let invalid = |why: &str| CommandError::internal(format!("the builder's blob {digest} {why}"));
        let mut pieces = self.read(digest).await?;
        let mut bytes = Vec::new();
        while let Some(piece) = pieces.next().await {
            bytes.extend(piece?);
            if bytes.len() > MAX_DOCUMENT_BYTES {
                return Err(invalid("is too long for a manifest"));
            }
        }
        Ok((serde_json::from_slice(&bytes).map_err(|_| invalid("is not JSON"))?, bytes.len()))
    }

    /// Its entries for an index.
    async fn descriptors(&self) -> Result<Vec<Value>, CommandError> {
        let (root, size) = self.document(&self.listed.id).await?;
        if let Some(manifests) = root["manifests"].as_array() {
            return Ok(manifests.clone());
        }
        let (config, _) = self.document(root["config"]["digest"].as_str().unwrap_or_default()).await?;
        let fields = ["architecture", "os", "variant"].into_iter().filter(|key| config[key].is_string());
        let platform: serde_json::Map<_, _> =
            fields.map(|key| (key.to_owned(), config[key].clone())).collect();
        let media_type = root["mediaType"].as_str().unwrap_or(MANIFEST);
        Ok(vec![
            json!({"mediaType": media_type, "digest": self.listed.id, "size": size, "platform": platform}),
        ])
    }
}

/// An image as the cluster will have it.
#[derive(Debug, Clone)]
pub(crate) struct Source {
    /// What services name it by.
    pub(crate) reference: String,
    pub(super) blobs: Vec<ImageBlob>,
    parts: Vec<Part>,
    /// The manifests, indexes and configurations that were made here, by digest.
    documents: BTreeMap<String, Vec<u8>>,
    layer: Option<Arc<Layer>>,
}

impl From<Part> for Source {
    fn from(part: Part) -> Self {
        let ListImageBlobsResponse { reference, blobs, .. } = part.listed.clone();
        Self { reference, blobs, parts: vec![part], documents: BTreeMap::new(), layer: None }
    }
}

impl Source {
    /// One image of all the parts, under this name; `None` without any.
    pub(crate) async fn join(name: &str, parts: Vec<Part>) -> Result<Option<Self>, CommandError> {
        match parts.as_slice() {
            [] => return Ok(None),
            [only] => {
                return Ok(Some(Self { reference: reference(name, &only.listed.id), ..only.clone().into() }));
            }
            _ => {}
        }
        let mut manifests = Vec::new();
        let mut blobs = Vec::new();
        for part in &parts {
            let descriptors = part.descriptors().await?;
            // The new index replaces the part's own.
            let is_index = descriptors.iter().all(|descriptor| descriptor["digest"] != *part.listed.id);
            blobs.extend(
                part.listed.blobs.iter().filter(|blob| !is_index || blob.digest != part.listed.id).cloned(),
            );
            manifests.extend(descriptors);
        }
        let index =
            json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": manifests}).to_string().into_bytes();
        let id = format!("sha256:{}", hex::encode(digest(&SHA256, &index)));
        blobs.push(ImageBlob { digest: id.clone(), size_bytes: index.len() as u64 });
        blobs.sort_by(|one, other| one.digest.cmp(&other.digest));
        blobs.dedup();
        Ok(Some(Self {
            reference: reference(name, &id),
            blobs,
            parts,
            documents: [(id, index)].into(),
            layer: None,
        }))
    }

    /// An image of one layer, for nodes of any architecture.
    pub(crate) fn of_layer(name: &str, layer: Layer) -> Self {
        let mut documents = BTreeMap::new();
        let mut add = |media_type: &str, document: Value| {
            let bytes = document.to_string().into_bytes();
            let id = format!("sha256:{}", hex::encode(digest(&SHA256, &bytes)));
            let descriptor = json!({"mediaType": media_type, "digest": id, "size": bytes.len()});
            documents.insert(id, bytes);
            descriptor
        };
        let blob = ImageBlob { digest: format!("sha256:{}", layer.digest), size_bytes: layer.size };
        let layers = json!([{"mediaType": "application/vnd.oci.image.layer.v1.tar+gzip", "digest": blob.digest, "size": layer.size}]);
        let rootfs = json!({"type": "layers", "diff_ids": [format!("sha256:{}", layer.diff_id)]});
        let manifests = container_spec::architecture::SUPPORTED.map(|(architecture, _)| {
            let config = add(
                "application/vnd.oci.image.config.v1+json",
                json!({"architecture": architecture, "os": "linux", "rootfs": rootfs}),
            );
            let mut manifest = add(
                MANIFEST,
                json!({"schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": layers}),
            );
            manifest["platform"] = json!({"architecture": architecture, "os": "linux"});
            manifest
        });
        let index = add(INDEX, json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": manifests}));
        let made = documents
            .iter()
            .map(|(id, bytes)| ImageBlob { digest: id.clone(), size_bytes: bytes.len() as u64 });
        let blobs = made.chain([blob]).collect();
        Self {
            reference: reference(name, index["digest"].as_str().unwrap_or_default()),
            blobs,
            parts: Vec::new(),
            documents,
            layer: Some(Arc::new(layer)),
        }
    }

    /// Reads one of its blobs.
    pub(super) async fn read(&self, blob: &ImageBlob) -> Result<Pieces, Status> {
        if let Some(part) = self.parts.iter().find(|part| part.listed.blobs.contains(blob)) {
            return part.read(&blob.digest).await;
        }
        if let Some(document) = self.documents.get(&blob.digest) {
            return Ok(Box::pin(tokio_stream::once(Ok(document.clone()))));
        }
        let layer = self.layer.as_ref().ok_or_else(|| Status::not_found("the image has no such blob"))?;
        let mut file = tokio::fs::File::from_std(layer.file.try_clone()?);
        file.rewind().await?;
        Ok(Box::pin(
            tokio_util::io::ReaderStream::with_capacity(file, PIECE_BYTES).map(|piece| Ok(piece?.into())),
        ))
    }
}

/// The reference that agents give an image of this name: its repository without the registry.
fn reference(name: &str, id: &str) -> String {
    let path = image::parse(name).map_or("image".to_owned(), |parts| {
        let official = parts.path.strip_prefix("library/").filter(|_| parts.domain == DEFAULT_DOMAIN);
        official.unwrap_or(&parts.path).to_owned()
    });
    format!("{PREFIX}{path}@{id}")
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_reference_has_the_repository_without_registry_and_tag() {
        let names = ["web", "team/web:1", "registry.example:5000/library/web"];
        let paths = ["web", "team/web", "library/web"];
        assert_eq!(
            names.map(|name| super::reference(name, "1")),
            paths.map(|path| format!("cluster.invalid/{path}@1"))
        );
    }
}
