//! Makes an image out of another one, or of none, and one more layer, which is written as a stream: memory stays
//! bounded, whatever its size. The layer is compressed once, here, and kept so: the image has one digest, on this host and
//! in every registry that it is pushed to.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::sync::Arc;

use agent_base::caller::Caller;
use container_spec::architecture::host as host_architecture;
use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::{Map, Value, json};

use super::config::{ImageConfig, MAX_CONFIG};
use super::import::add_blob;
use super::lease::Lease;
use super::manifest::{GZIP_LAYER, MAX_MANIFEST, OWN_CONFIG, OWN_LAYER, OWN_MANIFEST};
use super::platform::Platform;
use super::store::{ImageRecord, Origin};
use super::{Inner, PullError, Reference, graph, pull};
use crate::content::{Algorithm, Digest, Expected, Hasher, Ingest};
use crate::snapshot::DiffId;
use crate::variant::Layer;

/// The annotation of a manifest that names the manifest of the image below.
pub(crate) const BASE_ANNOTATION: &str = "org.opencontainers.image.base.digest";

/// What an image is made of.
#[derive(Debug, Clone)]
pub struct NewImage {
    /// Its name, if it gets one.
    pub name: Option<Reference>,
    /// The manifest of the image below, if there is one.
    pub base: Option<Digest>,
    /// What it is made for, where no image below says it.
    pub platform: Platform,
    /// When.
    pub created: jiff::Timestamp,
    /// By whom; may be empty.
    pub author: String,
    /// What for; may be empty.
    pub comment: String,
    /// What made the layer, for its history.
    pub created_by: String,
}

pub(crate) async fn commit(
    inner: &Arc<Inner>,
    new: NewImage,
    edit: impl FnOnce(&mut Map<String, Value>) + Send + 'static,
    write: impl FnOnce(&mut dyn Write) -> Result<(), PullError> + Send + 'static,
    caller: Caller,
) -> Result<Digest, PullError> {
    let worker = Arc::clone(inner);
    let lease = inner.leases.begin();
    let built = tokio::task::spawn_blocking(move || {
        let record = build(&worker, &new, edit, write, &lease, &caller);
        (record, lease)
    });
    let (record, _lease) = built.await?;
    Ok(inner.store.put(record?).await?.id().clone())
}

fn build(
    inner: &Inner,
    new: &NewImage,
    edit: impl FnOnce(&mut Map<String, Value>),
    write: impl FnOnce(&mut dyn Write) -> Result<(), PullError>,
    lease: &Lease,
    caller: &Caller,
) -> Result<ImageRecord, PullError> {
    let name = new.name.as_ref().map_or_else(|| "the image".to_owned(), ToString::to_string);
    let refuse = |reason: String| PullError::Import { image: name.clone(), reason };
    let (mut config, mut layers) = below(inner, new, lease, &refuse)?;
    let mut blobs: Vec<Digest> = Vec::new();
    for layer in &mut layers {
        blobs.push(digest_of(Some(layer)).ok_or_else(|| refuse(NO_DIGEST.to_owned()))?);
        rename_type(layer);
    }
    let (layer, diff_id, size) = take_in(inner, write, lease, caller)?;
    layers.push(json!({"mediaType": GZIP_LAYER, "digest": layer.to_string(), "size": size}));
    blobs.push(layer);
    describe(&mut config, new, &diff_id, edit).map_err(refuse)?;
    let config = Value::Object(config).to_string().into_bytes();
    let (parsed, diff_ids) = ImageConfig::parse(&config).map_err(refuse)?;
    lease.hold_all(&diff_ids);
    let config_digest = add_blob(inner.content.as_ref(), &config, lease)?;
    let mut manifest = json!({
        "schemaVersion": 2,
        "mediaType": OWN_MANIFEST,
        "config": {"mediaType": OWN_CONFIG, "digest": config_digest.to_string(), "size": config.len()},
        "layers": layers,
    });
    if let Some(base) = &new.base {
        manifest["annotations"] = json!({ BASE_ANNOTATION: base.to_string() });
    }
    let manifest = manifest.to_string().into_bytes();
    let manifest_digest = add_blob(inner.content.as_ref(), &manifest, lease)?;
    let transferred = layers.iter().filter_map(|layer| layer.get("size").and_then(Value::as_u64));
    let size = transferred.sum::<u64>() + config.len() as u64 + manifest.len() as u64;
    blobs.extend([manifest_digest.clone(), config_digest.clone()]);
    Ok(ImageRecord {
        name: new.name.clone(),
        target: Some(manifest_digest.clone()),
        unpacked: parsed.architecture == host_architecture() && parsed.os == "linux",
        origin: Origin::Here,
        named_at_ms: 0,
        pushed: None,
        pulled_from: Default::default(),
        manifest: manifest_digest,
        config: config_digest,
        layers: diff_ids,
        blobs,
        size,
        created_at_ms: parsed.created_at_ms(),
    })
}

