//! A pull: reference -> index -> manifest -> configuration -> layers side by side -> record.
//!
//! Each step trusts only what a digest vouches for; the tag's manifest is the root, and is what the registry says it is.
//! The record is written last. A pull that is broken off leaves what it brought to the next try ([`super::unfinished`]);
//! one that cannot succeed leaves it to the next collection.

use std::cmp::Reverse;
use std::sync::Arc;

use agent_base::caller::Caller;
use agent_base::space::Work;
use disk::Amount;
use futures::{StreamExt as _, TryStreamExt as _};
use tokio::time::Instant;

use self::progress::PullProgress;
use super::config::{ImageConfig, MAX_CONFIG};
use super::lease::Lease;
use super::manifest::{Descriptor, Document, MAX_MANIFEST, Manifest};
use super::peer::{Announced, Peers};
use super::platform::Platform;
use super::registry::{Access, Credentials, Fetched};
use super::store::{ImageRecord, Origin};
use super::{Image, Inner, PullError, Reference};
use crate::content::{ContentError, Digest, Expected};
use crate::find;
use crate::snapshot::DiffId;
use crate::variant::{Layer, Run, all, choose};

mod attestation;
pub(crate) mod from_nodes;
mod layer;
pub(crate) mod progress;
pub(crate) mod share;
pub(crate) mod small;
pub(super) mod take_in;

/// Indexes within indexes, and the manifest.
const DEPTH: usize = 4;
/// Layers of one image that are fetched and unpacked at the same time.
const SIDE_BY_SIDE: usize = 3;

/// Who hears of a pull's progress.
type Listener<'a> = &'a (dyn Fn(PullProgress) + Send + Sync);

/// How an image is pulled, beyond its name.
#[derive(Debug, Clone, Default)]
pub struct PullOptions {
    /// Another platform than this host's.
    pub platform: Option<Platform>,
    /// Credentials for the image's registry; without them the host's own are taken.
    pub login: Option<Credentials>,
    /// Other hosts that may have the layers; they are asked before the registry.
    pub peers: Peers,
    /// Where the manifests and the configuration come from.
    pub source: Source,
    /// It is for a task, so the controller has applied the cluster's trust rules.
    pub is_task: bool,
}

/// Where an image comes from. Other hosts can stand in for its registry only if it is named by its digest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Source {
    /// Its registry.
    #[default]
    Registry,
    /// Other hosts if they answer at once, else its registry.
    PeersFirst,
    /// Only other hosts.
    Peers,
}

/// A pull that is under way: what, how, and who hears of it.
#[derive(Clone, Copy)]
struct Asked<'a> {
    name: &'a Reference,
    options: &'a PullOptions,
    listener: Listener<'a>,
    /// Hears of waits.
    tell: &'a (dyn Fn(&str, std::time::Duration) + Send + Sync),
    /// When this host began with it.
    since: Instant,
}

impl Asked<'_> {
    fn access(&self, mirrors: bool) -> Access<'_> {
        Access { image: self.name, login: self.options.login.as_ref(), mirrors, tell: self.tell }
    }

    /// What makes two pulls the same.
    fn key(&self) -> String {
        format!("{} {}", self.platform(), self.name.full())
    }

    fn platform(&self) -> Platform {
        self.options.platform.clone().unwrap_or_else(Platform::host)
    }
}

pub(crate) async fn pull(
    images: &crate::Images,
    name: &Reference,
    options: &PullOptions,
    listener: Listener<'_>,
) -> Result<Image, PullError> {
    let inner = &images.inner;
    let lease = inner.leases.begin();
    if let Some(image) = already(inner, name, options).await? {
        images.admit_pull(name, &image.id, options).await?;
        return Ok(image);
    }
    listener(PullProgress::Resolving);
    let located = match name.is_of_cluster() || options.source == Source::Peers {
        true => Some(from_nodes::locate(name, options).await?),
        false => None,
    };
    let options = located.as_ref().unwrap_or(options);
    let tell = |reason: &str, wait| listener(PullProgress::Delayed { reason: reason.to_owned(), wait });
    let asked = Asked { name, options, listener, tell: &tell, since: Instant::now() };
    let compat = PullOptions { platform: Platform::compat(), ..options.clone() };
    let (asked, found) = match find(inner, asked, &lease).await {
        // As with Docker, an image that has only a 32-bit variant is taken in that.
        Err(unusable @ PullError::Unusable { .. })
            if options.platform.is_none() && compat.platform.is_some() =>
        {
            let narrow = Asked { options: &compat, ..asked };
            find(inner, narrow, &lease).await.map_or((asked, Err(unusable)), |found| (narrow, Ok(found)))
        }
        found => (asked, found),
    };
    let outcome = async {
        let found = found?;
        images.admit_pull(name, found.documents.first().ok_or(PullError::Interrupted)?, options).await?;
        bring(inner, asked, found, &lease).await
    }
    .await;
    if !outcome.as_ref().is_err_and(PullError::may_pass) {
        inner.unfinished.end(&asked.key()).await?;
    }
    inner.store.load(name.clone(), outcome?).await
}

