//! Performs what a container's state machine (`life.rs`) decides. Whoever changes a container on the host holds its `work`
//! lock; an end that the keeper reports waits for that lock, so it is never seen before the start it belongs to.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use agent_base::{now_ms, problems};
use futures::future::BoxFuture;
use tokio::sync::{OwnedRwLockReadGuard, SetOnce};

use super::collectors::Collectors;
use super::context::Context;
use super::event::Announcer;
use super::freeze::Freezer;
use super::health::Health;
use super::launch::{Launcher, Timings};
use super::life::{Action, Event};
use super::probe::Probes;
use super::record::Entry;
use super::registry::Registry;
use super::remove::Teardown;
use super::stop::Signals;
use super::{ContainerEventKind, StopOptions};
use crate::state::ContainerState;
use crate::{EngineError, Exit};

/// Docker's exit code for a start that failed, unless the program is missing or not executable.
const START_FAILED: i32 = 128;

/// What the actions of one event hand on to each other.
#[derive(Debug, Default)]
struct Run {
    trace: Option<String>,
    timings: Timings,
    exit: Option<Exit>,
    /// Neither cgroup nor network is left.
    freed: bool,
    /// Delays a freeze of its volumes until the container is known to run.
    volume_guards: Vec<OwnedRwLockReadGuard<()>>,
}

/// Drives containers through their lives.
#[derive(Debug)]
pub(crate) struct Lifecycle {
    registry: Arc<Registry>,
    freezer: Arc<Freezer>,
    announcer: Arc<Announcer>,
    probes: Arc<Probes>,
    collectors: Arc<Collectors>,
    launcher: Arc<Launcher>,
    signals: Arc<Signals>,
    teardown: Arc<Teardown>,
    /// Set once the engine has swept its orphans. The sweep would take the network of a container that starts beside it.
    recovered: Arc<SetOnce<()>>,
}

impl Lifecycle {
    pub(crate) fn new(
        context: &Context,
        announcer: &Arc<Announcer>,
        probes: &Arc<Probes>,
        collectors: &Arc<Collectors>,
        launcher: &Arc<Launcher>,
        signals: &Arc<Signals>,
        teardown: &Arc<Teardown>,
    ) -> Arc<Self> {
        Arc::new(Self {
            registry: Arc::clone(&context.registry),
            freezer: Arc::clone(&context.freezer),
            announcer: Arc::clone(announcer),
            probes: Arc::clone(probes),
            collectors: Arc::clone(collectors),
            launcher: Arc::clone(launcher),
            signals: Arc::clone(signals),
            teardown: Arc::clone(teardown),
            recovered: Arc::default(),
        })
    }

    /// Lets restart policies act.
    pub(crate) fn allow_restarts(&self) {
        let _ = self.recovered.set(());
    }

    pub(crate) async fn start(
        self: &Arc<Self>,
        entry: &Arc<Entry>,
        trace: Option<String>,
    ) -> Result<Timings, EngineError> {
        let _work = entry.work.lock().await;
        let mut run = Run { trace, ..Run::default() };
        self.drive(entry, Event::Start, &mut run).await?;
        Ok(run.timings)
    }

    /// Of one that has exited, answers how.
    pub(crate) async fn stop(
        self: &Arc<Self>,
        entry: &Arc<Entry>,
        options: StopOptions,
    ) -> Result<Exit, EngineError> {
        let before = entry.live().record.life.exit.clone();
        let mut run = Run::default();
        self.drive(entry, Event::Stop(options), &mut run).await?;
        let exit = run.exit.or_else(|| entry.live().record.life.exit.clone()).or(before);
        exit.ok_or_else(|| EngineError::NoSuchContainer(entry.id.clone()))
    }

    pub(crate) async fn restart(
        self: &Arc<Self>,
        entry: &Arc<Entry>,
        options: StopOptions,
        trace: Option<String>,
    ) -> Result<(), EngineError> {
        self.registry.note(entry, Event::Restarting(true));
        let done = async {
            if entry.state() != ContainerState::Created {
                self.handle(entry, Event::Stop(options)).await?;
            }
            self.start(entry, trace).await
        };
        let done = done.await;
        self.registry.note(entry, Event::Restarting(false));
        done.map(|_| self.announcer.tell(entry, ContainerEventKind::Restarted))
    }

    /// When it answers, nothing of the container is left on the host.
    pub(crate) async fn remove(self: &Arc<Self>, entry: &Arc<Entry>, force: bool) -> Result<(), EngineError> {
        // Its policy or another user may start it in between.
        loop {
            self.handle(entry, Event::Remove { force }).await?;
            self.handle_locked(entry, Event::Discard).await?;
            if entry.live().record.life.removed {
                return Ok(());
            }
        }
    }

    /// Waits for those that have ended and remove themselves. Whoever saw them end may at once take away what they had.
    pub(crate) async fn see_off(self: &Arc<Self>) {
        let all = self.registry.all();
        for entry in all.iter().filter(|entry| entry.live().is_leaving()) {
            if let Err(error) = self.remove(entry, false).await {
                tracing::warn!(container = entry.id, %error, "a container that removes itself is still there");
            }
        }
    }

