//! Volumes: directories of the engine that outlive containers.
//!
//! # Vocabulary
//! - A **volume** has a name and a directory, `volumes/<name>/data`, that belongs to root and holds ids as containers
//!   see them: a container is shown it through a mount that maps ids, so containers with different ranges of host ids
//!   see the same owners.
//! - An **anonymous** volume was made for one container, under a name nobody chose.
//! - Its data may also be in an image file or with a plugin ([`driver`]), and a cluster may own it ([`cluster`]).
//! - The **local** driver has Docker's options: `type`, `device` and `o` name a file system that is
//!   mounted instead ([`options`]), `size` limits the directory by a project quota ([`limit`]).
//!
//! # Lifecycle
//! [`Volumes::ensure`] makes a volume or answers the one there is. The record comes first (`making`), then the
//! directory, then the record again (`ready`): what a crash leaves in between is taken back by the next open.
//! [`Volumes::fill`] copies what the image has at the volume's target for an empty volume that was never filled, and moves
//! it in when it is whole; the record says `filling` meanwhile, and of a volume found so a whole copy is moved in and
//! another one deleted. What containers have written there is never touched. [`Volumes::remove`] asks who uses it, marks
//! the record, deletes the data and then forgets the record: a crash in between is finished by the next open.
//! One with an ID of the cluster goes to the [`trash`] instead.
//!
//! Only [`destroy`] deletes or overwrites data, and each of its functions takes a permit of `data_gate`.
//!
//! # Example
//! ```no_run
//! # use agent_engine::volume::{Removal, VolumeConfig, Volumes};
//! # async fn example(volumes: Volumes, permit: data_gate::Permit) -> Result<(), Box<dyn std::error::Error>> {
//! let config = VolumeConfig { name: "data".to_owned(), ..VolumeConfig::default() };
//! let volume = volumes.create(config).await?;
//! println!("{}", volume.mountpoint.display());
//! volumes.remove("data", Removal::Now, permit, || Vec::new()).await?;
//! # Ok(()) }
//! ```
//!
//! Deliberately absent: who uses a volume. Containers know that, and say it when they are asked.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use agent_volume::image::Image;
use data_gate::node;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::records::{Durability, Records, Table};
use agent_base::events::{Events, Subject};

mod acts;
mod archive;
mod browse;
mod cluster;
mod copy;
mod destroy;
mod directory;
mod driver;
mod error;
mod fill;
mod limit;
mod open;
mod options;
mod removal;
mod rename;
mod slot;
mod trash;
mod unrecorded;

pub use self::acts::{Act, ActKind};
pub use self::archive::{Archive, merge::Comparison};
pub use self::browse::{Content, FileEntry};
pub use self::cluster::{Mark, Role, Stored};
use self::driver::Store;
pub use self::error::VolumeError;
pub(crate) use self::open::{create_subpath, subpath};
pub use self::removal::Removal;
pub use self::slot::Slot;
use self::trash::Trashed;
pub use self::trash::{COPIED_AT_LABEL, Origin, TrashEntry, is_set_aside};

/// What is asked for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VolumeConfig {
    /// Unique on this engine.
    pub name: String,
    /// `local` (or empty), or a plugin.
    pub driver: String,
    /// Free text by key.
    pub labels: BTreeMap<String, String>,
    /// Options of the driver; `local` has `type`, `device`, `o` and `size`.
    pub options: BTreeMap<String, String>,
    /// Made for one container.
    pub anonymous: bool,
}

/// A volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Volume {
    /// Unique on this engine.
    pub name: String,
    /// `local`, `cluster` or a plugin.
    pub driver: String,
    /// Free text by key.
    pub labels: BTreeMap<String, String>,
    /// Options of the driver.
    pub options: BTreeMap<String, String>,
    /// Made for one container.
    pub anonymous: bool,
    /// Its directory on the host.
    pub mountpoint: PathBuf,
    /// Milliseconds since 1970.
    pub created_at_ms: u64,
    /// Given by the cluster; 0: it has none.
    pub id: u64,
}