/// Configuration and layers of the image below, which must be whole.
pub(crate) fn below(
    inner: &Inner,
    new: &NewImage,
    lease: &Lease,
    refuse: &dyn Fn(String) -> PullError,
) -> Result<(Map<String, Value>, Vec<Value>), PullError> {
    let Some(base) = &new.base else {
        let mut config = Map::new();
        config.insert("architecture".to_owned(), new.platform.architecture.clone().into());
        config.insert("os".to_owned(), new.platform.os.clone().into());
        if !new.platform.variant.is_empty() {
            config.insert("variant".to_owned(), new.platform.variant.clone().into());
        }
        config.insert("rootfs".to_owned(), json!({"type": "layers", "diff_ids": []}));
        return Ok((config, Vec::new()));
    };
    let mut all = BTreeSet::new();
    graph::reach(inner.content.as_ref(), base, &mut all)?;
    lease.hold_all(&all);
    let document = |digest: &Digest, limit| -> Result<Map<String, Value>, PullError> {
        let bytes = inner.content.read_all(digest, limit).map_err(|fault| {
            refuse(format!("the base image is incomplete on this host ({fault}): pull it again"))
        })?;
        serde_json::from_slice(&bytes)
            .map_err(|fault| refuse(format!("cannot parse the base image: {fault}")))
    };
    let manifest = document(base, MAX_MANIFEST)?;
    let config = digest_of(manifest.get("config")).ok_or_else(|| refuse(NO_DIGEST.to_owned()))?;
    let config = document(&config, MAX_CONFIG)?;
    let layers: Vec<Value> = manifest.get("layers").and_then(Value::as_array).cloned().unwrap_or_default();
    for layer in &layers {
        let digest = digest_of(Some(layer)).ok_or_else(|| refuse(NO_DIGEST.to_owned()))?;
        if inner.content.size(&digest)?.is_none() {
            return Err(refuse(format!(
                "layer {digest} of the base image is not on this host: pull it again"
            )));
        }
    }
    Ok((config, layers))
}

const NO_DIGEST: &str = "the base image lists a blob without a digest";

pub(super) fn digest_of(value: Option<&Value>) -> Option<Digest> {
    value?.get("digest")?.as_str()?.parse().ok()
}

/// An OCI manifest names its layers in OCI's words.
pub(crate) fn rename_type(layer: &mut Value) {
    let renamed = match layer.get("mediaType").and_then(Value::as_str) {
        Some("application/vnd.docker.image.rootfs.diff.tar.gzip") => GZIP_LAYER,
        Some("application/vnd.docker.image.rootfs.diff.tar") => OWN_LAYER,
        _ => return,
    };
    if let Some(fields) = layer.as_object_mut() {
        fields.insert("mediaType".to_owned(), renamed.into());
    }
}

