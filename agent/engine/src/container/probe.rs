//! Runs the health checks of running containers, each container's in a task of its own that ends with that run of
//! it. What they make of it is decided in `health.rs`; what follows, by the restart policy.

use std::sync::{Arc, Weak};
use std::time::Duration;

use agent_base::now_ms;
use futures::future::OptionFuture;
use tokio::io::AsyncReadExt;
use tokio::time::Instant;

use super::ContainerEventKind;
use super::context::Context;
use super::event::Announcer;
use super::exec::{ExecConfig, Execs};
use super::health::{Check, HealthResult, HealthStatus, MAX_OUTPUT};
use super::missing_program;
use super::record::Entry;
use super::registry::Registry;
use super::startup_checks::StartupChecks;
use crate::records::Durability;
use crate::state::ContainerState;
use crate::{Attachment, EngineError};

/// Bytes in front of each piece of output.
const FRAME_HEAD: usize = 8;

/// Runs health checks.
#[derive(Debug)]
pub(crate) struct Probes {
    registry: Arc<Registry>,
    announcer: Arc<Announcer>,
    execs: Arc<Execs>,
}

impl Probes {
    pub(crate) fn new(context: &Context, announcer: &Arc<Announcer>, execs: &Arc<Execs>) -> Arc<Self> {
        Arc::new(Self {
            registry: Arc::clone(&context.registry),
            announcer: Arc::clone(announcer),
            execs: Arc::clone(execs),
        })
    }

    /// Checks a container until this run of it is over; `None` if it has no health check. The future answers whether the
    /// container is to be stopped as unhealthy.
    pub(super) fn watch(self: &Arc<Self>, entry: &Arc<Entry>) -> Option<impl Future<Output = bool> + use<>> {
        let mut live = entry.live();
        let check = live.record.config.health.as_ref().and_then(super::health::Healthcheck::check);
        live.record.health = check.as_ref().map(|_| live.record.health.take().unwrap_or_default());
        Some(watch(Arc::downgrade(self), Arc::clone(entry), check?, live.record.life.started_at_ms))
    }

    /// Records the result of a check, and answers whether the container is to be stopped. One that does not count is only
    /// added to the log.
    async fn record(
        &self,
        entry: &Entry,
        check: &Check,
        age: Duration,
        result: HealthResult,
        counts: bool,
    ) -> bool {
        if !matches!(entry.state(), ContainerState::Running) {
            // Its end is no failure of the check.
            return false;
        }
        let mut changed = None;
        let record = entry.change(|live| {
            let health = live.record.health.get_or_insert_default();
            if !counts {
                health.keep(result);
            } else if health.take(result, age, check) {
                changed = Some(health.status);
            }
        });
        let Some(status) = changed else { return false };
        self.announcer.tell(entry, ContainerEventKind::Health(status.to_string()));
        if let Err(error) = self.registry.put(&record, Durability::Synced).await {
            tracing::warn!(container = entry.id, %error, "cannot save a container's health status");
        }
        let restart = record.config.health.as_ref().is_some_and(|health| health.restart_unhealthy);
        status == HealthStatus::Unhealthy && restart
    }

    /// Lets a stack's task run unchecked, as it would under Compose.
    async fn record_missing(&self, entry: &Entry, program: String) {
        let mut status = None;
        let record = entry.change(|live| {
            let is_of_stack = live.record.config.compose_name.is_some();
            let health = live.record.health.get_or_insert_default();
            if is_of_stack && health.missing_program.is_none() {
                health.missing_program = Some(program);
                status = Some(health.status);
            }
        });
        let Some(status) = status else { return };

        self.announcer.tell(entry, ContainerEventKind::Health(status.to_string()));
        if let Err(error) = self.registry.put(&record, Durability::Synced).await {
            tracing::warn!(container = entry.id, %error, "cannot save a container's health status");
        }
    }

    /// Runs the check once. Also returns its program, if that is missing.
    async fn probe(self: &Arc<Self>, entry: &Arc<Entry>, check: &Check) -> (HealthResult, Option<String>) {
        let started_at_ms = now_ms();
        let mut is_absent = false;
        let (exit_code, output) = match entry.timeout(check.timeout, self.ask(entry, check)).await {
            Some(Ok(answer)) => answer,
            Some(Err(error @ EngineError::Exec { exit_code: missing_program::NOT_FOUND, .. })) => {
                is_absent = true;
                (-1, error.to_string())
            }
            Some(Err(error)) => (-1, error.to_string()),
            None => {
                let text = format!("health check timed out after {} ms", check.timeout.as_millis());
                (-1, text)
            }
        };

        let result = HealthResult { started_at_ms, ended_at_ms: now_ms(), exit_code, output };
        let missing = if is_absent {
            check.command.first().cloned()
        } else {
            missing_program::of(&check.command, &result)
        };
        (result, missing)
    }

