//! This node's part in the volumes that have an ID of the cluster. `agent_task::volume` decides each step; one worker per volume performs them.
//!
//! ```text
//! session ── assignments ──► worker ─┬─ holder: create, promote, seal, grow; leases and backups
//!                                    └─ copy: pull ── Transfer ──► the holder's serve
//! controllers ◄── reports, lease renewals
//! ```
//!
//! Nothing is stored here but the engine's mark on each volume, its last backup, the hooks that backups owe, and the lineage of a restored cluster, so an agent that was killed goes on from what it finds.
#![forbid(unsafe_code)]

mod api;
mod archive;
mod backup;
mod backup_api;
mod container_move;
mod controllers;
mod conversion;
mod conversion_source;
mod copy_age;
mod deploy_snapshot;
mod eviction;
mod fill;
mod freeze;
mod holder;
mod inventory;
mod lineage;
mod mount_points;
mod newer_copy;
mod old_disk;
mod pull;
mod repository;
mod room;
mod round;
mod serve;
mod snapshot;
mod snapshot_name;
mod trash;
mod trash_report;
mod worker;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use agent_base::space::NoRoom;
use agent_distribution::fetch::Fetcher;
use agent_engine::container::mount::Mount;
use agent_engine::storage::rsync::Directory;
use agent_engine::volume::{Mark, Role, Slot, Stored, VolumeError, Volumes};
use agent_engine::{Engine, EngineError, boot_ms, storage};
use agent_identity::Identity;
use agent_node::error::{self, describe};
use agent_task::volume as rules;
use agent_task::volume::OnDisk;
use container_spec::task::SLOT_LABEL;
use data_gate::{Permit, node};
use parking_lot::Mutex;
use proto::v1::volume_assignment::Role as AssignedRole;
use proto::v1::{VolumeAssignment, VolumeAssignments};
use tokio::sync::{Notify, RwLock, Semaphore, watch};
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use tonic::{Code, Status};

pub use self::mount_points::{MountPoints, Unmounted};

safe_text::message_error! {
    /// Why a task cannot mount one of its volumes on this node.
    VolumeNotReady
}

/// The largest message of a backup call.
const MAX_BACKUP_MESSAGE_BYTES: usize = 64 << 20;

/// Transfers that one node receives at a time. The last pass of a move does not wait for them.
const MAX_TRANSFERS: usize = 4;
/// Between two looks at something that a stopped task waits for.
const POLL: Duration = Duration::from_millis(10);

type Assigned = Arc<VolumeAssignment>;

/// Why work on a volume failed.
#[derive(Debug, thiserror::Error)]
pub enum Fault {
    /// The other node is not ready for it yet.
    #[error("{0}")]
    Busy(String),
    /// A volume driver or one of its tools has failed.
    #[error(transparent)]
    Storage(#[from] storage::Error),
    /// The container engine has failed.
    #[error("{}", describe(.0))]
    Engine(#[from] EngineError),
    /// This node has no such volume or snapshot.
    #[error("{0}")]
    NotFound(String),
    /// The node's disk is too full for it.
    #[error(transparent)]
    NoRoom(#[from] Box<NoRoom>),
    /// The node's disk cannot hold both a volume and the data that is to replace it.
    #[error("{0}. Or first move the volume to a node that has room, with `ctl volume move`")]
    NoRoomForBoth(Box<NoRoom>),
    /// The gate has not permitted an act on the volume of this name.
    #[error(
        "volume {0} may have data that exists nowhere else, so the node leaves it as it is; see `ctl volume inspect {0}`"
    )]
    NotPermitted(String),
}

impl Fault {
    fn refused(why: impl Into<String>) -> Self {
        Self::Storage(storage::Error::Refused(why.into()))
    }

    fn interrupted(why: impl Into<String>) -> Self {
        Self::Storage(storage::Error::Interrupted(why.into()))
    }

