//! What is remembered of a container, and one container in the engine's memory.
//! The record is written before anything of the container exists on the host,
//! so whatever is found there without one is an orphan.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use agent_base::counted::{Counted, Guard};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::health::Health;
use super::life::{Life, Phase};
use super::user::Identity;
use super::{Container, ContainerConfig, MemoryFile};
use crate::snapshot::{DiffId, IdRange, Mounts};
use crate::state::ContainerState;
use crate::{EngineConfig, EngineError};

/// First host id of the first container.
const FIRST_ID: u32 = 1 << 20;
/// Ids of each container.
const IDS: u32 = 1 << 16;
/// So many ranges fit below the ids that containers share.
pub(crate) const RANGES: u32 = (IdRange::LARGE_ON_HOST - FIRST_ID) / IDS;

/// An image that is mounted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MountedImage {
    /// The source of the mount.
    pub(crate) source: String,
    pub(crate) manifest: crate::content::Digest,
    /// Base first.
    pub(crate) layers: Vec<DiffId>,
}

/// What is remembered of a container.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) config: ContainerConfig,
    #[serde(flatten)]
    pub(crate) life: Life,
    pub(crate) image_digest: String,
    /// Base first.
    pub(crate) layers: Vec<DiffId>,
    /// The images that are mounted into it, as they were when it was made.
    #[serde(default)]
    pub(crate) mounted: Vec<MountedImage>,
    /// Entrypoint and command.
    pub(crate) command: Vec<String>,
    /// The image's environment and the caller's.
    pub(crate) env: Vec<String>,
    pub(crate) working_dir: String,
    pub(crate) hostname: String,
    pub(crate) identity: Identity,
    pub(crate) stop_signal: i32,
    /// Number of its range of host ids.
    pub(crate) range: u32,
    /// Whether it has ids beyond that range; those that were made before there were any do not.
    #[serde(default)]
    pub(crate) large_ids: bool,
    /// The project by which its writable layer is counted, where that is limited.
    #[serde(default)]
    pub(crate) project: Option<u32>,
    pub(crate) created_at_ms: u64,
    #[serde(default)]
    pub(crate) health: Option<Health>,
    /// It is kept in a file of the container's state directory, not in the database.
    #[serde(skip)]
    pub(crate) noted: bool,
}

impl Record {
    /// The host's ids that are its own: all of them where it has the host's users.
    pub(crate) fn ids(&self) -> IdRange {
        if !self.config.isolation.own_users() {
            return IdRange { base: 0, size: u32::MAX, large: false };
        }
        IdRange { base: FIRST_ID + self.range * IDS, size: IDS, large: self.large_ids }
    }

    /// Refuses a user or group that it has no id for.
    pub(crate) fn check_ids(&self, who: &Identity) -> Result<(), EngineError> {
        let ids = self.ids();
        let mut all = [who.uid, who.gid].into_iter().chain(who.groups.iter().copied());
        let Some(id) = all.find(|id| ids.outside(*id).is_none()) else { return Ok(()) };
        let way = match self.config.isolation.namespaces.pid_host {
            true => "with --pid host, larger ones need --userns host",
            false => {
                "it was created before an upgrade, or by an older keeper; for larger ids recreate it, if necessary after a reboot"
            }
        };
        Err(EngineError::invalid(
            "user",
            format!("{id} is beyond {}, the largest id in this container: {way}", IDS - 1),
        ))
    }

    /// Its cgroup: the engine's own place for it, or below the one it was asked to be under.
    pub(crate) fn cgroup(&self, config: &EngineConfig) -> String {
        match &self.config.isolation.resources.cgroup_parent {
            Some(parent) => format!("{parent}/roadstead-{}-{}", config.instance(), self.id),
            None => config.cgroup(&self.id),
        }
    }

    pub(crate) fn short_id(&self) -> String {
        short(&self.id)
    }

    /// Whether nothing about it need outlive a power cut: it is started at once and removes itself.
    pub(crate) fn is_fleeting(&self) -> bool {
        self.config.auto_remove && self.config.start_follows
    }
}

/// First 12 digits: how ids are shown.
pub(crate) fn short(id: &str) -> String {
    id.chars().take(12).collect()
}

/// One container in the engine's memory.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) id: String,
    /// Held by whoever changes the container on the host.
    pub(crate) work: tokio::sync::Mutex<()>,
    /// Set while it is frozen for a snapshot; the token aborts that snapshot.
    pub(super) freeze: watch::Sender<Option<CancellationToken>>,
    live: Counted<Live>,
    state: watch::Sender<ContainerState>,
    shown: Mutex<Option<Shown>>,
}

/// A container as callers were last shown it.
#[derive(Debug)]
struct Shown {
    container: Arc<Container>,
    /// Changes of itself and of the networks until then.
    changes: (u64, u64),
}

/// What changes about a container.
#[derive(Debug)]
pub(crate) struct Live {
    pub(crate) record: Record,
    /// Its directories, as they were made for its first start.
    pub(crate) mounts: Option<Mounts>,
    /// Where published ports lead to: from just before it runs until just after.
    pub(crate) address: Option<Ipv4Addr>,
    /// The same in IPv6, where its network has that.
    pub(crate) address_ipv6: Option<Ipv6Addr>,
    /// Far ends of attachments that wait for the next start.
    pub(crate) pending: Vec<UnixStream>,
    /// Files in memory for the next start.
    pub(crate) files: Vec<MemoryFile>,
    /// Secret variables of this run; `None` after the engine was opened, until they are needed.
    pub(crate) secret_env: Option<Vec<String>>,
}

