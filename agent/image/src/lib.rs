//! Images: names for content that can be run. Between the content store below and the snapshots above it.
//!
//! # Vocabulary
//! - An **image** is whatever a name stands for: a manifest, or an index of manifests, its **variants**, one for each
//!   platform; attestations and artifacts are kept with it. Its **id** is the digest of that document.
//! - A **name** is a record: reference to id. An image without any name is **dangling**.
//! - A **lease** holds what somebody works with (`lease.rs`).
//!
//! [`Images`] is the façade: pull from a registry (`pull/`, `registry/`), import from memory (`import.rs`), make of a
//! stream (`commit.rs`), load and save (`load.rs`, `save.rs`), find by what people write (`find.rs`), list and describe
//! (`catalogue.rs`, `describe.rs`), tag, remove, and collect what nothing refers to (`collect.rs`). An image is visible
//! once its record is written, which is the last step of whatever brings it: blobs and layers are durable before it,
//! so an acknowledged pull survives a power cut and a failed one shows nothing.
//!
//! What an image says of itself ([`ImageConfig`]) is data for display and for defaults of the container's own process.
//! It never becomes configuration of the engine: there is no conversion from it into any type that is.
#![forbid(unsafe_code)]

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use agent_base::caller::Caller;
use agent_base::events::Events;
use agent_base::opaque::Opaque;
use agent_records::Records;
use futures::FutureExt as _;
use parking_lot::Mutex;
use tokio::sync::{Notify, RwLock, Semaphore, watch};

use self::build_cache::BuildCache;
use self::collect::Scope;
use self::lease::Leases;
use self::peer::Arrivals;
use self::pull::progress::Standing;
use self::pull::share::Shared;
use self::registry::Registry;
use self::store::ImageStore;
use self::unfinished::Unfinished;
use self::unpack::Unpacker;
use crate::content::{ContentStore, Digest, LocalContent};
use crate::snapshot::{DiffId, Snapshots};

pub use self::blob_writer::BlobWriter;
pub use self::build_cache::{CacheFilter, CachedStep};
pub use self::cache::CachedManifest;
pub use self::catalogue::{ImageFilter, ImageSummary, VariantSummary};
pub use self::cluster::{Blob, Pins, Receiving, Shipment};
pub use self::collect::{InUse, Reclaimed};
pub use self::commit::NewImage;
pub use self::config::ImageConfig;
pub use self::describe::{Description, HistoryLine};
pub use self::distribution::Distribution;
pub use self::draft::Hold;
pub use self::draft::{Draft, DraftLayer};
pub use self::error::PullError;
pub use self::find::Found;
pub use self::load::Loaded;
pub use self::pattern::matches as name_matches;
pub use self::peer::{LayerRequest, LayerStream, OpenLayer, Peer, PeerFault, Peers};
pub use self::platform::{Platform, PlatformError};
pub use self::pull::progress::{LayerStep, PullProgress};
pub use self::pull::{PullOptions, Source};
pub use self::push::{PushOptions, PushProgress, PushStep, Pushed};
pub use self::reference::{Reference, ReferenceError};
pub use self::registry::{
    ClusterRegistry, Credentials, FoundRepository, RegistryOptions, RegistrySettings, SettingsError,
};
pub use self::remove::{Removal, User};
pub use self::space::{ImageSpace, Space};
pub use self::staging::{Codec, PackFailure, Staging, chunks};
pub use self::trust::{Admitted, Verdict};
pub use self::unpack::{ArchiveEntry, ArchiveName, ArchiveReader, EntryKind, attribute, holes};
pub use self::unpack::{Limits, UnpackError, Unpacked, unpack, unpack_main};
pub use self::variant::VariantKind;

safe_text::message_error! {
    /// An archive that cannot be decompressed.
    ArchiveError
}