    fn is_interruption(&self) -> bool {
        matches!(self, Self::Storage(storage::Error::Interrupted(_)))
    }
}

impl From<VolumeError> for Fault {
    fn from(error: VolumeError) -> Self {
        Self::Engine(error.into())
    }
}

impl From<Fault> for Status {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Busy(why) => Self::aborted(why),
            Fault::NotFound(why) => Self::not_found(why),
            Fault::Engine(
                error @ (EngineError::NoSuchContainer(_)
                | EngineError::Volume(
                    VolumeError::NotFound(_) | VolumeError::Exists { .. } | VolumeError::Name(_),
                )),
            ) => error::engine(&error),
            fault if fault.is_interruption() => Self::unavailable(fault.to_string()),
            fault => Self::failed_precondition(fault.to_string()),
        }
    }
}

impl From<Status> for Fault {
    fn from(status: Status) -> Self {
        match status.code() {
            Code::Aborted => Self::Busy(status.message().to_owned()),
            Code::FailedPrecondition | Code::NotFound | Code::DataLoss => Self::refused(status.message()),
            Code::Unimplemented => Self::refused("the other node's agent is too old; upgrade it first"),
            Code::Unknown => {
                Self::interrupted(format!("the connection to the other node broke: {}", status.message()))
            }
            _ => Self::interrupted(status.message()),
        }
    }
}

/// The state of one volume that lasts only while this agent runs.
#[derive(Debug, Default)]
struct Memory {
    /// Read by whoever uses the data; written to change whose it is.
    data: Arc<RwLock<()>>,
    /// Held during a backup.
    backup: Arc<tokio::sync::Mutex<()>>,
    /// Why its worker is stuck.
    error: Option<String>,
    /// When this copy was last known to be current, while this agent ran.
    current_at: Option<Instant>,
    progress: Arc<pull::Progress>,
    /// By node, the snapshots that it is fetching or builds on.
    pinned: BTreeMap<String, Vec<String>>,
    /// How long its writers were last frozen.
    last_freeze: Duration,
    /// What a crash has left of its snapshots was deleted.
    is_swept: bool,
}

/// The cluster volumes of this node. Clones are the same.
#[derive(Debug, Clone)]
pub struct ClusterVolumes(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    engine: Engine,
    fetcher: Fetcher,
    /// `None` until a controller has said.
    assigned: watch::Sender<Option<BTreeMap<String, Assigned>>>,
    /// Whether the controllers want to hear what this disk has and lacks. Fires with each session.
    knows_disks: watch::Sender<bool>,
    /// Whether all nodes can copy volumes on XFS, and the controllers record freezes.
    knows_reflinks: AtomicBool,
    identity: Mutex<Option<watch::Receiver<Arc<Identity>>>>,
    controller: Mutex<Option<Channel>>,
    memory: Mutex<BTreeMap<String, Memory>>,
    /// Held while snapshots are taken and pruned; the time in the last one's name.
    snapshots: tokio::sync::Mutex<u64>,
    /// Held during a freeze of several volumes. Two of those could wait for each other.
    freezing: tokio::sync::Mutex<()>,
    /// Fires when a volume may have got the snapshot of a deploy.
    new_deploy_snapshot: Notify,
    transfers: Semaphore,
    moves: container_move::Moves,
    /// The repositories whose old backups could not be deleted at the last attempt.
    failed_cleanups: Mutex<BTreeSet<String>>,
    mount_points: MountPoints,
    lineage: lineage::Lineage,
}

fn check_here(stored: &Stored) -> Result<(), Fault> {
    if stored.is_movable() {
        return Ok(());
    }
    Err(Fault::refused(format!("the data of volume {} is with its plugin or device", stored.config.name)))
}

fn on_disk(stored: Option<&Stored>) -> OnDisk {
    match stored.map(|stored| stored.mark) {
        None => OnDisk::Nothing,
        Some(None) => OnDisk::Own,
        Some(Some(mark)) => {
            OnDisk::Cluster { id: mark.id, epoch: mark.epoch, is_live: mark.role != Role::Copy }
        }
    }
}

impl ClusterVolumes {
    /// The gRPC services for users and controllers.
    pub fn services(&self) -> [proto::Service; 2] {
        [
            proto::v1::volume_data_server::service(self.clone()),
            proto::v1::node_backups_server::service(self.clone())
                .max_decoding_message_size(MAX_BACKUP_MESSAGE_BYTES),
        ]
    }