/// The documents of the variant that is pulled.
struct Found {
    manifest: Manifest,
    manifest_size: u64,
    /// The digests on the way to the manifest, its own last.
    documents: Vec<Digest>,
    config: ImageConfig,
    diff_ids: Vec<DiffId>,
}

async fn find(inner: &Arc<Inner>, asked: Asked<'_>, lease: &Lease) -> Result<Found, PullError> {
    let (manifest, documents, manifest_size) = resolve(inner, asked, lease).await?;
    lease.hold(&manifest.config.digest);
    lease.hold_all(manifest.layers.iter().map(|(layer, _)| &layer.digest));
    let (config, diff_ids) = configuration(inner, asked, &manifest.config).await?;
    Ok(Found { manifest, manifest_size, documents, config, diff_ids })
}

/// Everything but the words about it: answers the record, which is written.
async fn bring(
    inner: &Arc<Inner>,
    asked: Asked<'_>,
    found: Found,
    lease: &Lease,
) -> Result<ImageRecord, PullError> {
    let name = asked.name;
    let Found { manifest, manifest_size, documents: mut blobs, config, diff_ids } = found;
    lease.hold_all(&diff_ids);
    let layers = manifest.layers.len();
    let named = diff_ids.len();
    if layers != named {
        let reason = format!("its manifest has {layers} layers, but its configuration has {named}");
        return Err(PullError::Unusable { image: name.to_string(), reason });
    }
    let documents = manifest_size.saturating_add(manifest.config.size);
    let size = manifest.layers.iter().fold(documents, |sum, (layer, _)| sum.saturating_add(layer.size));
    let digest = blobs.last().cloned().ok_or(PullError::Interrupted)?;
    let target = blobs.first().cloned();
    blobs.push(manifest.config.digest.clone());
    blobs.extend(manifest.layers.iter().map(|(layer, _)| layer.digest.clone()));
    let record = ImageRecord {
        name: Some(name.clone()),
        target: target.clone(),
        manifest: digest,
        config: manifest.config.digest,
        layers: diff_ids.clone(),
        blobs,
        size,
        created_at_ms: config.created_at_ms(),
        unpacked: true,
        origin: Origin::Registry,
        named_at_ms: 0,
        pushed: None,
        pulled_from: Default::default(),
    };
    let layers = manifest.layers.into_iter().zip(diff_ids);
    let layers = layers.map(|((blob, compression), diff_id)| Layer { blob, compression, diff_id });
    let layers: Vec<Layer> = layers.collect();
    // Until the record says that they are here.
    let _announced = announce(inner, &asked.options.peers, &layers);
    let attestations = async {
        // Other hosts do not serve them.
        let from_registry = asked.options.source == Source::Registry || name.is_of_cluster();
        if let Some(index) = target.as_ref().filter(|target| from_registry && **target != record.manifest) {
            attestation::bring(inner, asked, index, &record.manifest, lease).await;
        }
        Ok(())
    };
    futures::try_join!(bring_all(inner, asked, layers, lease), attestations)?;
    let platform = asked.platform();
    let record = match (target, platform == Platform::host()) {
        (Some(target), false) => of_another_platform(inner, name, target, &platform).await?,
        _ => record,
    };
    inner.store.put(record).await
}

/// This host's variant of the same index may be here as well: then the name goes on standing for that.
async fn of_another_platform(
    inner: &Arc<Inner>,
    name: &Reference,
    target: Digest,
    platform: &Platform,
) -> Result<ImageRecord, PullError> {
    let worker = Arc::clone(inner);
    let name = name.clone();
    let platform = platform.clone();
    tokio::task::spawn_blocking(move || {
        let record = super::variant::describe(&worker, &target, &platform, Origin::Registry)?;
        Ok(ImageRecord { name: Some(name), ..record })
    })
    .await?
}

/// Unpacks a layer whose blob is here. Blocking.
pub(crate) fn unpack_stored(inner: &Inner, layer: &Layer, caller: &Caller) -> Result<(), PullError> {
    take_in::run(inner, layer, take_in::Source::Stored, caller)
}

