//! What building images needs of an engine: images to go on from, containers for their steps, and layers of what those changed or
//! somebody wrote. What steps are, and which there are, is not the engine's business.

use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use data_gate::node;
use disk::Room;
use parking_lot::Mutex;
use tokio::sync::{OwnedRwLockWriteGuard, mpsc};

use super::Engine;
use crate::EngineError;
use crate::blocking::blocking;
use crate::container::mount::{Mount, VolumeOptions};
use crate::container::record::MountedImage;
use crate::container::{ContainerConfig, user};
use crate::content::Digest;
use crate::files::changes::Layers;
use crate::files::{FileKind, Rewrite, Tree, archive, layer};
use crate::image::{
    CacheFilter, CachedStep, Draft, DraftLayer, Image, Limits, Platform, PullError, Reference, Staging,
    plain_archive, unpack,
};
use crate::snapshot::{DiffId, view};
use crate::volume::Removal;
use crate::volume::{VolumeConfig, VolumeError};
use agent_base::caller::{Caller, Waiting};

/// What is kept for builds may take this part of the disk, and in any case so many bytes.
const PART: u64 = 10;
const MIN_CACHE_BYTES: u64 = 2 << 30;
/// The label of containers of steps.
const STEP: &str = "roadstead.build-step";
/// The label of volumes that steps of several builds share, with the name of their cache.
const CACHE: &str = "roadstead.build-cache";
/// Begins the names of those volumes.
const CACHE_PREFIX: &str = "build-cache-";
/// What a writable copy is called in its volume.
const COPY: &str = "it";

/// One build. What it relies on stays as long as this does; when it is dropped, work under way is given up.
#[derive(Debug)]
pub struct Building {
    engine: Engine,
    staging: Staging,
    _waiting: Waiting,
    /// Trees that are part of no image.
    own: Mutex<Vec<DiffId>>,
    /// Volumes of writable mounts.
    volumes: Mutex<Vec<String>>,
    /// Volumes of its cache mounts, which a short disk must not take from it.
    caches: Mutex<Vec<String>>,
}

impl Engine {
    /// Begins one.
    #[must_use]
    pub fn building(&self) -> Building {
        let (caller, waiting) = Caller::new();
        let staging =
            Staging { images: self.context.images.clone(), hold: self.context.images.hold(), caller };
        Building {
            engine: self.clone(),
            staging,
            _waiting: waiting,
            own: Mutex::default(),
            volumes: Mutex::default(),
            caches: Mutex::default(),
        }
    }

    /// Keeps the build cache within its part of the disk, the least recently used going first, and removes what builds wrote
    /// but neither an image nor the cache has. A short disk keeps no build cache.
    pub async fn trim_builds(&self) {
        let images = &self.context.images;
        let room = Room::on(&self.context.config.data_dir);
        let keep_bytes = room.map_or(u64::MAX, |room| room.total / PART).max(MIN_CACHE_BYTES);
        if let Err(error) = images.forget_steps(CacheFilter { unused_since_ms: None, keep_bytes }).await {
            tracing::warn!(%error, "cannot trim the build cache");
        }
        self.context.collect_quietly().await;
        self.free_caches_if_short().await;
    }

    /// Forgets steps of builds and takes away what only they kept; answers which they were. Without any filter caches that steps
    /// mount go too, but for those that one is using.
    pub async fn prune_builds(&self, filter: CacheFilter) -> Result<Vec<(String, CachedStep)>, EngineError> {
        let mut gone = self.context.images.forget_steps(filter).await?;
        self.context.collect_quietly().await;
        if filter == CacheFilter::default() {
            gone.extend(self.remove_cache_mounts(|_| false).await?);
        }
        Ok(gone)
    }

    /// Deletes the whole build cache, except what running builds rely on.
    pub(super) async fn drop_build_cache(&self) -> Result<(), EngineError> {
        // These first: forgetting steps needs a write, which a full disk may refuse.
        let is_needed = |volume: &String| self.duties.mounted_caches.lock().contains(volume);
        let mounts = self.remove_cache_mounts(is_needed).await?.len();
        let steps = self.context.images.forget_steps(CacheFilter::default()).await?.len();
        self.context.collect_quietly().await;

        if mounts + steps != 0 {
            tracing::info!(mounts, steps, "deleted the build cache to free disk space");
        }
        Ok(())
    }

