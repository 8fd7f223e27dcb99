//! Sends what containers write to their collectors. Lines come from the log on this host, where `ctl logs` finds them too: while a
//! collector is away they wait there, and an agent that starts again goes on where the last one was.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use crate::EngineConfig;
use crate::container::collector::delivery::Delivery;
use crate::container::collector::{Plan, Source};
use crate::container::logging;
use crate::container::logs::{self, LogOptions};
use crate::container::record::Entry;
use crate::context::Context;

/// Lines between two notes of how far it is.
const BATCH: usize = 256;
/// A container that is removed waits so long for its last lines to be sent.
const LAST_LINES: Duration = Duration::from_secs(5);
/// How far it is, in a container's state directory.
const NOTE: &str = "collected";

/// Who is sending for which container.
#[derive(Debug, Default)]
struct Collecting(Mutex<BTreeMap<String, JoinHandle<()>>>);

impl Collecting {
    fn take(&self, id: &str) -> Option<JoinHandle<()>> {
        self.0.lock().remove(id)
    }
}

impl Drop for Collecting {
    fn drop(&mut self) {
        let all = self.0.get_mut();
        all.values().for_each(JoinHandle::abort);
    }
}

/// Sends containers' output to log collectors.
#[derive(Debug)]
pub(crate) struct Collectors {
    config: Arc<EngineConfig>,
    collecting: Collecting,
}

impl Collectors {
    pub(crate) fn new(context: &Context) -> Arc<Self> {
        Arc::new(Self { config: Arc::clone(&context.config), collecting: Collecting::default() })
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
        let sender = Sender { plan, source, note: self.config.container_dir(&entry.id).join(NOTE) };
        let before = self.collecting.take(&entry.id);
        let entry = Arc::clone(entry);
        let id = entry.id.clone();
        let dir = self.config.container_dir(&entry.id);
        let sending = tokio::spawn(async move {
            if let Some(before) = before {
                // It has a last batch at most; a task that was ended has nothing to say.
                let _ = before.await;
            }
            sender.follow(dir, entry).await;
        });
        self.collecting.0.lock().insert(id, sending);
    }

    /// Waits a moment for the last lines of a container that has ended and is about to go.
    pub(crate) async fn collected(&self, id: &str) {
        let Some(mut sending) = self.collecting.take(id) else { return };
        if tokio::time::timeout(LAST_LINES, &mut sending).await.is_err() {
            tracing::warn!(container = id, "timed out sending the last log lines to the log collector");
            sending.abort();
        }
    }
}

struct Sender {
    plan: Plan,
    source: Source,
    note: PathBuf,
}

impl Sender {
    async fn follow(self, dir: PathBuf, entry: Arc<Entry>) {
        let since_ns = noted(&self.note).map(|last| last + 1);
        let lines = match logs::stream(
            dir,
            entry,
            LogOptions { follow: true, since_ns, ..LogOptions::default() },
        ) {
            Ok(lines) => lines,
            Err(error) => {
                tracing::warn!(container = self.source.id, %error, "cannot send logs to the log collector");
                return;
            }
        };
        let mut batches = std::pin::pin!(lines.ready_chunks(BATCH));
        let mut delivery = Delivery::default();
        while let Some(batch) = batches.next().await {
            delivery.send(&self.plan, &self.source, &batch).await;
            let last = batch.last().map_or(0, |line| line.time_ns);
            if let Err(error) = std::fs::write(&self.note, last.to_string()) {
                tracing::debug!(container = self.source.id, %error, "cannot save the log collector's position");
            }
        }
    }
}

/// When the last line that was sent was written; no two of a log have the same time.
fn noted(note: &Path) -> Option<u64> {
    std::fs::read_to_string(note).ok()?.parse().ok()
}