    /// The keeper reports an end. The caller holds the container's `work` lock.
    pub(crate) async fn ended(self: &Arc<Self>, entry: &Arc<Entry>, exit: Exit) {
        let leaves = {
            let live = entry.live();
            live.record.life.is_news(&exit) && live.record.life.leaves(live.record.config.auto_remove)
        };
        if leaves {
            // Whoever waits for its end may use its ports at once.
            self.teardown.disconnect_all(entry).await;
        }
        if let Err(error) = self.handle(entry, Event::Exited(exit)).await {
            tracing::warn!(container = entry.id, %error, "cannot record that a container has exited");
        }
    }

    /// As [`Lifecycle::handle`], with the container's `work` lock taken.
    pub(crate) async fn handle_locked(
        self: &Arc<Self>,
        entry: &Arc<Entry>,
        event: Event,
    ) -> Result<(), EngineError> {
        let _work = entry.work.lock().await;
        self.handle(entry, event).await
    }

    /// Tells the machine of an event and does what it decides. Boxed, because timers and health checks come back here.
    pub(crate) fn handle<'a>(
        self: &'a Arc<Self>,
        entry: &'a Arc<Entry>,
        event: Event,
    ) -> BoxFuture<'a, Result<(), EngineError>> {
        Box::pin(async move { self.drive(entry, event, &mut Run::default()).await })
    }

    async fn drive(
        self: &Arc<Self>,
        entry: &Arc<Entry>,
        event: Event,
        run: &mut Run,
    ) -> Result<(), EngineError> {
        let mut actions = VecDeque::from(self.registry.step(entry, event)?);
        let mut is_starting = actions.contains(&Action::Launch);
        let mut outcome = Ok(());
        while let Some(action) = actions.pop_front() {
            let next = match self.perform(entry, action, run).await {
                Ok(None) => continue,
                Ok(Some(event)) => event,
                Err(error) if is_starting => {
                    let code = match error {
                        EngineError::Start { exit_code: code @ (126 | 127), .. } => code,
                        _ => START_FAILED,
                    };
                    let event = Event::LaunchFailed(error.to_string(), code);
                    outcome = Err(error);
                    event
                }
                Err(error) => return Err(error),
            };
            is_starting = false;
            actions = self.registry.step(entry, next)?.into();
        }
        outcome
    }

    /// Answers the event that the action leads to, if it is the last of its list and leads to one.
    async fn perform(
        self: &Arc<Self>,
        entry: &Arc<Entry>,
        action: Action,
        run: &mut Run,
    ) -> Result<Option<Event>, EngineError> {
        match action {
            Action::Save(durability) => {
                let record = entry.live().record.clone();
                self.registry.put(&record, durability).await?;
            }
            Action::Announce(kind) => self.announcer.tell(entry, kind),
            Action::AnnounceAttached(true) => self.announcer.tell_connected(entry),
            Action::AnnounceAttached(false) => self.announcer.tell_disconnected(entry),
            Action::Launch => {
                run.volume_guards = self.freezer.admit_start(entry).await;
                let pid;
                (pid, run.timings) = self.launcher.launch(entry, run.trace.take()).await?;
                // Known from the first moment on, so that nobody takes it for one that is not checked.
                entry.update(|live| {
                    let checked =
                        live.record.config.health.as_ref().is_some_and(|health| health.check().is_some());
                    live.record.health = checked.then(Health::default);
                });
                return Ok(Some(Event::Launched(pid)));
            }
            Action::Retry(event) => {
                drop(entry.work.lock().await);
                return Ok(Some(event));
            }
            Action::WatchHealth => self.watch_health(entry),
            Action::CollectLogs => self.collectors.collect(entry),
            Action::Signal(signal) => self.signals.signal(entry, signal).await?,
            Action::Terminate(options) => run.exit = Some(self.signals.terminate(entry, options).await?),
            Action::KillAndWait => run.exit = Some(self.signals.kill_and_wait(entry).await?),
            Action::Freeze(frozen) => self.signals.freeze(entry, frozen).await?,
            Action::TearDown { lazily } => run.freed = self.teardown.tear_down(entry, lazily).await,
            Action::CloseAttachments => entry.live().pending.clear(),
            Action::Schedule(due) => self.schedule(entry, due),
            Action::Erase => self.teardown.erase(entry, run.freed).await?,
        }
        Ok(None)
    }

    fn watch_health(self: &Arc<Self>, entry: &Arc<Entry>) {
        let Some(until_unhealthy) = self.probes.watch(entry) else { return };
        let lifecycle = Arc::downgrade(self);
        let entry = Arc::clone(entry);
        tokio::spawn(async move {
            if until_unhealthy.await
                && let Some(lifecycle) = lifecycle.upgrade()
                && let Err(error) = lifecycle.handle(&entry, Event::Unhealthy).await
            {
                problems::failed(
                    &entry.id,
                    &format!("cannot stop the unhealthy container {:.12}", entry.id),
                    &error,
                );
            }
        });
    }

    fn schedule(self: &Arc<Self>, entry: &Arc<Entry>, due: u64) {
        let lifecycle = Arc::downgrade(self);
        let entry = Arc::downgrade(entry);
        let recovered = Arc::clone(&self.recovered);
        tokio::spawn(async move {
            recovered.wait().await;
            tokio::time::sleep(Duration::from_millis(due.saturating_sub(now_ms()))).await;
            if let (Some(lifecycle), Some(entry)) = (lifecycle.upgrade(), entry.upgrade())
                && let Err(error) = lifecycle.handle_locked(&entry, Event::RestartDue(due)).await
            {
                problems::failed(&entry.id, &format!("cannot restart container {:.12}", entry.id), &error);
            }
        });
    }
}
