//! The variants of an image: the manifests its index names, one for each platform, attestations and artifacts among
//! them; an image without an index has one. Which of them are here, which one is run on this host, and what its
//! record says then.

use super::config::{ImageConfig, MAX_CONFIG};
use super::graph::{self, ABOUT, Link, Node};
use super::manifest::{Document, MAX_MANIFEST, OWN_MANIFEST};
use super::platform::Platform;
use super::store::{ImageRecord, Origin};
use super::{Inner, PullError};
use crate::content::{ContentError, ContentStore, Digest};
use crate::manifest::{Compression, Descriptor};
use crate::snapshot::DiffId;

/// What a manifest of an image is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VariantKind {
    /// It can be run, on its platform.
    Image,
    /// It says something about another one: where it came from, what is in it.
    Attestation,
    /// Anything else.
    Artifact,
}

/// One manifest of an image.
#[derive(Debug, Clone)]
pub(crate) struct Variant {
    pub(super) link: Link,
    pub(super) kind: VariantKind,
    pub(super) platform: Option<Platform>,
    /// It and all that it names is here.
    pub(super) is_whole: bool,
    /// Bytes of it that are here.
    pub(super) bytes: u64,
    pub(super) run: Option<Run>,
}

/// What is run.
#[derive(Debug, Clone)]
pub(crate) struct Run {
    pub(super) config: ImageConfig,
    pub(super) config_digest: Digest,
    pub(super) layers: Vec<Layer>,
}

impl Run {
    pub(super) fn diff_ids(&self) -> Vec<DiffId> {
        self.layers.iter().map(|layer| layer.diff_id.clone()).collect()
    }
}

/// Reads a manifest and its configuration strictly; both must be here.
///
/// # Errors
/// In words, what is wrong with it.
pub(crate) fn read(content: &dyn ContentStore, manifest: &Digest) -> Result<Run, String> {
    let words = |error: ContentError| error.to_string();
    let bytes = content.read_all(manifest, MAX_MANIFEST).map_err(words)?;
    let Document::Manifest(manifest) = Document::parse(&bytes, None)? else {
        return Err("its manifest is an index".to_owned());
    };
    let bytes = content.read_all(&manifest.config.digest, MAX_CONFIG).map_err(words)?;
    let (config, diff_ids) = ImageConfig::parse(&bytes)?;
    if manifest.layers.len() != diff_ids.len() {
        let layers = manifest.layers.len();
        let named = diff_ids.len();
        return Err(format!("its manifest has {layers} layers, but its configuration has {named}"));
    }
    let layers = manifest.layers.into_iter().zip(diff_ids);
    let layers = layers.map(|((blob, compression), diff_id)| Layer { blob, compression, diff_id }).collect();
    Ok(Run { config, config_digest: manifest.config.digest, layers })
}

/// All variants below `root`, in the order of the index. Blocking.
pub(crate) fn all(content: &dyn ContentStore, root: &Digest) -> Result<Vec<Variant>, PullError> {
    graph::manifests(content, &Link::to(content, root)?)?
        .into_iter()
        .map(|(link, node)| look(content, link, node.as_ref()))
        .collect()
}

