//! A manifest that is pushed: what it is, and what it names. Images, indexes, signatures, charts and build caches are all
//! stored as they come.

use std::collections::BTreeMap;

use agent_image::content::{Algorithm, Digest, Hasher};
use bytes::Bytes;
use container_spec::image::is_tag;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::error::{Code, Result};

pub(crate) const MAX_MANIFEST_BYTES: usize = 4 << 20;
pub(crate) const OCI_INDEX: &str = "application/vnd.oci.image.index.v1+json";
const INDEXES: [&str; 2] = [OCI_INDEX, "application/vnd.docker.distribution.manifest.list.v2+json"];
const IMAGES: [&str; 2] =
    ["application/vnd.oci.image.manifest.v1+json", "application/vnd.docker.distribution.manifest.v2+json"];
const MAX_DESCRIPTORS: usize = 1000;

/// A valid manifest.
#[derive(Debug, Clone)]
pub(crate) struct Document {
    pub(crate) bytes: Bytes,
    pub(crate) digest: Digest,
    pub(crate) media_type: String,
    /// Sizes by digest.
    pub(crate) blobs: BTreeMap<Digest, u64>,
    pub(crate) children: BTreeMap<Digest, u64>,
    pub(crate) subject: Option<Digest>,
    pub(crate) artifact_type: Option<String>,
    annotations: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Raw {
    schema_version: u32,
    media_type: Option<String>,
    artifact_type: Option<String>,
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
    manifests: Option<Vec<Descriptor>>,
    subject: Option<Descriptor>,
    annotations: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Descriptor {
    #[serde(default)]
    media_type: String,
    digest: Digest,
    size: u64,
}

fn is_manifest(media_type: &str) -> bool {
    INDEXES.contains(&media_type) || IMAGES.contains(&media_type)
}

impl Document {
    /// `reference` is the tag or digest that it is pushed under.
    pub(crate) fn parse(bytes: Bytes, content_type: &str, reference: &str) -> Result<Self> {
        let invalid =
            |why: &str| Code::MANIFEST_INVALID.error(format!("the manifest is invalid: {why:.300}"));
        let named = reference.parse::<Digest>().ok();
        if named.is_none() && !is_tag(reference) {
            return Err(invalid("a tag has at most 128 letters, digits, \"_\", \".\" and \"-\""));
        }
        let mut hasher = Hasher::new(named.as_ref().map_or(Algorithm::Sha256, Digest::algorithm));
        hasher.update(&bytes);
        let digest = hasher.finish();
        if named.is_some_and(|named| named != digest) {
            return Err(
                Code::DIGEST_INVALID.error(format!("the manifest has the digest {digest}, not {reference}"))
            );
        }
        let raw: Raw = serde_json::from_slice(&bytes).map_err(|error| invalid(&error.to_string()))?;
        let content_type = content_type.split(';').next().unwrap_or_default().trim();
        let media_type = raw.media_type.unwrap_or_else(|| content_type.to_owned());
        if raw.schema_version != 2
            || !is_manifest(&media_type)
            || is_manifest(content_type) && content_type != media_type
        {
            return Err(invalid("expected OCI's or Docker's schema 2, with a matching Content-Type"));
        }
        // One that is both would be different images to different clients (CVE-2021-41190).
        let has_its_shape = match INDEXES.contains(&media_type.as_str()) {
            true => raw.config.is_none() && raw.layers.is_none(),
            false => raw.config.is_some() && raw.manifests.is_none(),
        };
        if !has_its_shape {
            return Err(invalid("it needs either a config and layers, or manifests"));
        }
        let artifact_type = raw
            .artifact_type
            .filter(|it| !it.is_empty())
            .or_else(|| Some(raw.config.as_ref()?.media_type.clone()));
        // BuildKit's cache is an index of layers.
        let (children, mut blobs): (Vec<_>, Vec<_>) =
            raw.manifests.into_iter().flatten().partition(|it| is_manifest(&it.media_type));
        let is_foreign = |layer: &Descriptor| {
            [".foreign.", ".nondistributable."].iter().any(|it| layer.media_type.contains(it))
        };
        blobs.extend(raw.layers.into_iter().flatten().filter(|layer| !is_foreign(layer)).chain(raw.config));
        if children.len() + blobs.len() > MAX_DESCRIPTORS {
            return Err(invalid(&format!("it names more than {MAX_DESCRIPTORS} blobs and manifests")));
        }
        let sizes = |all: Vec<Descriptor>| all.into_iter().map(|it| (it.digest, it.size)).collect();
        let subject = raw.subject.map(|subject| subject.digest);
        Ok(Self {
            bytes,
            digest,
            media_type,
            blobs: sizes(blobs),
            children: sizes(children),
            subject,
            artifact_type,
            annotations: raw.annotations,
        })
    }

    /// How a list of referrers names it.
    pub(crate) fn descriptor(&self) -> Value {
        let mut descriptor =
            json!({ "mediaType": self.media_type, "digest": self.digest, "size": self.bytes.len() });
        for (key, value) in
            [("artifactType", json!(self.artifact_type)), ("annotations", json!(self.annotations))]
        {
            if !value.is_null() {
                descriptor[key] = value;
            }
        }
        descriptor
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn link(media_type: &str) -> Value {
        json!({ "mediaType": media_type, "digest": Digest::of(media_type.as_bytes()), "size": 1 })
    }

    fn parse(mut value: Value, content_type: &str) -> Result<Document> {
        value["schemaVersion"] = 2.into();
        Document::parse(value.to_string().into(), content_type, "latest")
    }

    #[test]
    fn an_index_may_name_blobs_and_foreign_layers_are_not_needed() {
        let cache =
            parse(json!({ "manifests": [link(IMAGES[0]), link("layer"), link("cacheconfig")] }), OCI_INDEX)
                .unwrap();
        assert_eq!((cache.children.len(), cache.blobs.len()), (1, 2));
        let windows = json!({ "config": link("c"), "layers": [link("application/vnd.docker.image.rootfs.foreign.diff.tar.gzip")] });
        assert_eq!(parse(windows, IMAGES[1]).unwrap().blobs.len(), 1);
    }

    #[test]
    fn what_clients_could_read_in_two_ways_is_refused() {
        for (value, content_type) in [
            (json!({ "config": link("c"), "layers": [], "manifests": [] }), IMAGES[0]),
            (json!({ "layers": [], "manifests": [] }), OCI_INDEX),
            (json!({ "mediaType": OCI_INDEX, "manifests": [] }), IMAGES[0]),
            (json!({ "config": link("c") }), "text/html"),
            (json!({ "config": link("c"), "layers": vec![link("l"); MAX_DESCRIPTORS] }), IMAGES[0]),
        ] {
            assert_eq!(parse(value, content_type).unwrap_err().code, Code::MANIFEST_INVALID);
        }
    }
}
