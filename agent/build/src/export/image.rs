//! The documents of an image: configurations, manifests, attestations, and an index if there is more than one manifest.

use agent_engine::image::{Codec, Draft, DraftLayer, Platform, Reference};
use futures::future::try_join_all;
use serde_json::{Map, Value, json};

use super::{Attestation, Variant, cache, config};
use crate::cache::RECORDS;
use crate::error::{Error, Result};
use crate::options::Options;
use crate::solve::Build;
use crate::store::Blob;

const INDEX: &str = "application/vnd.oci.image.index.v1+json";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const CONFIG: &str = "application/vnd.oci.image.config.v1+json";
/// What `oci-mediatypes=false` writes instead.
const DOCKER_TYPES: [(&str, &str); 4] = [
    (INDEX, "application/vnd.docker.distribution.manifest.list.v2+json"),
    (MANIFEST, "application/vnd.docker.distribution.manifest.v2+json"),
    (CONFIG, "application/vnd.docker.container.image.v1+json"),
    ("application/vnd.oci.image.layer.v1.tar+gzip", "application/vnd.docker.image.rootfs.diff.tar.gzip"),
];
/// More would make an image that the engine does not run.
const MAX_LAYERS: usize = 256;

pub(super) struct Format<'a> {
    pub(super) build: &'a Build,
    pub(super) options: &'a Options,
    pub(super) names: &'a [Reference],
    pub(super) is_pushed: bool,
    pub(super) leaves_host: bool,
}

pub(super) fn codec(options: &Options) -> Result<Option<Codec>> {
    match options.get("compression") {
        None | Some("gzip") => Ok(Some(Codec::Gzip)),
        Some("zstd") => Ok(Some(Codec::Zstd)),
        Some("uncompressed") => Ok(None),
        Some(other) => {
            Err(Error::invalid(format!("unsupported compression {other:?}: use gzip, zstd or uncompressed")))
        }
    }
}

impl Format<'_> {
    /// Answers the descriptor of the image.
    pub(super) async fn write(&self, variants: &[Variant], is_map: bool) -> Result<Value> {
        let mut manifests = Vec::new();
        let mut attestations = Vec::new();
        for variant in variants {
            if variant.layers.len() > MAX_LAYERS {
                return Err(Error::invalid(format!(
                    "an image has at most {MAX_LAYERS} layers: combine some steps"
                )));
            }
            let attested: Vec<_> =
                variant.attestations.iter().filter(|one| self.is_pushed || !one.only_if_pushed).collect();
            let mut draft = Draft {
                config: variant.config.0.clone(),
                layers: variant.layers.iter().map(|layer| layer.stored.clone()).collect(),
            };
            let times: Vec<u64> = variant.layers.iter().map(|layer| layer.created_ms).collect();
            config::complete_history(
                &mut draft.config,
                &times,
                self.build.epoch.map(|seconds| seconds.unsigned_abs() * 1000),
            );
            draft.config.retain(|key, _| key != RECORDS && !key.starts_with("moby.buildkit."));
            draft.config.extend(cache::inline(self.build, variant));
            // An attestation names the manifest's digest, which a later push must not change.
            if self.leaves_host
                || !attested.is_empty()
                || self.options.0.contains_key("compression")
                || self.is_docker()
            {
                draft.layers = self.compress(&draft.layers).await?;
            }
            let platform = variant.config.platform();
            let mut descriptor =
                self.manifest(&draft, CONFIG, self.annotations(&["", "-manifest"], Some(&platform))).await?;
            descriptor["platform"] = json!(platform);
            annotate(&mut descriptor, self.annotations(&["-manifest-descriptor"], Some(&platform)));
            if !attested.is_empty() {
                attestations.push(self.attest(&Blob::of(&descriptor)?, &attested).await?);
            }
            manifests.push(descriptor);
        }
        manifests.extend(attestations);
        let annotations = self.annotations(&["-index"], None);
        if let ([only], false, true) = (manifests.as_slice(), is_map, annotations.is_empty()) {
            return Ok(only.clone());
        }
        let mut index =
            json!({"schemaVersion": 2, "mediaType": self.media_type(INDEX), "manifests": manifests});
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
            *kind = json!(self.media_type(kind.as_str().unwrap_or_default()));
        }
        let config = self.put(config_type, &draft.document()).await?;
        let mut manifest = json!({"schemaVersion": 2, "mediaType": self.media_type(MANIFEST), "config": config, "layers": layers});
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

    async fn put(&self, media_type: &str, document: &Value) -> Result<Value> {
        let bytes = document.to_string().into_bytes();
        let size = bytes.len();
        let digest = self.build.staging().put(bytes).await?;
        Ok(json!({"mediaType": self.media_type(media_type), "digest": digest, "size": size}))
    }

    fn is_docker(&self) -> bool {
        self.options.flag("oci-mediatypes") == Some(false)
    }

    fn media_type<'t>(&self, name: &'t str) -> &'t str {
        let pair = DOCKER_TYPES.into_iter().find(|(oci, docker)| name == *oci || name == *docker);
        pair.map_or(name, |(oci, docker)| if self.is_docker() { docker } else { oci })
    }

    /// Options of the form `annotation-LEVEL[PLATFORM].KEY`.
    fn annotations(&self, levels: &[&str], platform: Option<&Platform>) -> Map<String, Value> {
        let mut all = Map::new();
        for scope in [String::new()].into_iter().chain(platform.map(|platform| format!("[{platform}]"))) {
            for level in levels {
                let prefix = format!("annotation{level}{scope}.");
                all.extend(self.options.prefixed(&prefix).map(|(key, value)| (key.to_owned(), json!(value))));
            }
        }
        all
    }
}

fn annotate(document: &mut Value, annotations: Map<String, Value>) {
    if !annotations.is_empty() {
        document["annotations"] = Value::Object(annotations);
    }
}