/// How far a volume has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Phase {
    /// Its directory may be half made: taken back when found at start.
    Making,
    /// It can be used.
    Ready,
    /// An image's content is being copied for it: finished or given up when found at start.
    Filling,
    /// Being removed: finished when found at start.
    Removing,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Record {
    phase: Phase,
    labels: BTreeMap<String, String>,
    options: BTreeMap<String, String>,
    anonymous: bool,
    created_at_ms: u64,
    /// An image's content was copied into it.
    filled: bool,
    /// The project that its quota counts.
    project: Option<u32>,
    #[serde(default, skip_serializing_if = "Store::is_local")]
    store: Store,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    mark: Option<Mark>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    trashed: Option<Trashed>,
    /// Its directory may still have this name: finished when found at start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    renamed_from: Option<String>,
}

#[derive(Debug)]
struct Entry {
    /// Held by whoever changes the volume on the host.
    work: tokio::sync::Mutex<()>,
    /// `None` before it is made and once it is gone.
    record: Mutex<Option<Record>>,
    /// What its driver answered when it was mounted last.
    mounted_at: Mutex<Option<PathBuf>>,
}

impl Entry {
    fn new(record: Option<Record>) -> Arc<Entry> {
        Arc::new(Entry {
            work: tokio::sync::Mutex::default(),
            record: Mutex::new(record),
            mounted_at: Mutex::default(),
        })
    }

    /// Data behind this lock is valid between any two statements.
    fn record(&self) -> MutexGuard<'_, Option<Record>> {
        self.record.lock()
    }

    /// Its record, if it can be used.
    fn usable(&self) -> Option<Record> {
        self.record().clone().filter(|record| matches!(record.phase, Phase::Ready | Phase::Filling))
    }

    /// The same, unless it is only a copy or in the trash.
    fn visible(&self) -> Option<Record> {
        self.usable().filter(|record| {
            record.trashed.is_none() && record.mark.is_none_or(|mark| mark.role != Role::Copy)
        })
    }
}

/// The volumes of a host. Clones share everything.
#[derive(Debug, Clone)]
pub struct Volumes {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    root: PathBuf,
    table: Table,
    entries: Mutex<BTreeMap<String, Arc<Entry>>>,
    /// Numbers what lies in `trash/`, which only this process uses.
    next: AtomicU64,
    /// First of the project ids of this engine.
    first_project: u32,
    /// Who is told of what happens to volumes.
    told: OnceLock<Events>,
    /// Where plugins have their sockets.
    plugin_dirs: Vec<PathBuf>,
    /// When the lease of each volume ends.
    leases: Mutex<BTreeMap<String, u64>>,
    services: removal::Services,
    unreported: acts::Unreported,
    /// By the boot clock.
    opened_at: u64,
    /// Fires when a volume is removed or renamed.
    changes: watch::Sender<()>,
}

impl Volumes {
    /// Opens the volumes below `root` and finishes or takes back what a crash left half done.
    pub async fn open(
        root: PathBuf,
        records: &Records,
        first_project: u32,
        plugin_dirs: Vec<PathBuf>,
    ) -> Result<Volumes, VolumeError> {
        let table = records.table("volumes");
        let known: Vec<(String, Record)> = table.scan().await?;
        let entries = known.into_iter().map(|(name, record)| (name, Entry::new(Some(record)))).collect();
        let inner = Inner {
            root,
            table,
            entries: Mutex::new(entries),
            next: AtomicU64::new(0),
            first_project,
            told: OnceLock::new(),
            plugin_dirs,
            leases: Mutex::default(),
            services: removal::Services::open(records).await?,
            unreported: acts::Unreported::open(records).await?,
            opened_at: agent_runtime::keeper::boot_ms(),
            changes: watch::Sender::default(),
        };
        let volumes = Volumes { inner: Arc::new(inner) };
        let this = volumes.clone();
        blocking(move || directory::open(&this)).await?;
        volumes.recover().await?;
        volumes.sweep_unrecorded(records).await?;
        Ok(volumes)
    }

    async fn recover(&self) -> Result<(), VolumeError> {
        self.finish_renames().await?;
        for (name, entry) in self.snapshot() {
            let Some(mut record) = entry.record().clone() else { continue };

            let is_partial = record.trashed.as_ref().is_some_and(Trashed::is_partial);
            let was_usable = record.phase != Phase::Making && !is_partial;
            let permit =
                node::finish_removal(record.phase == Phase::Removing).or(node::unfinished(was_usable));
            if let Some(permit) = permit {
                self.erase(&name, &entry, Durability::Volatile, permit).await?;
                continue;
            }

            // A volume that is not local is not mounted yet, and the next container finishes filling it.
            if record.phase == Phase::Filling && record.store.is_local() {
                let this = self.clone();
                let of = name.clone();
                record.filled = blocking(move || directory::finish_filling(&this, &of)).await?;
                record.phase = Phase::Ready;
                self.store(&name, &entry, record, Durability::Volatile).await?;
            }
        }
        Ok(())
    }

