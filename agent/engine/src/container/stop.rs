//! What is done to a container that runs: signals, freezing, and waiting for its end.

use std::sync::Arc;
use std::time::Duration;

use agent_runtime::cgroup::Cgroup;
use agent_runtime::keeper::client::{Client, ClientError};
use agent_runtime::keeper::protocol::ErrorKind;

use super::ContainerEventKind;
use super::context::Context;
use super::event::Announcer;
use super::life::{Event, SIGKILL};
use super::record::Entry;
use super::registry::Registry;
use crate::blocking::blocking;
use crate::keeper::Keeper;
use crate::state::ContainerState;
use crate::{EngineConfig, EngineError, Exit};

/// Between the stop signal and SIGKILL when nobody says how long.
const DEFAULT_GRACE: Duration = container_spec::defaults::STOP_GRACE;

/// After SIGKILL a container is gone at once, unless the kernel holds it.
const AFTER_KILL: Duration = Duration::from_secs(30);

/// SIGRTMAX.
const LAST_SIGNAL: i32 = 64;

/// How a container is asked to end; `Default` is what it was made with.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StopOptions {
    /// The first signal, by number.
    pub signal: Option<i32>,
    /// Time between it and SIGKILL; [`Duration::MAX`] means that it is never killed.
    pub grace: Option<Duration>,
}

/// Signals and freezes running containers.
#[derive(Debug)]
pub(crate) struct Signals {
    config: Arc<EngineConfig>,
    keeper: Arc<Keeper>,
    registry: Arc<Registry>,
    announcer: Arc<Announcer>,
}

impl Signals {
    pub(crate) fn new(context: &Context, announcer: &Arc<Announcer>) -> Arc<Self> {
        Arc::new(Self {
            config: Arc::clone(&context.config),
            keeper: Arc::clone(&context.keeper),
            registry: Arc::clone(&context.registry),
            announcer: Arc::clone(announcer),
        })
    }

    /// Its stop signal, and after the grace period SIGKILL.
    pub(super) async fn terminate(&self, entry: &Entry, options: StopOptions) -> Result<Exit, EngineError> {
        let (signal, configured) = {
            let live = entry.live();
            let signal = options.signal.unwrap_or(live.record.stop_signal);
            (signal, live.record.config.stop_grace)
        };
        let grace = options.grace.or(configured).unwrap_or(DEFAULT_GRACE);
        self.signal(entry, signal).await?;
        if let Some(exit) = entry.timeout(grace, entry.wait()).await {
            return exit;
        }
        self.kill_and_wait(entry).await
    }

    /// SIGKILL, and the end it brings.
    pub(super) async fn kill_and_wait(&self, entry: &Entry) -> Result<Exit, EngineError> {
        self.signal(entry, SIGKILL).await?;
        entry.timeout(AFTER_KILL, entry.wait()).await.unwrap_or_else(|| {
            let id = entry.live().record.short_id();
            Err(EngineError::Keeper(format!("container {id} did not exit within {AFTER_KILL:?} of SIGKILL")))
        })
    }

    pub(super) async fn signal(&self, entry: &Entry, signal: i32) -> Result<(), EngineError> {
        entry.thaw_for_signal().await;
        let id = entry.id.clone();
        // Before the end that it may bring. What is no signal is refused.
        if (1..=LAST_SIGNAL).contains(&signal) {
            entry.live().record.life.was_signalled = true;
            self.announcer.tell(entry, ContainerEventKind::Killed { signal });
        }
        match self.keeper.run(None, move |client: &mut Client| client.kill(&id, signal)).await? {
            Ok(()) => self.wake(entry).await,
            Err(ClientError::Refused { kind: ErrorKind::Invalid, message }) => {
                Err(EngineError::invalid("signal", message))
            }
            // It has ended meanwhile; that news is on its way.
            Err(ClientError::Refused { kind: ErrorKind::State | ErrorKind::NotFound, .. }) => Ok(()),
            Err(error) => Err(EngineError::Keeper(error.to_string())),
        }
    }

    /// Lets a paused container go on, so that the signal that was sent arrives.
    async fn wake(&self, entry: &Entry) -> Result<(), EngineError> {
        if entry.state() != ContainerState::Paused {
            return Ok(());
        }
        let _work = entry.work.lock().await;
        if entry.state() == ContainerState::Paused { self.freeze(entry, false).await } else { Ok(()) }
    }

    /// Freezes or thaws. The kernel remembers it, so a container is as paused after a restart of the agent as it was before.
    /// The caller holds the `work` lock.
    pub(super) async fn freeze(&self, entry: &Entry, frozen: bool) -> Result<(), EngineError> {
        let cgroup = entry.live().record.cgroup(&self.config);
        blocking(move || {
            let cgroup = Cgroup::open(&cgroup)?;
            Ok(if frozen { cgroup.freeze() } else { cgroup.thaw() }?)
        })
        .await?;
        self.registry.note(entry, Event::Frozen(frozen));
        self.announcer
            .tell(entry, if frozen { ContainerEventKind::Paused } else { ContainerEventKind::Unpaused });
        Ok(())
    }
}

impl Entry {
    /// Until it has exited; at once if it already has.
    pub(crate) async fn wait(&self) -> Result<Exit, EngineError> {
        // Only fails when the entry is gone, and we hold it.
        let _ = self.watch().wait_for(|state| state.has_ended()).await;
        let live = self.live();
        live.record.life.exit.clone().ok_or_else(|| EngineError::NoSuchContainer(live.record.short_id()))
    }

    /// The end of its present or next run, not that of the last.
    pub(crate) async fn wait_for_next(&self) -> Result<Exit, EngineError> {
        let mut state = self.watch();
        let before = self.live().record.life.exit.clone();
        loop {
            let (exit, removed) = {
                let live = self.live();
                (live.record.life.exit.clone(), live.record.life.removed)
            };
            match exit {
                Some(exit) if Some(&exit) != before.as_ref() => return Ok(exit),
                _ if removed => return Err(EngineError::NoSuchContainer(self.id.clone())),
                _ => {}
            }
            // Only fails when the entry is gone, and we hold it.
            let _ = state.changed().await;
        }
    }
}