    /// The gRPC service for other nodes.
    pub fn transfer_service(&self) -> proto::Service {
        proto::v1::transfer_server::service(self.clone())
    }

    /// Does nothing before [`ClusterVolumes::run`].
    pub fn new(engine: Engine, fetcher: Fetcher) -> Self {
        Self(Arc::new(Shared {
            mount_points: MountPoints::load(&engine.config().data_dir),
            lineage: lineage::Lineage::new(&engine.config().data_dir),
            engine,
            fetcher,
            assigned: watch::Sender::default(),
            knows_disks: watch::Sender::default(),
            knows_reflinks: AtomicBool::default(),
            identity: Mutex::default(),
            controller: Mutex::default(),
            memory: Mutex::default(),
            snapshots: tokio::sync::Mutex::default(),
            freezing: tokio::sync::Mutex::default(),
            new_deploy_snapshot: Notify::new(),
            transfers: Semaphore::new(MAX_TRANSFERS),
            moves: container_move::Moves::default(),
            failed_cleanups: Mutex::default(),
        }))
    }

    /// The disks and shares that the host paths of stacks were on.
    pub fn mount_points(&self) -> &MountPoints {
        &self.0.mount_points
    }

    /// Calls controllers and other nodes from now on, as this node.
    pub fn join(&self, identity: watch::Receiver<Arc<Identity>>) {
        *self.0.identity.lock() = Some(identity);
        *self.0.controller.lock() = None;
    }

    /// Takes what the controller said. Without a list, a complete set of assignments has no volumes.
    pub fn tell(&self, told: Option<VolumeAssignments>, is_complete: bool) {
        let Some(told) = told.or_else(|| is_complete.then(VolumeAssignments::default)) else { return };
        if let Ok(node) = self.identity() {
            self.0.lineage.tell(&node, &told);
        }
        self.0
            .knows_disks
            .send_if_modified(|known| std::mem::replace(known, told.knows_disks) != *known || is_complete);
        if !told.volumes.is_empty() {
            self.0.knows_reflinks.store(told.knows_reflinks, Ordering::Relaxed);
        }
        self.store()
            .set_services(told.users.into_iter().map(|(name, users)| (name, users.services)).collect());
        let valid =
            told.volumes.into_iter().filter(|volume| container_spec::mount::is_volume_name(&volume.name));
        self.0
            .assigned
            .send_replace(Some(valid.map(|volume| (volume.name.clone(), Arc::new(volume))).collect()));
    }

    /// Finishes what a crash has left, and then keeps a worker for each assigned volume.
    pub async fn run(self, stop: CancellationToken) {
        storage::instant::unmount_stale(&self.views_dir());
        let all = async {
            tokio::join!(
                self.keep_workers(),
                self.keep_leases(),
                self.recover_container_moves(),
                self.resume_backup_hooks(),
                self.store().save_services(),
                self.keep_trash(),
                self.keep_room_beside_deploy_snapshots(),
                self.measure_trash(),
                self.report_trash()
            )
        };
        stop.run_until_cancelled(Box::pin(all)).await;
        self.store().save_trash_ages().await;
    }

    async fn keep_workers(&self) {
        let mut changes = self.0.assigned.subscribe();
        let mut workers = tokio::task::JoinSet::new();
        let mut running: BTreeSet<String> = BTreeSet::new();
        loop {
            let names: Vec<String> =
                changes.borrow_and_update().iter().flat_map(BTreeMap::keys).cloned().collect();
            self.settle_lineage().await;
            for name in names.into_iter().filter(|name| running.insert(name.clone())) {
                let this = self.clone();
                workers.spawn(async move {
                    Box::pin(this.work(&name)).await;
                    name
                });
            }
            tokio::select! {
                _ = changes.changed() => {}
                Some(Ok(name)) = workers.join_next() => {
                    running.remove(&name);
                    self.0.memory.lock().remove(&name);
                }
            }
        }
    }

    fn store(&self) -> &Volumes {
        self.0.engine.volume_store()
    }