mod backup;
mod blob_writer;
mod build_cache;
mod cache;
mod catalogue;
mod cluster;
mod collect;
mod commit;
mod config;
pub mod content;
mod describe;
mod distribution;
mod draft;
mod error;
mod find;
mod foreign;
mod graph;
mod hosted;
mod import;
mod lease;
mod load;
mod manifest;
mod pattern;
mod peer;
mod platform;
mod pull;
mod push;
mod reference;
mod registry;
mod remove;
mod resolve;
mod save;
pub mod snapshot;
mod space;
mod staging;
mod store;
mod tags;
mod trust;
mod unfinished;
mod unpack;
mod variant;

/// An archive that arrives piece by piece, as a stream without its compression. For a thread that may block.
pub fn plain_archive(
    pieces: tokio::sync::mpsc::Receiver<Option<bytes::Bytes>>,
) -> Result<Box<dyn std::io::BufRead>, ArchiveError> {
    load::plain(load::Received::new(pieces), &unpack::Limits::default()).map_err(Into::into)
}

/// Images that are pulled side by side.
const PULLS: usize = 3;

/// An image that can be run on this host.
#[derive(Debug, Clone)]
pub struct Image {
    /// The name it is known by here.
    pub name: Reference,
    /// Its id: the digest of what the name stands for, an index or a manifest.
    pub id: Digest,
    /// The digest of its manifest for this platform.
    pub manifest_digest: Digest,
    /// The digest of its configuration.
    pub config_digest: Digest,
    /// What it says of itself.
    pub config: ImageConfig,
    /// Its layers, base first.
    pub layers: Vec<DiffId>,
    /// Bytes of its manifest, configuration and layers as they are transferred.
    pub size: u64,
    /// When it was built, in milliseconds since 1970; 0 when it does not say.
    pub created_at_ms: u64,
    /// It is made for this host, or for the platform that was asked for, and its layers are unpacked.
    pub unpacked: bool,
}

/// The images of a host. Clones share everything.
#[derive(Debug, Clone)]
pub struct Images {
    inner: Arc<Inner>,
}

type Inner = Opaque<Parts>;

#[derive(Debug)]
struct Parts {
    content: Arc<dyn ContentStore>,
    snapshots: Snapshots,
    store: ImageStore,
    records: Records,
    /// What the pull-through cache is fetching.
    downloads: cache::Downloads,
    /// The cluster's trust rules; `None` until they are read or sent.
    cluster_policy: Mutex<Option<Arc<container_spec::trust::Policy>>>,
    registry: Registry,
    limits: Limits,
    /// Pulls of the same image that run at the same time are one.
    pulls: Shared<Image, Standing>,
    /// A pull needs one of these: so many run side by side.
    places: Semaphore,
    /// So are fetches of the same layer, by whichever images.
    layers: Shared<(), Option<LayerStep>>,
    /// What other hosts can have while it arrives.
    arrivals: Arrivals,
    /// What interrupted pulls have brought so far is kept for the next try.
    unfinished: Unfinished,
    /// What steps of builds have made.
    builds: BuildCache,
    /// The distributed images that the cluster needs.
    pins: Mutex<Pins>,
    /// What is relied on without a record.
    leases: Leases,
    /// When containers were last made of a manifest or removed, in milliseconds since 1970, since the agent's start.
    used: Mutex<BTreeMap<Digest, u64>>,
    /// Something is garbage but for containers that use it.
    waits_for_containers: AtomicBool,
    /// Wakes who collects when that may have changed.
    container_gone: Arc<Notify>,
    /// Copies of the registry were restored from a backup since the registry last asked.
    has_restored_copies: std::sync::atomic::AtomicBool,
    /// Held by the one collection that runs.
    collecting: tokio::sync::Mutex<()>,
    /// Held for reading by who makes a container, or a blob whose digest nobody knows before; for writing by a
    /// collection while it takes things away.
    gate: RwLock<()>,
    /// Who is told of what happens to images.
    told: OnceLock<Events>,
    /// Who unpacks layers.
    unpacker: OnceLock<Unpacker>,
    /// Keeps pulls from filling the disk.
    disk: OnceLock<agent_base::space::Space>,
}

