//! The documents of an image: configurations, manifests, attestations, and an index if there is more than one manifest.

use agent_engine::image::{Draft, DraftLayer, Reference};
use futures::future::try_join_all;
use serde_json::{Map, Value, json};

use super::output::{self, CONFIG, INDEX, Level, MANIFEST, codec, media_type};
use super::{Attestation, Variant, config};
use crate::cache::RECORDS;
use crate::error::{Invalid, Result};
use crate::options::Options;
use crate::solve::Build;
use crate::store::Blob;

/// More would make an image that the engine does not run.
const MAX_LAYERS: usize = 256;

/// Writes manifests into the host's content store, as one output's attributes ask.
pub(super) struct Format<'a> {
    pub(super) build: &'a Build,
    pub(super) options: &'a Options,
    pub(super) names: &'a [Reference],
    pub(super) is_pushed: bool,
    pub(super) leaves_host: bool,
}

impl Format<'_> {
    /// Returns the descriptor of the image. With `is_map` it is an index even for one platform.
    pub(super) async fn write(&self, variants: &[Variant], is_map: bool) -> Result<Value> {
        let mut manifests = Vec::new();
        let mut attestations = Vec::new();
        for variant in variants {
            if variant.layers.len() > MAX_LAYERS {
                return Err(Invalid::TooManyLayers(MAX_LAYERS).into());
            }
            let attested: Vec<_> =
                variant.attestations.iter().filter(|one| self.is_pushed || !one.only_if_pushed).collect();
            let mut draft = Draft {
                config: variant.config.0.clone(),
                layers: variant.layers.iter().map(|layer| layer.stored.clone()).collect(),
            };
            let times: Vec<u64> = variant.layers.iter().map(|layer| layer.created_ms).collect();
            config::complete_history(&mut draft.config, &times, self.build.epoch_ms());
            // Cache records of the base image describe another build.
            draft.config.retain(|key, _| key != RECORDS && !key.starts_with("moby.buildkit."));
            draft.config.extend(variant.inline_cache.clone());
            // An attestation names the manifest's digest, which a later push must not change.
            if self.leaves_host
                || !attested.is_empty()
                || self.options.0.contains_key("compression")
                || output::has_docker_media_types(self.options)
            {
                draft.layers = self.compress(&draft.layers).await?;
            }
            let platform = variant.config.platform();
            let mut descriptor = self
                .manifest(&draft, CONFIG, output::annotations(self.options, Level::Manifest, Some(&platform)))
                .await?;
            descriptor["platform"] = json!(platform);
            annotate(
                &mut descriptor,
                output::annotations(self.options, Level::ManifestDescriptor, Some(&platform)),
            );
            if !attested.is_empty() {
                attestations.push(self.attest(&Blob::of(&descriptor)?, &attested).await?);
            }
            manifests.push(descriptor);
        }
        manifests.extend(attestations);
        let annotations = output::annotations(self.options, Level::Index, None);
        if let ([only], false, true) = (manifests.as_slice(), is_map, annotations.is_empty()) {
            return Ok(only.clone());
        }
        let mut index =
            json!({"schemaVersion": 2, "mediaType": media_type(self.options, INDEX), "manifests": manifests});
        annotate(&mut index, annotations);
        self.put(INDEX, &index).await
    }

    pub(super) async fn compress(&self, layers: &[DraftLayer]) -> Result<Vec<DraftLayer>> {
        match codec(self.options)? {
            Some(codec) => {
                Ok(try_join_all(layers.iter().map(|layer| self.build.staging().compress(layer, codec)))
                    .await?)
            }
            None => Ok(layers.iter().cloned().map(DraftLayer::never_compressed).collect()),
        }
    }

    pub(super) async fn manifest(
        &self,
        draft: &Draft,
        config_type: &str,
        annotations: Map<String, Value>,
    ) -> Result<Value> {
        let mut layers: Vec<Value> = draft.layers.iter().map(|layer| layer.descriptor.clone()).collect();
        for kind in layers.iter_mut().filter_map(|layer| layer.get_mut("mediaType")) {
            *kind = json!(media_type(self.options, kind.as_str().unwrap_or_default()));
        }
        let config = self.put(config_type, &draft.document()).await?;
        let mut manifest = json!({"schemaVersion": 2, "mediaType": media_type(self.options, MANIFEST), "config": config, "layers": layers});
        annotate(&mut manifest, annotations);
        self.put(MANIFEST, &manifest).await
    }

    /// A manifest whose layers are statements about another one.
    async fn attest(&self, about: &Blob, all: &[&Attestation]) -> Result<Value> {
        let platform = json!({"architecture": "unknown", "os": "unknown"});
        let mut draft = Draft { config: serde_json::from_value(platform.clone())?, layers: Vec::new() };
        let purl = |name: &Reference| {
            format!("pkg:docker/{}@{}", name.familiar_repository(), name.tag().unwrap_or("latest"))
        };
        let names = self.names.iter().map(purl).chain(self.names.is_empty().then(|| "_".to_owned()));
        let subject: Value =
            names.map(|name| json!({"name": name, "digest": {"sha256": about.digest.hex()}})).collect();
        for one in all {
            let mut statement = one.statement.clone();
            statement["subject"] = subject.clone();
            let mut descriptor = self.put("application/vnd.in-toto+json", &statement).await?;
            descriptor["annotations"] = json!({"in-toto.io/predicate-type": statement["predicateType"]});
            draft.layers.push(DraftLayer { diff_id: Blob::of(&descriptor)?.digest, descriptor });
        }
        let mut descriptor = self.manifest(&draft, CONFIG, Map::new()).await?;
        descriptor["platform"] = platform;
        descriptor["annotations"] = json!({"vnd.docker.reference.type": "attestation-manifest", "vnd.docker.reference.digest": about.digest});
        Ok(descriptor)
    }

    /// Stores a JSON document, and returns its descriptor.
    async fn put(&self, kind: &str, document: &Value) -> Result<Value> {
        let bytes = document.to_string().into_bytes();
        let size = bytes.len();
        let digest = self.build.staging().put(bytes).await?;
        Ok(json!({"mediaType": media_type(self.options, kind), "digest": digest, "size": size}))
    }
}

fn annotate(document: &mut Value, annotations: Map<String, Value>) {
    if !annotations.is_empty() {
        document["annotations"] = Value::Object(annotations);
    }
}