impl Live {
    /// Its addresses, while it is attached to the network.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = IpAddr> + use<> {
        self.address.map(IpAddr::from).into_iter().chain(self.address_ipv6.map(IpAddr::from))
    }

    /// Nothing leads to it any more.
    pub(crate) fn forget_addresses(&mut self) {
        (self.address, self.address_ipv6) = (None, None);
    }

    /// Whether it has ended and removes itself: its name is free again and lists do not show it, while
    /// whoever waits for it still finds it by its id.
    pub(crate) fn is_leaving(&self) -> bool {
        let is_over = matches!(self.record.life.phase, Phase::Exited | Phase::Removing);
        is_over && self.record.life.leaves(self.record.config.auto_remove)
    }

    fn state(&self) -> ContainerState {
        self.record.life.state()
    }
}

impl Entry {
    pub(crate) fn new(record: Record) -> Entry {
        let state = record.life.state();
        Entry {
            id: record.id.clone(),
            work: tokio::sync::Mutex::default(),
            freeze: watch::Sender::default(),
            live: Counted::new(Live {
                record,
                mounts: None,
                address: None,
                address_ipv6: None,
                pending: Vec::new(),
                files: Vec::new(),
                secret_env: None,
            }),
            state: watch::Sender::new(state),
            shown: Mutex::default(),
        }
    }

    pub(crate) fn live(&self) -> Guard<'_, Live> {
        self.live.lock()
    }

    pub(crate) fn state(&self) -> ContainerState {
        self.live().state()
    }

    /// Changes it, tells those who wait, and answers the record to be written.
    pub(crate) fn change(&self, change: impl FnOnce(&mut Live)) -> Record {
        self.update(|live| {
            change(live);
            live.record.clone()
        })
    }

    /// Changes it and tells those who wait, who hear of the changes in their order.
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut Live) -> T) -> T {
        let mut live = self.live();
        let answer = change(&mut live);
        self.state.send_replace(live.state());
        answer
    }

    /// The error for a request that does not fit its state.
    pub(crate) fn wrong_state(&self, needs: &'static str) -> EngineError {
        EngineError::State { id: short(&self.id), state: self.state(), needs }
    }

    pub(crate) fn watch(&self) -> watch::Receiver<ContainerState> {
        self.state.subscribe()
    }

    /// As lists have it: made anew by `make` only if it or the networks, which have changed `networks` times, have
    /// changed since the last time.
    pub(crate) fn shown(&self, networks: u64, make: impl FnOnce() -> Container) -> Arc<Container> {
        let changes = (self.live.changes(), networks);
        let last = || self.shown.lock();
        if let Some(shown) = last().as_ref().filter(|shown| shown.changes == changes) {
            return Arc::clone(&shown.container);
        }
        let container = Arc::new(make());
        *last() = Some(Shown { container: Arc::clone(&container), changes });
        container
    }

    pub(crate) fn container(&self) -> Container {
        let live = self.live();
        let record = &live.record;
        let state = live.state();
        Container {
            id: record.id.clone(),
            name: record.name.clone(),
            config: record.config.clone(),
            image_digest: record.image_digest.clone(),
            command: record.command.clone(),
            env: record.env.clone(),
            working_dir: record.working_dir.clone(),
            hostname: record.hostname.clone(),
            state,
            pid: live.record.life.pid.filter(|_| state.is_alive()),
            health: record.health.clone().filter(|_| state.is_alive()),
            exit: record.life.exit.clone().filter(|_| state.has_ended()),
            restart_count: record.life.restarts.count,
            restart_at_ms: record.life.restarts.due_at_ms,
            error: record.life.error.clone(),
            failed_start_code: record.life.failed_start_code,
            taken_down: record.life.taken_down && state.has_ended(),
            was_signalled: record.life.was_signalled,
            address: live.address.filter(|_| state.is_alive()),
            endpoints: Vec::new(),
            created_at_ms: record.created_at_ms,
            started_at_ms: record.life.started_at_ms,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_ranges_do_not_overlap_and_stay_below_the_largest_id() {
        assert_eq!(FIRST_ID, 1_048_576);
        let last = u64::from(FIRST_ID) + u64::from(RANGES) * u64::from(IDS);
        assert!(last <= u64::from(IdRange::LARGE_ON_HOST));
    }

    #[test]
    fn large_ids_are_nobodys_on_the_host_and_lead_back() {
        let ids = IdRange { base: FIRST_ID, size: IDS, large: true };
        for (inside, outside) in [
            (0, FIRST_ID),
            (65_535, FIRST_ID + 65_535),
            (65_536, IdRange::LARGE_ON_HOST),
            (1_000_620_000, IdRange::LARGE_ON_HOST + 1_000_554_464),
            (2_147_483_647, u32::MAX - 65_536),
        ] {
            assert_eq!((ids.outside(inside), ids.inside(outside)), (Some(outside), Some(inside)));
        }
        assert_eq!((ids.outside(2_147_483_648), ids.inside(1000), ids.inside(u32::MAX)), (None, None, None));
        assert_eq!(IdRange { large: false, ..ids }.outside(65_536), None);
    }
}