/// Streams the layer into the content store, then unpacks it from there. Answers its digest, its diff id and the bytes it
/// has there.
fn take_in(
    inner: &Inner,
    write: impl FnOnce(&mut dyn Write) -> Result<(), PullError>,
    lease: &Lease,
    caller: &Caller,
) -> Result<(Digest, DiffId, u64), PullError> {
    let failed = |fault: io::Error| PullError::Import {
        image: String::new(),
        reason: format!("cannot store its layer: {fault}"),
    };
    let stored = Stored { ingest: inner.content.begin(Expected::default())?, written: 0 };
    // A container may stand still meanwhile, so time counts for more than the last few percent.
    let gzip = GzEncoder::new(stored, Compression::fast());
    let plain = Plain { gzip, hasher: Hasher::new(Algorithm::Sha256), caller: caller.clone() };
    let mut plain = io::BufWriter::with_capacity(256 << 10, plain);
    write(&mut plain)?;
    let Plain { gzip, hasher, .. } = plain.into_inner().map_err(|fault| failed(fault.into_error()))?;
    let stored = gzip.finish().map_err(failed)?;
    let diff_id = hasher.finish();
    lease.hold(&diff_id);
    let size = stored.written;
    let layer = finish(inner, stored.ingest, lease)?;
    if !inner.snapshots.has_layer(&diff_id) {
        pull::unpack_stored(inner, &Layer::own(&layer, size, &diff_id), caller)?;
    }
    Ok((layer, diff_id, size))
}

/// Makes a blob visible whose digest nobody knew before, and holds it before a collection can see it. Blocking.
pub(super) fn finish(inner: &Inner, ingest: Box<dyn Ingest>, lease: &Lease) -> Result<Digest, PullError> {
    let _no_sweep = inner.gate.blocking_read();
    let digest = ingest.finish()?;
    lease.hold(&digest);
    Ok(digest)
}

/// A layer on its way to its compressor: its diff id is that of these bytes.
struct Plain {
    gzip: GzEncoder<Stored>,
    hasher: Hasher,
    caller: Caller,
}

impl Write for Plain {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.caller.check()?;
        let length = self.gzip.write(bytes)?;
        self.hasher.update(bytes.get(..length).unwrap_or_default());
        Ok(length)
    }

    /// Does nothing: where the compressor is made to flush depends on who writes, and would show in the digest.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A blob on its way into the store.
struct Stored {
    ingest: Box<dyn Ingest>,
    written: u64,
}

impl Write for Stored {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.ingest.write(bytes).map_err(io::Error::other)?;
        self.written += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Adds the layer to the configuration, and lets `edit` change what a container starts from.
fn describe(
    config: &mut Map<String, Value>,
    new: &NewImage,
    layer: &Digest,
    edit: impl FnOnce(&mut Map<String, Value>),
) -> Result<(), String> {
    let created = new.created.to_string();
    let rootfs = config.get_mut("rootfs").and_then(|rootfs| rootfs.get_mut("diff_ids"));
    let diff_ids = rootfs.and_then(Value::as_array_mut).ok_or("the base image has no layers")?;
    diff_ids.push(layer.to_string().into());
    config.insert("created".to_owned(), created.clone().into());
    config.insert("author".to_owned(), new.author.clone().into());
    let mut line = json!({"created": created, "created_by": new.created_by});
    for (key, value) in [("author", &new.author), ("comment", &new.comment)] {
        if !value.is_empty() {
            line[key] = value.clone().into();
        }
    }
    let history = config.entry("history").or_insert_with(|| json!([]));
    if let Some(history) = history.as_array_mut() {
        history.push(line);
    }
    // What Docker's older builders wrote of the container that made the image below.
    config.remove("container");
    config.remove("container_config");
    let inner = config.entry("config").or_insert_with(|| json!({}));
    if !inner.is_object() {
        *inner = json!({});
    }
    if let Some(inner) = inner.as_object_mut() {
        edit(inner);
    }
    Ok(())
}