    async fn ask(self: &Arc<Self>, entry: &Arc<Entry>, check: &Check) -> Result<(i32, String), EngineError> {
        let config =
            ExecConfig { command: check.command.clone(), attach: true, quiet: true, ..ExecConfig::default() };
        let execs = Arc::clone(&self.execs);
        let entry = Arc::clone(entry);
        // A task of its own: should this be given up before the check runs, it is ended when it does.
        let begun = tokio::spawn(async move {
            let (exec, attachment) = execs.exec(&entry, config).await?;
            Ok::<_, EngineError>((Running { execs: Some(execs), id: exec.id }, attachment))
        });
        let (running, attachment) = begun.await.map_err(|_| EngineError::Closed)??;
        let output = match attachment {
            Some(attachment) => read_output(attachment).await,
            None => String::new(),
        };
        let exit = self.execs.exec_wait(&running.id).await?;
        running.finish().await;
        Ok((exit.code, output))
    }
}

/// A check that runs. Dropped before its end, it is ended with all that it started.
struct Running {
    execs: Option<Arc<Execs>>,
    id: String,
}

impl Running {
    async fn finish(mut self) {
        if let Some(execs) = self.execs.take() {
            execs.exec_forget(&self.id).await;
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let (Some(execs), id) = (self.execs.take(), std::mem::take(&mut self.id)) else { return };
        tokio::spawn(async move { execs.exec_end(&id).await });
    }
}

/// The beginning of the output, both streams in the order they came.
async fn read_output(mut from: Attachment) -> String {
    let mut kept = Vec::new();
    let mut head = [0; FRAME_HEAD];
    let mut piece = [0; 4096];
    while from.read_exact(&mut head).await.is_ok() {
        let mut left = u32::from_be_bytes([head[4], head[5], head[6], head[7]]) as usize;
        while left > 0 {
            let most = left.min(piece.len());
            match from.read(&mut piece[..most]).await {
                Ok(count @ 1..) => {
                    left -= count;
                    let room = MAX_OUTPUT.saturating_sub(kept.len()).min(count);
                    kept.extend_from_slice(&piece[..room]);
                }
                _ => return String::from_utf8_lossy(&kept).into_owned(),
            }
        }
    }
    String::from_utf8_lossy(&kept).into_owned()
}

/// Checks until this run of the container is over. Until its first success a task gets extra checks between the regular
/// ones, and its supervisor decides whether it ends.
async fn watch(probes: Weak<Probes>, entry: Arc<Entry>, check: Check, run: Option<u64>) -> bool {
    let mut state = entry.watch();
    let is_over = |entry: &Entry| {
        let live = entry.live();
        live.record.life.removed || live.record.life.started_at_ms != run
    };
    let age = || Duration::from_millis(now_ms().saturating_sub(run.unwrap_or_default()));
    let is_healthy =
        || entry.live().record.health.as_ref().is_some_and(|health| health.status == HealthStatus::Healthy);
    let mut startup = StartupChecks::of(&entry.live().record);
    let mut last_regular = Instant::now();
    loop {
        startup.take_if(|_| is_healthy());
        let interval =
            entry.live().record.health.as_ref().map_or(check.interval, |one| one.pause(age(), &check));
        let until_regular = interval.saturating_sub(last_regular.elapsed());
        let extra = OptionFuture::from(startup.as_mut().map(|startup| startup.due(age())));
        let is_extra = tokio::select! {
            () = tokio::time::sleep(until_regular) => false,
            Some(()) = extra => true,
            ended = state.wait_for(|state| !state.is_alive()) => {
                drop(ended);
                return false;
            }
        };
        if is_over(&entry) {
            return false;
        }
        if entry.state() == ContainerState::Paused {
            last_regular = Instant::now();
            continue;
        }
        let Some(probes) = probes.upgrade() else { return false };
        let checked_at = age();
        let (result, missing) = probes.probe(&entry, &check).await;
        if let Some(startup) = &mut startup
            && let Some(program) = missing
            && startup.has_started(checked_at, check.start_period).await
        {
            probes.record_missing(&entry, program).await;
        }
        let counts = match &mut startup {
            Some(startup) if result.exit_code == 0 => startup.accepts_success().await,
            _ => !is_extra,
        };
        if probes.record(&entry, &check, checked_at, result, counts).await && startup.is_none() {
            return true;
        }
        if !is_extra || is_healthy() {
            last_regular = Instant::now();
        }
    }
}