fn look(content: &dyn ContentStore, mut link: Link, node: Option<&Node>) -> Result<Variant, PullError> {
    let is_attestation = link.annotation(ABOUT).is_some();
    let mut is_whole = node.is_some();
    let mut is_as_said = true;
    let mut bytes = 0;
    if let Some(node) = node {
        let own = content.size(&link.digest)?.unwrap_or_default();
        (link.size, bytes) = (own, own);
        if link.media_type.is_empty() {
            link.media_type = node.media_type.clone().unwrap_or_else(|| OWN_MANIFEST.to_owned());
        }
        for leaf in node.leaves() {
            match content.size(&leaf.digest)? {
                Some(size) => {
                    bytes += size;
                    is_as_said &= size == leaf.size;
                }
                None => is_whole = false,
            }
        }
    }
    let says_image = link.platform.as_ref().is_none_or(Platform::is_known) && !is_attestation;
    let run = if is_whole && is_as_said && says_image { read(content, &link.digest).ok() } else { None };
    let kind = match (is_attestation, &run, &link.platform) {
        (true, ..) => VariantKind::Attestation,
        (_, Some(run), _) if !run.layers.is_empty() => VariantKind::Image,
        (_, None, Some(platform)) if platform.is_known() && !is_whole => VariantKind::Image,
        _ => VariantKind::Artifact,
    };
    let said = run.as_ref().map(|run| run.config.platform()).filter(Platform::is_known);
    let platform = link.platform.clone().filter(Platform::is_known).or(said);
    Ok(Variant { link, kind, platform, is_whole, bytes, run })
}

/// The variant for a platform that is whole, if there is one.
pub(crate) fn choose<'v>(variants: &'v [Variant], platform: &Platform) -> Option<&'v Variant> {
    let usable = variants
        .iter()
        .filter(|variant| variant.is_whole && variant.run.is_some() && variant.kind == VariantKind::Image);
    // One that does not say what it is for is for any.
    let distance =
        |variant: &Variant| variant.platform.as_ref().map_or(Some(0), |own| platform.distance(own));
    let fitting = usable.filter_map(|variant| Some((distance(variant)?, variant)));
    fitting.min_by_key(|(distance, _)| *distance).map(|(_, variant)| variant)
}

/// What a record says of `root`, without its name: about this host's variant if that is here, else about the one for
/// `wanted`, else about any. Blocking.
pub(crate) fn describe(
    inner: &Inner,
    root: &Digest,
    wanted: &Platform,
    origin: Origin,
) -> Result<ImageRecord, PullError> {
    let variants = all(inner.content.as_ref(), root)?;
    let host = choose(&variants, &Platform::host());
    let image = host
        .or_else(|| choose(&variants, wanted))
        .or_else(|| variants.iter().find(|variant| variant.is_whole && variant.kind == VariantKind::Image));
    let chosen = image.or_else(|| variants.iter().find(|variant| variant.is_whole));
    let chosen = chosen.ok_or_else(|| PullError::Unusable {
        image: root.to_string(),
        reason: "none of the manifests it lists is complete on this host".to_owned(),
    })?;
    let (config, layers) = match &chosen.run {
        Some(run) => (run.config_digest.clone(), run.diff_ids()),
        None => (chosen.link.digest.clone(), Vec::new()),
    };
    let mut blobs = std::collections::BTreeSet::new();
    graph::reach(inner.content.as_ref(), &chosen.link.digest, &mut blobs)?;
    let unpacked = host.is_some() && layers.iter().all(|layer| inner.snapshots.has_layer(layer));
    Ok(ImageRecord {
        name: None,
        target: Some(root.clone()),
        manifest: chosen.link.digest.clone(),
        config,
        layers,
        blobs: blobs.into_iter().collect(),
        size: chosen.bytes,
        created_at_ms: chosen.run.as_ref().map_or(0, |run| run.config.created_at_ms()),
        unpacked,
        origin,
        named_at_ms: 0,
        pushed: None,
        pulled_from: Default::default(),
    })
}

/// A layer as manifest and configuration describe it together.
#[derive(Debug, Clone)]
pub(crate) struct Layer {
    pub(crate) blob: Descriptor,
    pub(crate) compression: Compression,
    pub(crate) diff_id: DiffId,
}

impl Layer {
    /// One that was made here, and compressed with gzip.
    pub(crate) fn own(blob: &Digest, size: u64, diff_id: &DiffId) -> Self {
        let blob = Descriptor::gzip_layer(blob.clone(), size);
        Self { blob, compression: Compression::Gzip, diff_id: diff_id.clone() }
    }
}