    /// Removes the volumes of cache mounts that no container has and that are not needed, and answers them.
    async fn remove_cache_mounts(
        &self,
        is_needed: impl Fn(&String) -> bool,
    ) -> Result<Vec<(String, CachedStep)>, EngineError> {
        self.duties.lifecycle.see_off().await;
        let mut gone = Vec::new();
        for volume in self.context.volumes.list() {
            let cache = volume.labels.get(CACHE);
            let is_of_builder = cache.is_some() && volume.name.starts_with(CACHE_PREFIX);
            let (Some(cache), Some(permit)) = (cache, node::build_volume(is_of_builder)) else { continue };

            let users = || {
                let mut users = self.context.registry.volume_users(&volume.name, None);
                if is_needed(&volume.name) {
                    users.push("of a build".to_owned());
                }
                users
            };
            match self.context.volumes.remove(&volume.name, Removal::ToTrash, permit, users).await {
                Ok(()) => gone.push((volume.name.clone(), CachedStep::mount(cache, volume.created_at_ms))),
                Err(VolumeError::InUse { .. } | VolumeError::NotFound(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(gone)
    }
}

impl Engine {
    /// Removes containers of steps that an earlier agent did not see end, and what their builds had beside: nobody waits for them.
    pub(super) fn drop_steps(&self) {
        match std::fs::remove_dir_all(self.context.config.builds_dir()) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                tracing::warn!(%error, "cannot remove the directories of interrupted builds");
            }
            _ => {}
        }
        let entries = self.context.registry.all();
        for entry in entries {
            if entry.live().record.config.labels.contains_key(STEP) {
                let this = self.clone();
                tokio::spawn(async move {
                    if let Err(error) = this.duties.lifecycle.remove(&entry, true).await {
                        tracing::warn!(container = entry.id, %error, "cannot remove the container of an interrupted build");
                    }
                });
            }
        }
    }
}

impl Building {
    /// An image of this host, to go on from.
    pub async fn base(&self, image: &Image) -> Result<Draft, EngineError> {
        Ok(self.engine.context.images.draft_of(image, &self.staging.hold).await?)
    }

    /// The variant of an image for a platform; `None` when it has not been pulled.
    pub async fn variant(&self, image: Image, platform: &Platform) -> Result<Option<Image>, EngineError> {
        if image.unpacked && *platform == Platform::host() {
            return Ok(Some(image));
        }
        Ok(self.engine.context.images.variant_for(image, platform, &self.staging.hold).await?)
    }

    /// Layers as they look together; `None` when there are none.
    pub async fn tree(&self, layers: &[DiffId]) -> Result<Option<Tree>, EngineError> {
        let paths = self.paths(layers);
        blocking(move || match paths.as_slice() {
            [] => Ok(None),
            [one] => Tree::open(one).map(Some).map_err(|error| EngineError::file("open", one, error)),
            [first, ..] => {
                let mounted = view::open(&paths).map_err(|error| EngineError::file("mount", first, error))?;
                Ok(Some(Tree::new(mounted)))
            }
        })
        .await
    }

    /// Topmost first.
    fn paths(&self, layers: &[DiffId]) -> Vec<PathBuf> {
        self.engine.context.snapshots.lower_dirs(layers)
    }

    /// Takes in a tree that is part of no image, as an archive, compressed or not: the context of a build, or an archive that is
    /// added to an image. It goes with this build.
    pub async fn take_in(&self, archive: mpsc::Receiver<Option<Bytes>>) -> Result<DiffId, EngineError> {
        let name = agent_base::new_id().map_err(|error| EngineError::file("read", "/dev/urandom", error))?;
        let name = Digest::of(name.as_bytes());
        self.staging.hold.digest(&name);
        let snapshots = self.engine.context.snapshots.clone();
        let tree = name.clone();
        blocking(move || {
            let refuse = |reason: String| PullError::Archive { reason };
            let incoming = snapshots.begin_layer()?;
            let source = plain_archive(archive).map_err(|error| refuse(error.into()))?;
            unpack(source, incoming.directory(), &Limits::default())
                .map_err(|fault| refuse(fault.to_string()))?;
            Ok(incoming.keep_unsynced(&tree)?)
        })
        .await?;
        self.own.lock().push(name.clone());
        Ok(name)
    }

    /// Brings a tree of [`Building::take_in`] up to date: removes these paths, and puts what the archive has into the place of what
    /// was there.
    ///
    /// # Errors
    /// As [`Building::take_in`]; nobody knows what the tree is like then.
    pub async fn amend(
        &self,
        tree: &DiffId,
        mut gone: Vec<Vec<u8>>,
        archive: Option<mpsc::Receiver<Option<Bytes>>>,
    ) -> Result<(), EngineError> {
        let path = self.engine.context.snapshots.layer_path(tree);
        blocking(move || {
            let refuse = |reason: String| PullError::Archive { reason };
            let root = std::fs::File::open(&path).map_err(|error| EngineError::file("open", &path, error))?;
            // What is in a directory goes before it.
            gone.sort_by(|one, other| other.cmp(one));
            for path in &gone {
                crate::files::stubs::remove_one(root.as_fd(), path)
                    .map_err(|fault| refuse(fault.to_string()))?;
            }
            let Some(archive) = archive else { return Ok(()) };
            let source = plain_archive(archive).map_err(|error| refuse(error.into()))?;
            unpack(source, root.as_fd(), &Limits::default()).map_err(|fault| refuse(fault.to_string()))?;
            Ok(())
        })
        .await
    }

    /// Its blobs, its layers and the build cache.
    #[must_use]
    pub fn staging(&self) -> &Staging {
        &self.staging
    }

    /// Makes a container of what an image is so far. Mounts of type `image` find their layers in `trees` by their sources.
    ///
    /// # Errors
    /// As [`Engine::create`].
    pub async fn container(
        &self,
        draft: &Draft,
        mut config: ContainerConfig,
        trees: &[(String, Vec<DiffId>)],
    ) -> Result<String, EngineError> {
        self.engine.context.registry.check_open()?;
        let name: Reference =
            config.image.parse().map_err(|error| EngineError::invalid("image", format!("{error}")))?;
        let image = draft.image(name)?;
        config.labels.insert(STEP.to_owned(), String::new());
        config.is_build_step = true;
        config.raw_sockets = true;
        // With copies that steps may write to.
        config.remove_volumes = true;
        let known = trees.iter().map(|(source, layers)| MountedImage {
            source: source.clone(),
            manifest: Digest::of(source.as_bytes()),
            layers: layers.clone(),
        });
        let engine = self.engine.clone();
        let known = known.collect();
        super::to_its_end(async move { engine.duties.creator.create_of(config, Some((image, known))).await })
            .await
    }

    /// The volume of a cache mount, which outlives builds. An empty one becomes a copy of `seed`, a directory of a tree.
    pub async fn cache(&self, name: &str, seed: Option<(Tree, Vec<u8>)>) -> Result<String, EngineError> {
        let volume = format!("{CACHE_PREFIX}{}", &Digest::of(name.as_bytes()).hex()[..12]);
        self.caches.lock().push(volume.clone());
        self.engine.duties.mounted_caches.lock().push(volume.clone());

        let labels = [(CACHE.to_owned(), name.to_owned())].into();
        let config = VolumeConfig { name: volume.clone(), labels, ..VolumeConfig::default() };
        let _seeding = self.lock(&format!("seed {volume}")).await;
        let path = self.engine.context.volumes.create(config).await?.mountpoint;
        let is_empty = std::fs::read_dir(&path).is_ok_and(|mut entries| entries.next().is_none());
        if let Some((tree, source)) = seed.filter(|_| is_empty) {
            blocking(move || copy_into(&path, "", tree, source)).await?;
        }
        Ok(volume)
    }

    /// A mount of a copy of a path of a tree, without its target, and where the copy is on the host. It goes with its container.
    pub async fn writable(&self, tree: Tree, path: Vec<u8>) -> Result<(Mount, PathBuf), EngineError> {
        let name = agent_base::new_id().map_err(|error| EngineError::file("read", "/dev/urandom", error))?;
        let labels = [(STEP.to_owned(), String::new())].into();
        let config = VolumeConfig { name: name.clone(), labels, anonymous: true, ..VolumeConfig::default() };
        self.volumes.lock().push(name.clone());
        let volume = self.engine.context.volumes.create(config).await?.mountpoint;
        let copy = volume.join(COPY);
        blocking(move || copy_into(&volume, COPY, tree, path)).await?;
        let volume = VolumeOptions { no_copy: true, ..VolumeOptions::default() };
        let subpath = COPY.to_owned();
        Ok((Mount { source: name, subpath, volume, anonymous: true, ..Mount::default() }, copy))
    }

    /// What a container changed, as a layer; without what was only made for something to be mounted at `stubs`. Files that are
    /// younger than `latest`, in seconds since 1970, get that time.
    pub async fn changes_of(
        &self,
        container: &str,
        stubs: &[String],
        latest: Option<i64>,
    ) -> Result<DraftLayer, EngineError> {
        let entry = self.engine.context.registry.resolve(container)?;
        let (mounts, ids) = self.engine.layers_of(&entry).await?;
        let layers = entry.live().record.layers.clone();
        let tree = if stubs.is_empty() { None } else { self.tree(&layers).await? };
        let resolve = |path: &String| tree.as_ref()?.resolve(path.as_bytes()).ok();
        let stubs: Vec<Vec<u8>> = stubs.iter().filter_map(resolve).collect();
        let rewrite = Rewrite { latest, ..Rewrite::default() };
        let written = self.staging.layer(move |sink| {
            let layers = Layers::open(&mounts.lower)?;
            crate::files::stubs::remove(&mounts.upper, &layers, &stubs);
            layer::write(&mounts.upper, &layers, ids, rewrite, sink)?;
            Ok(())
        });
        Ok(written.await?)
    }

    /// Owner and group that a text means in an image, names among them: `user[:group]`. A number alone is both.
    pub async fn owner(&self, layers: &[DiffId], text: &str) -> Result<(u32, u32), EngineError> {
        let paths = self.paths(layers);
        let text = text.to_owned();
        blocking(move || {
            if let Ok(number) = text.parse::<u32>() {
                return Ok((number, number));
            }
            let found = user::look_up(&paths, &text)?;
            Ok((found.uid, found.gid))
        })
        .await
    }

    /// Waits until no step of any build holds this name, and holds it until the guard is dropped.
    pub async fn lock(&self, name: &str) -> OwnedRwLockWriteGuard<()> {
        self.engine.duties.build_locks.lock(name).await
    }
}

/// Copies a path of a tree to `name` in a volume, or to the volume itself. Blocking.
fn copy_into(volume: &Path, name: &str, tree: Tree, source: Vec<u8>) -> Result<(), EngineError> {
    let refuse = |reason: String| PullError::Archive { reason };
    let failed = |error| EngineError::file("fill", volume, error);
    let directory = tree.look(&source, false)?.filter(|found| found.info.kind == FileKind::Directory);
    let root = std::fs::File::open(volume).map_err(failed)?;
    let archive =
        plain_archive(archive(tree, source, name.into(), |_| true)).map_err(|error| refuse(error.into()))?;
    unpack(archive, root.as_fd(), &Limits::default()).map_err(|fault| refuse(fault.to_string()))?;
    let Some(found) = directory else { return Ok(()) };
    std::os::unix::fs::chown(volume.join(name), Some(found.uid), Some(found.gid)).map_err(failed)?;
    let mode = std::os::unix::fs::PermissionsExt::from_mode(found.info.mode & 0o7777);
    std::fs::set_permissions(volume.join(name), mode).map_err(failed)
}

impl Drop for Building {
    fn drop(&mut self) {
        for volume in self.caches.get_mut().drain(..) {
            let mut mounted = self.engine.duties.mounted_caches.lock();
            if let Some(index) = mounted.iter().position(|other| *other == volume) {
                mounted.swap_remove(index);
            }
        }

        let own = std::mem::take(self.own.get_mut());
        let snapshots = self.engine.context.snapshots.clone();
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        for name in self.volumes.get_mut().drain(..) {
            let engine = self.engine.clone();
            // Only those whose container was never created are still there and unused.
            let is_of_builder =
                engine.context.volumes.get(&name).is_ok_and(|it| it.labels.contains_key(STEP));
            if let Some(permit) = node::build_volume(is_of_builder) {
                runtime
                    .spawn(async move { drop(engine.remove_volume(&name, Removal::ToTrash, permit).await) });
            }
        }
        if !own.is_empty() {
            runtime.spawn_blocking(move || {
                for tree in own {
                    if let Err(error) = snapshots.delete_layer(&tree) {
                        tracing::warn!(%error, "cannot remove a build context; the next garbage collection will");
                    }
                }
            });
        }
    }
}