    /// Tells `events` from now on what happens to volumes.
    #[must_use]
    pub fn telling(self, events: Events) -> Self {
        // Somebody is told already.
        let _ = self.inner.told.set(events);
        self
    }

    fn tell(&self, action: &str, name: &str, driver: &str) {
        if let Some(events) = self.inner.told.get() {
            events.tell(Subject::Volume, action, name, [("driver".to_owned(), driver.to_owned())].into());
        }
    }

    /// Makes a volume and answers it; one of that name with the same options is answered as it is.
    ///
    /// # Errors
    /// When the name or an option breaks a rule, the name is taken by a volume with other options, or the host
    /// refuses; then nothing was made.
    pub async fn create(&self, config: VolumeConfig) -> Result<Volume, VolumeError> {
        self.ensure(config, Durability::Synced).await
    }

    pub(crate) async fn ensure(
        &self,
        config: VolumeConfig,
        durability: Durability,
    ) -> Result<Volume, VolumeError> {
        self.ensure_with(config, None, durability).await
    }

    /// With a mark, the volume must be new.
    async fn ensure_with(
        &self,
        config: VolumeConfig,
        mark: Option<Mark>,
        durability: Durability,
    ) -> Result<Volume, VolumeError> {
        check_name(&config.name)?;
        loop {
            let entry =
                Arc::clone(self.entries().entry(config.name.clone()).or_insert_with(|| Entry::new(None)));
            let _work = entry.work.lock().await;
            // One that was removed meanwhile is no longer in the table: take the new one.
            if !self.entries().get(&config.name).is_some_and(|known| Arc::ptr_eq(known, &entry)) {
                continue;
            }
            if let Some(record) = entry.usable() {
                let is_other = !config.options.is_empty() && config.options != record.options
                    || !["", "local", record.driver()].contains(&config.driver.as_str());
                return match record.mark {
                    Some(Mark { role: Role::Copy, .. }) => Err(VolumeError::OnlyCopy(config.name)),
                    _ if record.trashed.is_some() => Err(VolumeError::Exists { name: config.name }),
                    // One that was restored has no quota.
                    Some(Mark { is_plain: true, .. })
                        if is_other
                            && !config.options.contains_key("size")
                            && config.driver != container_spec::mount::cluster::DRIVER =>
                    {
                        Err(VolumeError::Exists { name: config.name })
                    }
                    None if is_other || mark.is_some() => Err(VolumeError::Exists { name: config.name }),
                    _ => Ok(self.show(&config.name, record)),
                };
            }
            let made = self.make(&config, &entry, mark, durability).await;
            if let Some(permit) = node::unfinished(made.is_ok())
                && let Err(left) = self.erase(&config.name, &entry, Durability::Volatile, permit).await
            {
                tracing::warn!(volume = config.name, %left, "cannot clean up after a failed volume create; the agent retries when it restarts");
            }
            if let Ok(volume) = &made {
                self.tell("create", &config.name, &volume.driver);
            }
            return made;
        }
    }

    async fn make(
        &self,
        config: &VolumeConfig,
        entry: &Entry,
        mark: Option<Mark>,
        durability: Durability,
    ) -> Result<Volume, VolumeError> {
        let (store, size) = match config.driver.as_str() {
            "" | "local" => (Store::Local, options::parse(&config.name, &config.options)?.size),
            container_spec::mount::cluster::DRIVER => {
                return Err(VolumeError::OfCluster(config.name.clone()));
            }
            plugin => (Store::Plugin(plugin.to_owned()), None),
        };
        let mut record = Record {
            phase: Phase::Making,
            labels: config.labels.clone(),
            options: config.options.clone(),
            anonymous: config.anonymous,
            created_at_ms: agent_base::now_ms(),
            filled: false,
            project: size.map(|_| self.free_project()),
            store,
            mark,
            trashed: None,
            renamed_from: None,
        };
        // Losing this one loses nothing: what it announces is then found to be in no record.
        self.store(&config.name, entry, record.clone(), Durability::Volatile).await?;
        self.create_data(&config.name, &record).await?;
        record.phase = Phase::Ready;
        self.store(&config.name, entry, record.clone(), durability).await?;
        Ok(self.show(&config.name, record))
    }