/// Lets other hosts have the layers while they arrive, if any know of this one.
fn announce<'a>(inner: &'a Inner, peers: &Peers, layers: &[Layer]) -> Option<Announced<'a>> {
    let coming = layers.iter().map(|layer| (layer.blob.digest.clone(), peers.place(&layer.blob.digest)));
    peers.own.is_some().then(|| inner.arrivals.announce(coming))
}

/// Brings the layers side by side. When one fails the others are stopped, and have cleaned up when this returns.
async fn bring_all(
    inner: &Arc<Inner>,
    asked: Asked<'_>,
    mut layers: Vec<Layer>,
    lease: &Lease,
) -> Result<(), PullError> {
    let peers = &asked.options.peers;
    let asked = Asked { since: Instant::now(), ..asked };
    // That hosts never wait for each other in a circle rests on this order; see `peer`.
    layers.sort_by_cached_key(|layer| Reverse(peers.place(&layer.blob.digest)));
    let worker = Arc::clone(inner);
    let look = move || -> Result<Vec<(Layer, bool)>, PullError> {
        layers.into_iter().map(|layer| Ok((layer.clone(), layer::is_here(&worker, &layer)?))).collect()
    };
    let layers = tokio::task::spawn_blocking(look).await??;
    let missing: Vec<u64> =
        layers.iter().filter(|(_, is_here)| !is_here).map(|(layer, _)| layer.blob.size).collect();
    if !missing.is_empty() {
        inner.unfinished.begin(&asked.key(), lease.held()).await?;
    }
    let (caller, waiting) = Caller::new();
    let started = layers
        .into_iter()
        .map(|(layer, is_here)| layer::ensure(inner, asked, layer, is_here, caller.clone()));
    let fetch = futures::stream::iter(started).buffer_unordered(SIDE_BY_SIDE).try_collect::<()>();

    let outcome = match inner.disk.get() {
        Some(disk) if !missing.is_empty() => {
            // At least this: nobody knows how much a layer takes until it is unpacked.
            let needs = Amount::bytes(missing.into_iter().fold(0, u64::saturating_add));
            let what = format!("the pull of {}", asked.name);
            let work = Work { needs, ..Work::new(&what, inner.snapshots.root()) };
            disk.run(work, fetch).await.unwrap_or_else(|refusal| Err(PullError::NoRoom(refusal)))
        }
        _ => fetch.await,
    };
    drop(caller);
    waiting.give_up().await;
    outcome
}

/// A reference that is pinned by its digest cannot mean anything else later.
async fn already(
    inner: &Arc<Inner>,
    name: &Reference,
    options: &PullOptions,
) -> Result<Option<Image>, PullError> {
    if name.digest().is_none()
        || options.platform.as_ref().is_some_and(|platform| *platform != Platform::host())
    {
        return Ok(None);
    }
    let is_whole =
        |image: &Image| image.unpacked && image.layers.iter().all(|layer| inner.snapshots.has_layer(layer));
    match inner.store.get(name).await?.filter(is_whole) {
        Some(image) => Ok(Some(image)),
        None => find::by_digest(inner, name).await,
    }
}

/// Finds the manifest for this platform; answers also the digests on the way, the manifest's last, and its size.
async fn resolve(
    inner: &Arc<Inner>,
    asked: Asked<'_>,
    lease: &Lease,
) -> Result<(Manifest, Vec<Digest>, u64), PullError> {
    let unusable = |reason| PullError::Unusable { image: asked.name.to_string(), reason };
    let mut digests = Vec::new();
    let mut wanted = asked.name.digest().cloned();
    for _ in 0..DEPTH {
        let fetched = match wanted.as_ref().filter(|_| !digests.is_empty()) {
            Some(named) if crate::peer::pulled_with(inner, &asked.name.repository(), None, named).await? => {
                named_document(inner, asked, named, lease).await?
            }
            // That the registry has it under this name is for the registry to say. Else any index could open a private image.
            _ => fetch_document(inner, asked, wanted.as_ref()).await?,
        };
        let called = fetched.content_type.as_deref();
        let document = Document::parse_for(&fetched.bytes, called, &asked.platform()).map_err(unusable)?;
        let size = fetched.bytes.len() as u64;
        let digest = wanted.take().unwrap_or_else(|| Digest::of(&fetched.bytes));
        lease.hold(&digest);
        digests.push(keep(inner, fetched, digest).await?);
        match document {
            Document::Manifest(manifest) => return Ok((manifest, digests, size)),
            Document::Index(entry) => wanted = Some(entry.digest),
        }
    }
    Err(unusable(format!("its indexes are nested {DEPTH} levels deep")))
}

