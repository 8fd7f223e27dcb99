//! The access log. A thread of its own writes it, and entries are dropped rather than let a slow disk hold up requests.

use std::fs::{self, File};
use std::io::{self, Write};
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::Duration;

use serde::Serialize;

use crate::{AccessLog, Error};

const QUEUE: usize = 8192;
const ROTATE_AT: u64 = 64 << 20;
/// Texts from clients are cut at this many bytes.
const MAX_TEXT: usize = 1024;

/// One request. The query is left out, since it often holds tokens.
#[derive(Serialize)]
pub(crate) struct Entry {
    pub(crate) time: String,
    pub(crate) client: IpAddr,
    pub(crate) scheme: &'static str,
    pub(crate) protocol: String,
    pub(crate) method: String,
    pub(crate) host: String,
    pub(crate) path: String,
    pub(crate) user_agent: String,
    /// 499 if the client left before the response.
    pub(crate) status: u16,
    /// Of the response's body.
    pub(crate) bytes: u64,
    pub(crate) duration_ms: u64,
    pub(crate) service: Option<Arc<str>>,
    pub(crate) backend: Option<SocketAddr>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
}

pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(MAX_TEXT)]).into_owned()
}

#[derive(Clone)]
pub(crate) struct Log(Arc<Writer>);

struct Writer {
    target: AccessLog,
    queue: Option<SyncSender<Box<Entry>>>,
    dropped: Arc<AtomicU64>,
    thread: JoinHandle<()>,
}

impl Log {
    pub(crate) fn open(target: &AccessLog, previous: Option<&Self>) -> Result<Option<Self>, Error> {
        if let Some(previous) = previous.filter(|previous| previous.0.target == *target) {
            return Ok(Some(previous.clone()));
        }
        match target {
            AccessLog::Off => return Ok(None),
            AccessLog::Stdout => {}
            AccessLog::File(path) => {
                append(path).map_err(Error::io(format!("open the access log {}", path.display())))?;
            }
        }
        let (queue, entries) = sync_channel(QUEUE);
        let dropped = Arc::new(AtomicU64::new(0));
        let to = target.clone();
        let count = dropped.clone();
        let thread = std::thread::Builder::new().name("access-log".into());
        let thread = thread.spawn(move || write_all(&entries, &to, &count));
        let thread = thread.map_err(Error::io("start the access log"))?;
        Ok(Some(Self(Arc::new(Writer { target: target.clone(), queue: Some(queue), dropped, thread }))))
    }

    pub(crate) fn write(&self, entry: Box<Entry>) {
        if self.0.queue.as_ref().is_some_and(|queue| queue.try_send(entry).is_err()) {
            self.0.dropped.fetch_add(1, Relaxed);
        }
    }
}

impl Drop for Writer {
    /// Gives the last entries a moment to be written, since the process may be about to exit.
    fn drop(&mut self) {
        self.queue = None;
        self.thread.thread().unpark();
        for _ in 0..100 {
            if self.thread.is_finished() {
                break;
            }
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

fn write_all(entries: &Receiver<Box<Entry>>, target: &AccessLog, dropped: &AtomicU64) {
    let mut was_failing = false;
    while let Ok(first) = entries.recv() {
        // Collects a batch, so that busy workers need not wake this thread for each request.
        std::thread::park_timeout(Duration::from_millis(20));
        let mut lines = Vec::new();
        for entry in [first].into_iter().chain(entries.try_iter().take(QUEUE)) {
            let _ = serde_json::to_writer(&mut lines, &entry);
            lines.push(b'\n');
        }
        let written = match target {
            AccessLog::File(path) => write_file(path, &lines),
            _ => io::stdout().write_all(&lines),
        };
        if let (Err(error), false) = (&written, was_failing) {
            tracing::warn!(%error, "cannot write the access log");
        }
        was_failing = written.is_err();
        if let count @ 1.. = dropped.swap(0, Relaxed) {
            tracing::warn!(count, "dropped entries of the access log, which is written too slowly");
        }
    }
}

/// Opens the file for each batch, so that it may be rotated or removed by others, such as a draining router.
fn write_file(path: &Path, lines: &[u8]) -> io::Result<()> {
    let mut file = append(path)?;
    file.write_all(lines)?;
    let written = file.metadata()?;
    if written.len() >= ROTATE_AT && fs::metadata(path)?.ino() == written.ino() {
        fs::rename(path, path.with_added_extension("1"))?;
    }
    Ok(())
}

fn append(path: &Path) -> io::Result<File> {
    File::options().create(true).append(true).mode(0o600).open(path)
}