    /// Permits deleting or rewriting a volume that is still hidden from containers, as it is while it is being filled.
    fn unfinished(&self, name: &str) -> Result<Permit, Fault> {
        let mark = self.store().stored(name).and_then(|stored| stored.mark);
        let is_live = mark.is_none_or(|mark| mark.role != Role::Copy);
        node::unfinished(is_live).ok_or_else(|| Fault::NotPermitted(name.to_owned()))
    }

    fn assignment(&self, name: &str) -> Option<Assigned> {
        self.0.assigned.borrow().as_ref()?.get(name).cloned()
    }

    fn assignments(&self) -> Vec<Assigned> {
        self.0.assigned.borrow().iter().flat_map(BTreeMap::values).cloned().collect()
    }

    fn remember<T>(&self, name: &str, change: impl FnOnce(&mut Memory) -> T) -> T {
        change(self.0.memory.lock().entry(name.to_owned()).or_default())
    }

    fn identity(&self) -> Result<Arc<Identity>, Fault> {
        let identity = self.0.identity.lock().as_ref().map(|identity| Arc::clone(&identity.borrow()));
        identity.ok_or_else(|| Fault::interrupted("this node has not joined a cluster"))
    }

    /// Where backups mount their views of volumes.
    fn views_dir(&self) -> PathBuf {
        self.0.engine.config().run_dir.join("backup-views")
    }

    fn directory(&self, path: PathBuf) -> Directory {
        Directory { path, scratch: self.0.engine.config().run_dir.clone() }
    }

    /// Returns when the assignment of a volume is no longer `like` the given one.
    async fn changed(
        &self,
        assigned: &VolumeAssignment,
        like: impl Fn(&VolumeAssignment, &VolumeAssignment) -> bool,
    ) {
        let is_other = |all: &Option<BTreeMap<String, Assigned>>| {
            all.as_ref().and_then(|all| all.get(&assigned.name)).is_none_or(|now| !like(now, assigned))
        };
        // The sender lives as long as `self`.
        drop(self.0.assigned.subscribe().wait_for(is_other).await);
    }

    /// Works on a volume's data, for as long as this node keeps its part in it.
    async fn using<T>(
        &self,
        assigned: &VolumeAssignment,
        work: impl Future<Output = Result<T, Fault>>,
    ) -> Result<T, Fault> {
        self.using_all(&[assigned], work).await
    }

    /// As [`ClusterVolumes::using`], for at least one volume.
    async fn using_all<T>(
        &self,
        all: &[&VolumeAssignment],
        work: impl Future<Output = Result<T, Fault>>,
    ) -> Result<T, Fault> {
        let changes: Vec<_> =
            all.iter().map(|assigned| Box::pin(self.changed(assigned, rules::is_same_part))).collect();
        let work = Box::pin(work);
        let locked = async {
            let mut reading = Vec::new();
            for assigned in all {
                reading.push(
                    self.remember(&assigned.name, |memory| Arc::clone(&memory.data)).read_owned().await,
                );
            }
            work.await
        };
        tokio::select! {
            biased;
            ((), index, _) = futures::future::select_all(changes) => {
                Err(Fault::interrupted(format!("volume {} was moved, replaced or removed meanwhile", all[index].name)))
            }
            done = locked => done,
        }
    }

    /// A volume that this node holds, with its live data.
    async fn held(&self, name: &str) -> Result<(Assigned, Stored), Fault> {
        let assigned = self.assignment(name);
        let stored = self.store().stored(name);
        let held = assigned
            .zip(stored)
            .filter(|(assigned, stored)| rules::is_usable(on_disk(Some(stored)), assigned));
        let (assigned, stored) =
            held.ok_or_else(|| Fault::NotFound(format!("this node does not hold volume {name}")))?;
        if stored.is_image {
            // Not at the same time as its worker.
            self.store().mount_image(name).await?;
        }
        Ok((assigned, stored))
    }