    fn free_project(&self) -> u32 {
        let entries = self.snapshot();
        let taken: BTreeSet<u32> =
            entries.iter().filter_map(|(_, entry)| entry.record().as_ref().and_then(|r| r.project)).collect();
        let first = self.inner.first_project;
        (first..=first | 0x7fff).find(|project| !taken.contains(project)).unwrap_or(first)
    }

    async fn store(
        &self,
        name: &str,
        entry: &Entry,
        record: Record,
        durability: Durability,
    ) -> Result<(), VolumeError> {
        *entry.record() = Some(record.clone());
        Ok(self.inner.table.put(name, &record, durability).await?)
    }

    /// One volume.
    ///
    /// # Errors
    /// [`VolumeError::NotFound`].
    pub fn get(&self, name: &str) -> Result<Volume, VolumeError> {
        let record = self.entry(name)?.visible();
        record.map(|record| self.show(name, record)).ok_or_else(|| VolumeError::NotFound(name.to_owned()))
    }

    /// All volumes, by name.
    pub fn list(&self) -> Vec<Volume> {
        let usable =
            |(name, entry): (String, Arc<Entry>)| entry.visible().map(|record| self.show(&name, record));
        self.snapshot().into_iter().filter_map(usable).collect()
    }

    fn show(&self, name: &str, record: Record) -> Volume {
        Volume {
            name: name.to_owned(),
            driver: record.driver().to_owned(),
            labels: record.labels,
            options: record.options,
            anonymous: record.anonymous,
            mountpoint: self.data(name),
            created_at_ms: record.created_at_ms,
            id: record.mark.map_or(0, |mark| mark.id),
        }
    }

    fn entry(&self, name: &str) -> Result<Arc<Entry>, VolumeError> {
        self.entries().get(name).cloned().ok_or_else(|| VolumeError::NotFound(name.to_owned()))
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<String, Arc<Entry>>> {
        self.inner.entries.lock()
    }

    fn snapshot(&self) -> Vec<(String, Arc<Entry>)> {
        self.entries().iter().map(|(name, entry)| (name.clone(), Arc::clone(entry))).collect()
    }

    fn of(&self, name: &str) -> PathBuf {
        self.inner.root.join("all").join(name)
    }

    fn data(&self, name: &str) -> PathBuf {
        let entry = self.entry(name).ok();
        let store = entry.as_ref().and_then(|entry| Some(entry.record().as_ref()?.store.clone()));
        match store.unwrap_or_default() {
            Store::Local => self.of(name).join("data"),
            Store::Image => Image::at(&self.of(name)).live(),
            Store::Plugin(_) => entry.and_then(|entry| entry.mounted_at.lock().clone()).unwrap_or_default(),
        }
    }

    /// Where directories lie while they are being deleted.
    fn discard_dir(&self) -> PathBuf {
        self.inner.root.join("trash")
    }

    fn fresh_discard_path(&self) -> PathBuf {
        loop {
            let path = self.discard_dir().join(self.inner.next.fetch_add(1, Ordering::Relaxed).to_string());
            if !path.exists() {
                return path;
            }
        }
    }
}

/// Letters, digits, `_`, `.` and `-`, beginning with a letter or digit: also a directory's name.
///
/// # Errors
/// [`VolumeError::Name`].
pub(crate) fn check_name(name: &str) -> Result<(), VolumeError> {
    if container_spec::mount::is_volume_name(name) {
        return Ok(());
    }
    Err(VolumeError::Name(name.chars().take(80).collect()))
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, VolumeError> + Send + 'static,
) -> Result<T, VolumeError> {
    tokio::task::spawn_blocking(work).await.map_err(|_| VolumeError::Interrupted)?
}

fn host(action: &'static str, path: &Path, source: impl Into<std::io::Error>) -> VolumeError {
    VolumeError::Host { action, path: path.to_owned(), source: source.into() }
}

#[cfg(test)]
mod tests;