impl Images {
    /// Puts the layers together. `content` and `snapshots` have swept what a crash left when they were opened.
    pub fn open(
        content: LocalContent,
        snapshots: Snapshots,
        records: &Records,
        options: RegistryOptions,
    ) -> Self {
        let content: Arc<dyn ContentStore> = Arc::new(content);
        let store = ImageStore::new(records, Arc::clone(&content));
        let inner = Parts {
            content,
            snapshots,
            store,
            records: records.clone(),
            downloads: cache::Downloads::default(),
            cluster_policy: Mutex::default(),
            registry: Registry::new(options),
            limits: Limits::default(),
            pulls: Shared::default(),
            places: Semaphore::new(PULLS),
            layers: Shared::default(),
            arrivals: Arrivals::default(),
            unfinished: Unfinished::new(records),
            builds: BuildCache::new(records),
            pins: Mutex::default(),
            leases: Leases::default(),
            used: Mutex::default(),
            waits_for_containers: AtomicBool::new(false),
            container_gone: Arc::default(),
            has_restored_copies: false.into(),
            collecting: tokio::sync::Mutex::default(),
            gate: RwLock::new(()),
            told: OnceLock::new(),
            unpacker: OnceLock::new(),
            disk: OnceLock::new(),
        };
        Self { inner: Arc::new(Inner::new(inner)) }
    }

    /// Has layers unpacked by processes of `program`, which runs [`unpack_main`] when its first argument is `unpack`.
    #[must_use]
    pub fn unpacking_by(self, program: std::path::PathBuf) -> Self {
        // Somebody does already.
        let _ = self.inner.unpacker.set(Unpacker::Program(program));
        self
    }

    /// Lets `disk` refuse or stop pulls that would fill it.
    #[must_use]
    pub fn guarded_by(self, disk: agent_base::space::Space) -> Self {
        self.inner.disk.get_or_init(|| disk);
        self
    }

    /// Tells `events` from now on what happens to images.
    #[must_use]
    pub fn telling(self, events: Events) -> Self {
        // Somebody is told already.
        let _ = self.inner.told.set(events);
        self
    }

    /// Says where this node serves the cluster's registry, if there is one.
    pub fn set_cluster_registry(&self, registry: Option<ClusterRegistry>) {
        self.inner.registry.set_cluster(registry);
    }

    /// `actor` is the image's digest, or its name where only that is known, as in Docker.
    fn tell(&self, action: &str, actor: &str, name: &str) {
        if let Some(events) = self.inner.told.get() {
            events.tell_image(action, actor, name);
        }
    }