    /// Waits until a task's container can be created on the cluster volumes among its mounts, and those of its slot.
    /// None of the `needed` ones is ever created for it.
    ///
    /// # Errors
    /// Why this node cannot serve one of them.
    pub async fn ready_for(
        &self,
        needed: &[String],
        mounts: &[Mount],
        slot: Option<&Slot>,
    ) -> Result<(), VolumeNotReady> {
        let is_of_slot = |stored: &Stored| {
            let owner = stored.config.labels.get(SLOT_LABEL).and_then(|label| label.split_once(':'));
            owner.zip(slot).is_some_and(|((owner, _), slot)| owner == slot.name)
        };
        loop {
            let is_held =
                |name: &&String| self.assignment(name).is_some_and(|it| it.role() == AssignedRole::Holder);
            if let Some(name) = needed.iter().find(|name| !is_held(name)) {
                return Err(format!("volume {name} is not on this node").into());
            }
            let mut is_ready = true;
            for assigned in self.assignments().into_iter().filter(|it| it.role() != AssignedRole::Copy) {
                let name = &assigned.name;
                let stored = self.store().stored(name);
                if !needed.contains(name)
                    && !mounts.iter().any(|mount| mount.is_of_volume(name))
                    && !stored.as_ref().is_some_and(is_of_slot)
                {
                    continue;
                }
                let disk = on_disk(stored.as_ref());
                let has_left = assigned.role() == AssignedRole::Remove
                    && rules::step(disk, &assigned) == rules::Step::Done;
                let is_usable = has_left || rules::is_usable(disk, &assigned);
                if let Some(error) = self.remember(name, |memory| memory.error.clone()).filter(|_| !is_usable)
                {
                    return Err(format!("volume {name}: {error}").into());
                }
                is_ready &= is_usable && self.obstacle(name).is_none();
            }
            if is_ready {
                return Ok(());
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Why no container can start on a volume of this node now.
    fn obstacle(&self, name: &str) -> Option<&'static str> {
        let assigned = self.assignment(name)?;
        let mark = self.store().stored(name)?.mark?;
        let has_lease =
            mark.needs_lease && self.store().lease(name).is_some_and(|until_ms| until_ms > boot_ms());
        match mark.role {
            Role::Live if assigned.lease_ms != 0 && !has_lease => Some("has no lease from the controllers"),
            Role::Live => None,
            Role::Sealed | Role::Copy => Some("is being moved"),
        }
    }

    /// Whether the last pass of a move waits for a container with these mounts to stop.
    pub fn is_leaving(&self, mounts: &[Mount]) -> bool {
        mounts.iter().any(|mount| {
            let assigned = self.assignment(&mount.source);
            assigned.is_some_and(|assigned| mount.is_of_volume(&assigned.name) && rules::is_sealed(&assigned))
        })
    }

    /// Why a task's container with these mounts must not start yet. A job runs on a directory that is about to get a size,
    /// because the tasks that keep that waiting may be replaced only after the job.
    pub fn wait_reason(&self, mounts: &[Mount], is_job: bool) -> Option<String> {
        mounts.iter().find_map(|mount| {
            let stored = self
                .store()
                .stored(&mount.source)
                .filter(|stored| mount.is_of_volume(&stored.config.name))?;
            // The mount of a stack that does not own the volume may ask for a size in vain.
            let gets_size = self.assignment(&mount.source).is_some_and(|assigned| assigned.size_bytes != 0);
            let lacks_size =
                gets_size && !is_job && mount.volume.options.contains_key("size") && !stored.is_image;
            let why = self
                .obstacle(&mount.source)
                .or(lacks_size.then_some("is being copied into a file system of its size"))?;
            Some(format!("waiting for volume {}: it {why}", mount.source))
        })
    }

    /// Makes a volume this node's own again if no cluster has assigned it, so that it can be removed.
    pub async fn release(&self, name: &str, is_in_cluster: bool) -> Result<(), VolumeError> {
        let is_orphan =
            self.0.assigned.borrow().as_ref().map_or(!is_in_cluster, |all| !all.contains_key(name));
        match self.store().stored(name).and_then(|stored| stored.mark) {
            Some(mark) if is_orphan && !mark.is_plain => {
                let plain = (mark.role != Role::Copy).then_some(Mark { is_plain: true, ..mark });
                self.store().set_mark(name, plain).await
            }
            _ => Ok(()),
        }
    }
}
