//! Sends what containers write to their collectors. Lines come from the log on this host, where `ctl logs` finds them too: while a
//! collector is away they wait there, and an agent that starts again goes on where the last one was.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use agent_runtime::log::MAX_PIECE;
use cloudlog::Limits;
use futures::{Stream, StreamExt as _};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use super::context::Context;
use crate::container::collector::delivery::Delivery;
use crate::container::collector::{Plan, Source};
use crate::container::logging;
use crate::container::logs::{self, LogEntry, LogOptions};
use crate::container::record::Entry;
use crate::{EngineConfig, EngineError};

/// A container that is removed waits for its last lines until none has been delivered for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// And this long in all.
const MAX_WAIT: Duration = Duration::from_secs(300);
/// The least time between two warnings about lost lines.
const WARN_EVERY: Duration = Duration::from_secs(60);
/// How far it is, in a container's state directory.
const NOTE: &str = "collected";

/// The task that sends for one container.
#[derive(Debug)]
struct Sending {
    task: AbortOnDropHandle<()>,
    /// Set after each delivery.
    progressed: Arc<AtomicBool>,
}

/// Sends containers' output to log collectors.
#[derive(Debug)]
pub(crate) struct Collectors {
    config: Arc<EngineConfig>,
    /// By container.
    collecting: Mutex<BTreeMap<String, Sending>>,
}

impl Collectors {
    pub(crate) fn new(context: &Context) -> Arc<Self> {
        Arc::new(Self { config: Arc::clone(&context.config), collecting: Mutex::default() })
    }

    /// Sends what a container writes from now on until it ends, if it has a collector.
    pub(crate) fn collect(&self, entry: &Arc<Entry>) {
        let wanted = logging::collection(&entry.live().record);
        let (plan, source) = match wanted {
            Ok(Some(wanted)) => wanted,
            Ok(None) => return,
            Err(error) => {
                tracing::warn!(container = entry.id, %error, "cannot send logs to the log collector");
                return;
            }
        };
        let before = self.collecting.lock().remove(&entry.id);
        let progressed = before.as_ref().map(|before| Arc::clone(&before.progressed)).unwrap_or_default();
        let dir = self.config.container_dir(&entry.id);
        let sender =
            Sender { plan, source, dir, entry: Arc::clone(entry), progressed: Arc::clone(&progressed) };
        let task = AbortOnDropHandle::new(tokio::spawn(async move {
            if let Some(before) = before {
                // It has a last batch at most; a task that was ended has nothing to say.
                let _ = before.task.await;
            }
            if let Err(error) = sender.follow().await {
                tracing::warn!(container = sender.source.id, %error, "cannot send logs to the log collector");
            }
        }));
        self.collecting.lock().insert(entry.id.clone(), Sending { task, progressed });
    }

    /// Waits for the last lines of a container that has ended and is about to go, while its collector takes them.
    pub(crate) async fn collected(&self, id: &str) {
        let Some(mut sending) = self.collecting.lock().remove(id) else { return };
        let began = Instant::now();
        sending.progressed.store(false, Relaxed);
        while timeout(STALL_TIMEOUT, &mut sending.task).await.is_err() {
            if !sending.progressed.swap(false, Relaxed) || began.elapsed() > MAX_WAIT {
                tracing::warn!(container = id, "timed out sending the last log lines to the log collector");
                return;
            }
        }
    }
}

struct Sender {
    plan: Plan,
    source: Source,
    /// The container's state directory.
    dir: PathBuf,
    entry: Arc<Entry>,
    progressed: Arc<AtomicBool>,
}

impl Sender {
    async fn follow(&self) -> Result<(), EngineError> {
        let since_ns = noted(&self.dir.join(NOTE)).map(|last| last.saturating_add(1));
        let fell_behind = Arc::new(AtomicBool::new(self.begins_after(since_ns).await?));
        let options = LogOptions { follow: true, since_ns, ..LogOptions::default() };
        let lines = logs::stream_with_flag(
            self.dir.clone(),
            Arc::clone(&self.entry),
            options,
            Arc::clone(&fell_behind),
        )?;
        let mut lines = pin!(lines.fuse());
        let limits = self.plan.limits(&self.source);
        let mut delivery = Delivery::default();
        let mut warned: Option<Instant> = None;
        while let Some(batch) = gather(&mut lines, limits).await {
            if fell_behind.swap(false, Relaxed) && warned.is_none_or(|at| at.elapsed() > WARN_EVERY) {
                warned = Some(Instant::now());
                tracing::warn!(
                    container = self.source.id,
                    "log lines may be lost: the log was rotated before the collector took them; raise max-size or max-file"
                );
            }
            delivery.send(&self.plan, &self.source, &batch).await;
            self.note(&delivery);
        }
        if delivery.holds_text() {
            delivery.finish(&self.plan, &self.source).await;
            self.note(&delivery);
        }
        Ok(())
    }

    /// Whether the oldest line of the log is newer than the position at which the last sender stopped.
    async fn begins_after(&self, since_ns: Option<u64>) -> Result<bool, EngineError> {
        let Some(since_ns) = since_ns else { return Ok(false) };
        let mut lines = pin!(logs::stream(self.dir.clone(), Arc::clone(&self.entry), LogOptions::default())?);
        Ok(lines.next().await.is_some_and(|oldest| oldest.time_ns > since_ns))
    }

    fn note(&self, delivery: &Delivery) {
        self.progressed.store(true, Relaxed);
        if let Err(error) = std::fs::write(self.dir.join(NOTE), delivery.position_ns().to_string()) {
            tracing::debug!(container = self.source.id, %error, "cannot save the log collector's position");
        }
    }
}

/// The next lines: until another might not fit into one request, the interval is over, or the log ends.
async fn gather(lines: &mut (impl Stream<Item = LogEntry> + Unpin), limits: Limits) -> Option<Vec<LogEntry>> {
    let first = lines.next().await?;
    let deadline = Instant::now() + limits.interval;
    let mut bytes = first.data.len() + limits.overhead;
    let mut batch = vec![first];
    while batch.len() < limits.lines
        && bytes + MAX_PIECE + limits.overhead <= limits.bytes
        && let Ok(Some(line)) = timeout_at(deadline, lines.next()).await
    {
        bytes += line.data.len() + limits.overhead;
        batch.push(line);
    }
    Some(batch)
}

/// When the last line that was sent was written; no two of a log have the same time.
fn noted(note: &Path) -> Option<u64> {
    std::fs::read_to_string(note).ok()?.parse().ok()
}
