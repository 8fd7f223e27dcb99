//! Freezes the containers that write some volumes for a moment, so that a snapshot or backup is of one instant.
//!
//! This is not `pause`: a frozen container stays "running" and has no events. Commands wait for the thaw instead of
//! failing, and the time does not count against a health check's timeout or a stop's grace period.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use agent_base::problems;
use agent_runtime::cgroup::Cgroup;
use tokio::sync::{MutexGuard, OwnedRwLockReadGuard, oneshot};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::mount::Kind;
use super::record::Entry;
use super::registry::Registry;
use crate::blocking::blocking;
use crate::locks::Locks;
use crate::state::ContainerState;
use crate::{EngineConfig, EngineError};

/// A signal waits this long for the thaw. Then the work is aborted, so that a store that hangs does not block a stop.
const MAX_SIGNAL_DELAY: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct Freezer {
    config: Arc<EngineConfig>,
    registry: Arc<Registry>,
    /// By volume: exclusive for a freeze, shared for the start of a container. Taken in the order of the names.
    volumes: Locks,
}

impl Freezer {
    pub(crate) fn new(config: &Arc<EngineConfig>, registry: &Arc<Registry>) -> Arc<Self> {
        Arc::new(Self {
            config: Arc::clone(config),
            registry: Arc::clone(registry),
            volumes: Locks::default(),
        })
    }

    /// Waits until none of a container's volumes is frozen. None is frozen until the guards are dropped.
    pub(super) async fn admit_start(&self, entry: &Entry) -> Vec<OwnedRwLockReadGuard<()>> {
        let mut guards = Vec::new();
        for name in written_volumes(entry) {
            guards.push(self.volumes.lock_shared(&name).await);
        }
        guards
    }

    /// `None` if a signal for one of the containers has aborted the work.
    pub(crate) async fn while_frozen<T>(
        self: &Arc<Self>,
        volumes: BTreeSet<String>,
        work: impl Future<Output = T>,
    ) -> Result<Option<T>, EngineError> {
        let abort = CancellationToken::new();
        let (report, frozen) = oneshot::channel();
        let (release, released) = oneshot::channel();
        // A task of its own, so that it thaws also when the caller is cancelled.
        let holder = tokio::spawn(Arc::clone(self).hold(volumes, abort.clone(), report, released));
        frozen.await.map_err(|_| EngineError::Closed)??;
        let outcome = abort.run_until_cancelled(work).await;
        drop(release);
        holder.await.map_err(|_| EngineError::Closed)?;
        Ok(outcome)
    }

    async fn hold(
        self: Arc<Self>,
        volumes: BTreeSet<String>,
        abort: CancellationToken,
        report: oneshot::Sender<Result<(), EngineError>>,
        released: oneshot::Receiver<()>,
    ) {
        let mut volume_guards = Vec::new();
        for name in &volumes {
            volume_guards.push(self.volumes.lock(name).await);
        }
        let mut entries = self.registry.all();
        entries.retain(|entry| !written_volumes(entry).is_disjoint(&volumes));
        entries.sort_by(|one, other| one.id.cmp(&other.id));
        let mut locked = Vec::new();
        for entry in &entries {
            locked.extend(lock_if_alive(entry).await.map(|guard| (entry, guard)));
        }
        let freeze_all = async {
            for (entry, _) in &locked {
                entry.freeze.send_replace(Some(abort.clone()));
                // One that a user has paused stays paused: the lock keeps `unpause` waiting.
                if entry.state() == ContainerState::Running {
                    self.freeze(entry).await?;
                }
            }
            Ok(())
        };
        let _ = report.send(freeze_all.await);
        let _ = released.await;
        for (entry, _) in &locked {
            self.thaw(entry).await;
        }
    }

    /// Exists while a container is frozen, so that an agent that starts after a crash does not take it for paused.
    fn marker(&self, entry: &Entry) -> PathBuf {
        self.config.run_dir.join(format!("{}.frozen", entry.id))
    }

    async fn freeze(&self, entry: &Entry) -> Result<(), EngineError> {
        let marker = self.marker(entry);
        let cgroup = entry.live().record.cgroup(&self.config);
        blocking(move || {
            std::fs::write(&marker, "").map_err(|error| EngineError::file("create", marker, error))?;
            Ok(Cgroup::open(&cgroup)?.freeze()?)
        })
        .await
    }

    /// Undoes a freeze, also one that an earlier agent has left. The caller holds the `work` lock.
    pub(crate) async fn thaw(&self, entry: &Entry) {
        let marker = self.marker(entry);
        if marker.exists() {
            let cgroup = entry.live().record.cgroup(&self.config);
            let thawed = blocking(move || {
                let thawed = Cgroup::open(&cgroup).and_then(|cgroup| cgroup.thaw());
                std::fs::remove_file(&marker).map_err(|error| EngineError::file("remove", marker, error))?;
                Ok(thawed?)
            });
            if let Err(error) = thawed.await {
                problems::failed(
                    &entry.id,
                    &format!("container {:.12} stays frozen after a snapshot; restart it", entry.id),
                    &error,
                );
            }
        }
        entry.freeze.send_replace(None);
    }
}

fn written_volumes(entry: &Entry) -> BTreeSet<String> {
    let live = entry.live();
    let volumes =
        live.record.config.mounts.iter().filter(|mount| mount.kind == Kind::Volume && !mount.read_only);
    volumes.map(|mount| mount.source.clone()).collect()
}

/// The lock of one that does not run may be held by its start, which waits for the freeze to end.
async fn lock_if_alive(entry: &Entry) -> Option<MutexGuard<'_, ()>> {
    let mut state = entry.watch();
    tokio::select! {
        biased;
        _ = state.wait_for(|state| !state.is_alive()) => None,
        guard = entry.work.lock() => Some(guard),
    }
}

impl Entry {
    /// Waits for the end of a freeze, and aborts one that takes too long.
    pub(super) async fn thaw_for_signal(&self) {
        let mut freeze = self.freeze.subscribe();
        let Some(abort) = freeze.borrow_and_update().clone() else { return };
        if timeout(MAX_SIGNAL_DELAY, freeze.changed()).await.is_err() {
            abort.cancel();
            let _ = freeze.changed().await;
        }
    }

    /// A timeout whose clock stands still while the container is frozen.
    pub(super) async fn timeout<T>(&self, limit: Duration, work: impl Future<Output = T>) -> Option<T> {
        let mut freeze = self.freeze.subscribe();
        let expiry = async {
            let mut left = limit;
            loop {
                let _ = freeze.wait_for(Option::is_none).await;
                let began = Instant::now();
                if timeout(left, freeze.changed()).await.is_err() {
                    return;
                }
                left = left.saturating_sub(began.elapsed());
            }
        };
        tokio::select! {
            biased;
            outcome = work => Some(outcome),
            () = expiry => None,
        }
    }
}