    /// While the guard lives nothing is collected. For moments: collections wait for it.
    pub async fn stay(&self) -> tokio::sync::RwLockReadGuard<'_, ()> {
        self.inner.gate.read().await
    }

    /// Pulls an image from its registry, or from a mirror of it. Layers that are here are not fetched again; a pull that
    /// is dropped or breaks off shows nothing half-made, and the next one goes on where it was; a second pull of the same
    /// image joins one that is under way, and hears of its progress.
    ///
    /// # Errors
    /// [`PullError`], in words for the person who asked.
    pub async fn pull(
        &self,
        reference: &Reference,
        options: &PullOptions,
        progress: impl Fn(PullProgress) + Send + Sync,
    ) -> Result<Image, PullError> {
        let known = Mutex::new(Standing::default());
        let progress = &progress;
        let hear = |now: &Standing| {
            let news = known.lock().catch_up(now);
            news.into_iter().for_each(progress);
        };
        let work = |standing: watch::Sender<Standing>| async move {
            // Never closed, so this only ever waits.
            let _place = self.inner.places.acquire().await;
            let listener = |step: PullProgress| {
                standing.send_modify(|standing| standing.note(&step));
                progress(step);
            };
            pull::pull(self, reference, options, &listener).await
        };
        let platform = options.platform.as_ref().map(ToString::to_string).unwrap_or_default();
        let key = format!("{platform} {} {}", reference.full(), options.source == Source::Peers);
        // On the heap: the state of a pull is large, and callers keep it in their own.
        let image = self.inner.pulls.run(&key, hear, |standing| work(standing).boxed()).await?;
        self.tell("pull", &reference.to_string(), &reference.to_string());
        Ok(image)
    }

    /// Pushes an image to the registry that its name says. What the registry has already is not sent again; when one
    /// blob fails the others are stopped, and the name in the registry stays as it was.
    ///
    /// # Errors
    /// [`PullError::Absent`], or what the registry has against it, in words for the person who asked.
    pub async fn push(
        &self,
        reference: &Reference,
        options: &PushOptions,
        progress: impl Fn(PushProgress) + Send + Sync,
    ) -> Result<Pushed, PullError> {
        let pushed = staging::publish::push(self, reference, options, &progress).boxed().await?;
        self.tell("push", &reference.to_string(), &reference.to_string());
        Ok(pushed)
    }

    /// Asks a registry whether it takes these credentials.
    ///
    /// # Errors
    /// [`PullError::Denied`] when it does not, and what else it says or does.
    pub async fn check_login(&self, registry: &str, credentials: &Credentials) -> Result<(), PullError> {
        self.inner.registry.check_login(registry, credentials).await
    }

    /// The image of that name, if it is here.
    pub async fn get(&self, reference: &Reference) -> Result<Option<Image>, PullError> {
        self.inner.store.get(reference).await
    }

    /// Every image, in the order of their full names.
    ///
    /// # Errors
    /// As [`Images::get`].
    pub async fn list(&self) -> Result<Vec<Arc<Image>>, PullError> {
        self.inner.store.list().await
    }

    /// Makes an image out of `layers`, uncompressed archives, base first, and an image configuration (OCI or Docker; its
    /// `rootfs` is filled in here). The same input gives the same digests everywhere, and doing it again does nothing.
    pub async fn import(
        &self,
        reference: &Reference,
        layers: Vec<Vec<u8>>,
        config: serde_json::Value,
    ) -> Result<Image, PullError> {
        let image = Box::pin(import::import(&self.inner, reference, layers, config)).await?;
        self.tell("import", &image.id.to_string(), &reference.to_string());
        Ok(image)
    }

    /// Makes an image out of another one, or of none, and a layer, an uncompressed archive that `write` writes. `edit`
    /// changes what its containers start from, the member `config` of its configuration. Answers its id.
    ///
    /// # Errors
    /// When the image below is not whole here, or the layer cannot be written or unpacked; no image is made then.
    pub async fn commit(
        &self,
        new: NewImage,
        edit: impl FnOnce(&mut serde_json::Map<String, serde_json::Value>) + Send + 'static,
        write: impl FnOnce(&mut dyn std::io::Write) -> Result<(), PullError> + Send + 'static,
        caller: Caller,
    ) -> Result<Digest, PullError> {
        let name = new.name.clone();
        let action = if new.base.is_some() { "tag" } else { "import" };
        let id = Box::pin(commit::commit(&self.inner, new, edit, write, caller)).await?;
        let name = name.map_or_else(String::new, |name| name.to_string());
        self.tell(action, &id.to_string(), &name);
        Ok(id)
    }

    /// Says that a container is gone: what was kept only for it may be garbage now.
    pub fn container_gone(&self) {
        if self.inner.waits_for_containers.load(Ordering::SeqCst) {
            self.inner.container_gone.notify_one();
        }
    }

    /// Tells when there may be something to collect because a container is gone. Whoever waits for it keeps nothing
    /// else of the store.
    pub fn garbage(&self) -> Arc<Notify> {
        Arc::clone(&self.inner.container_gone)
    }

    /// Removes blobs and layers that neither an image nor a container refers to, and nobody works with; what interrupted
    /// pulls brought stays for a day. `in_use` answers what containers rely on; it is called while none can be made.
    ///
    /// # Errors
    /// When the store cannot be read or written; what was removed before is gone.
    pub async fn collect(&self, in_use: impl Fn() -> InUse + Send + Sync) -> Result<Reclaimed, PullError> {
        collect::collect(&self.inner, &in_use, Scope::Everything).await
    }

    /// Makes garbage of what interrupted pulls have brought.
    pub async fn give_up_unfinished(&self) -> Result<(), PullError> {
        Ok(self.inner.unfinished.give_up().await?)
    }
}

#[cfg(test)]
mod tests;