/// A manifest that an index names: it is only asked for when it is not here.
async fn named_document(
    inner: &Arc<Inner>,
    asked: Asked<'_>,
    digest: &Digest,
    lease: &Lease,
) -> Result<Fetched, PullError> {
    lease.hold(digest);
    let content = Arc::clone(&inner.content);
    let wanted = digest.clone();
    let read = move || match content.read_all(&wanted, MAX_MANIFEST) {
        Ok(bytes) => Ok(Some(bytes)),
        // The disk has damaged it: it comes anew.
        Err(ContentError::Mismatch { .. }) => content.delete(&wanted).map(|()| None),
        Err(_) => Ok(None),
    };
    match tokio::task::spawn_blocking(read).await?? {
        Some(bytes) => Ok(Fetched { bytes, content_type: None }),
        None => fetch_document(inner, asked, Some(digest)).await,
    }
}

/// A manifest or an index, from where the image comes from.
async fn fetch_document(
    inner: &Inner,
    asked: Asked<'_>,
    digest: Option<&Digest>,
) -> Result<Fetched, PullError> {
    if let Some(digest) = digest
        && let Some(bytes) = from_nodes::document(asked, digest, MAX_MANIFEST).await?
    {
        return Ok(Fetched { bytes, content_type: None });
    }
    inner.registry.manifest(asked.access(true), digest).await
}

async fn keep(inner: &Arc<Inner>, fetched: Fetched, digest: Digest) -> Result<Digest, PullError> {
    let content = Arc::clone(&inner.content);
    let work = move || {
        match content.read_all(&digest, MAX_MANIFEST) {
            Ok(_) => return Ok(digest),
            Err(ContentError::Mismatch { .. }) => content.delete(&digest)?,
            Err(_) => {}
        }
        content.write_all(&fetched.bytes, Expected { digest: Some(digest), size: None })
    };
    Ok(tokio::task::spawn_blocking(work).await??)
}

/// Fetches the configuration unless it is here, and checks it against manifest and platform.
async fn configuration(
    inner: &Arc<Inner>,
    asked: Asked<'_>,
    blob: &Descriptor,
) -> Result<(ImageConfig, Vec<DiffId>), PullError> {
    let unusable = |reason: String| PullError::Unusable { image: asked.name.to_string(), reason };
    if blob.size > MAX_CONFIG {
        return Err(unusable(format!("its configuration is longer than {MAX_CONFIG} bytes")));
    }
    small::ensure(inner, asked, "configuration", &blob.digest, blob.size).await?;
    let content = Arc::clone(&inner.content);
    let digest = blob.digest.clone();
    let bytes = tokio::task::spawn_blocking(move || content.read_all(&digest, MAX_CONFIG)).await??;
    let (config, diff_ids) = ImageConfig::parse(&bytes).map_err(unusable)?;
    let platform = asked.platform();
    for (value, wanted, what) in
        [(&config.os, &platform.os, "system"), (&config.architecture, &platform.architecture, "processor")]
    {
        if !value.is_empty() && value != wanted {
            let reason = match platform == Platform::host() {
                true => format!("it is built for the {what} {value:.20}, but this host is {wanted}"),
                false => format!("it is built for the {what} {value:.20}, not for {wanted}"),
            };
            return Err(unusable(reason));
        }
    }
    Ok((config, diff_ids))
}

/// Unpacks this host's variant of `root`, if it is here. Blocking.
pub(crate) fn unpack(
    inner: &Arc<Inner>,
    root: &Digest,
    caller: &Caller,
    told: &dyn Fn(&Layer),
) -> Result<(), PullError> {
    let variants = all(inner.content.as_ref(), root)?;
    let Some(run) = choose(&variants, &Platform::host()).and_then(|variant| variant.run.as_ref()) else {
        return Ok(());
    };
    run.unpack(inner, caller, told)
}

impl Run {
    /// Unpacks those of its layers that are not unpacked yet. Blocking.
    pub(super) fn unpack(
        &self,
        inner: &Inner,
        caller: &Caller,
        told: &dyn Fn(&Layer),
    ) -> Result<(), PullError> {
        for layer in self.layers.iter().filter(|layer| !inner.snapshots.has_layer(&layer.diff_id)) {
            told(layer);
            unpack_stored(inner, layer, caller)?;
        }
        Ok(())
    }
}
