//! The logs of tasks whose containers are gone, in `task-logs/CONTAINER/`.
//!
//! A container's state directory is emptied of all but its log, gets a description, and moves here by one rename. After
//! a crash the removal of the container is repeated, and finds the directory either not yet moved or gone.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use agent_base::now_ms;
use agent_runtime::log::Layout;
use disk::{Level, Room};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::eviction::surplus;
use super::files::Files;
use super::task_log::TaskLog;
use crate::config::private_dir;
use crate::container::record::Record;

/// The most logs in the archive; their descriptions are in memory.
const MAX_LOGS: u64 = 10_000;
/// The file with a log's [`TaskLog`].
const DESCRIPTION: &str = "task.json";
/// The disk space of a log's two directories and its description.
const OVERHEAD_BYTES: u64 = 3 * 4096;
/// Between two checks of the logs' age and the disk's free space.
const TRIM_INTERVAL: Duration = Duration::from_secs(5);

/// Limits on the logs of removed tasks. If either is zero, none are kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogRetention {
    /// Since the removal of the task's container.
    pub max_age: Duration,
    /// Of all logs together.
    pub max_bytes: u64,
}

/// See the module. Its methods block.
#[derive(Debug)]
pub(crate) struct LogArchive {
    containers_dir: PathBuf,
    dir: PathBuf,
    /// By container.
    logs: Mutex<BTreeMap<String, Arc<TaskLog>>>,
    /// Signalled after a log is added.
    added: watch::Sender<()>,
    /// Nothing is deleted until it is known.
    pub(crate) retention: Mutex<Option<LogRetention>>,
}

impl LogArchive {
    /// Reads the descriptions, and deletes the logs whose description is missing or damaged.
    pub(crate) fn open(containers_dir: PathBuf) -> Arc<Self> {
        let dir = containers_dir.with_file_name("task-logs");
        let mut logs = BTreeMap::new();
        for entry in fs::read_dir(&dir).into_iter().flatten().flatten() {
            let text = fs::read(entry.path().join(DESCRIPTION)).unwrap_or_default();
            match serde_json::from_slice::<TaskLog>(&text) {
                Ok(log) if entry.file_name() == *log.container => {
                    logs.insert(log.container.clone(), Arc::new(log));
                }
                _ => delete(&entry.path()),
            }
        }
        Arc::new(Self {
            containers_dir,
            dir,
            logs: Mutex::new(logs),
            added: watch::Sender::default(),
            retention: Mutex::default(),
        })
    }

    /// Applies the limits for as long as the archive is in use. An empty archive runs no timer.
    pub(crate) async fn keep_trimmed(archive: Weak<Self>) {
        while let Some(archive) = archive.upgrade() {
            let mut added = archive.added.subscribe();
            if archive.logs.lock().is_empty() {
                drop(archive);
                // An error means that the archive is gone, which ends the loop.
                let _ = added.changed().await;
                continue;
            }
            // An error means that the runtime is shutting down.
            let _ = tokio::task::spawn_blocking(move || archive.trim()).await;
            tokio::time::sleep(TRIM_INTERVAL).await;
        }
    }

    /// Takes the log of a container that is being removed, if it is a task's. A failure does not stop the removal.
    pub(crate) fn take(&self, record: &Record) {
        let Some(log) = TaskLog::of(record) else { return };
        match self.add(log) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(container = record.name, %error, "cannot keep the log of a removed task");
            }
            // Other limits can wait for the timer.
            _ if self.used_bytes() > self.max_bytes() => self.trim(),
            _ => {}
        }
    }

    pub(super) fn add(&self, mut log: TaskLog) -> io::Result<()> {
        let state_dir = self.containers_dir.join(&log.container);
        let bytes = strip(&state_dir, &log.container, self.max_bytes())?;
        if bytes == 0 {
            return Ok(());
        }
        log.bytes = bytes + OVERHEAD_BYTES;
        log.archived_ms = Some(now_ms());
        let mut description = File::create(state_dir.join(DESCRIPTION))?;
        description.write_all(&serde_json::to_vec(&log)?)?;
        description.sync_data()?;
        private_dir(&self.dir)?;
        fs::rename(state_dir, self.dir.join(&log.container))?;
        self.logs.lock().insert(log.container.clone(), Arc::new(log));
        self.added.send_replace(());
        Ok(())
    }

    pub(super) fn list(&self) -> Vec<Arc<TaskLog>> {
        self.logs.lock().values().cloned().collect()
    }

    /// The files of a task's log, before, while and after it moves here.
    pub(super) fn files(&self, log: &TaskLog) -> Files {
        let layout = Layout::of(log.driver).unwrap_or(Layout::Compact);
        Files::new(self.containers_dir.join(&log.container), log.container.clone(), layout)
            .moving_to(self.dir.join(&log.container))
    }

    /// Deletes all logs.
    pub(crate) fn clear(&self) {
        self.logs.lock().clear();
        delete(&self.dir);
    }

    /// Deletes those of one stack.
    pub(crate) fn clear_stack(&self, stack: &str) {
        self.remove(self.list().iter().map(Arc::as_ref).filter(|log| log.stack.as_deref() == Some(stack)));
    }

    fn trim(&self) {
        let Some(retention) = *self.retention.lock() else { return };
        let now_ms = now_ms();
        let age = |log: &TaskLog| Duration::from_millis(now_ms.saturating_sub(log.archived_ms.unwrap_or(0)));
        self.remove(self.list().iter().map(Arc::as_ref).filter(|log| age(log) >= retention.max_age));
        self.remove(surplus(self.list().iter().map(Arc::as_ref), MAX_LOGS, |_| 1));
        self.remove(surplus(self.list().iter().map(Arc::as_ref), self.max_bytes(), |log| log.bytes));
    }

    fn remove<'a>(&self, logs: impl IntoIterator<Item = &'a TaskLog>) {
        for log in logs {
            self.logs.lock().remove(&log.container);
            delete(&self.dir.join(&log.container));
        }
    }

    fn used_bytes(&self) -> u64 {
        self.logs.lock().values().map(|log| log.bytes).sum()
    }

    fn max_bytes(&self) -> u64 {
        let configured = match *self.retention.lock() {
            Some(retention) if retention.max_age.is_zero() => 0,
            retention => retention.map_or(u64::MAX, |retention| retention.max_bytes),
        };
        Room::on(&self.containers_dir)
            .map_or(configured, |room| configured.min(share_of(&room, self.used_bytes())))
    }
}

/// What the archive may take of a disk: a quarter of the room that everything else leaves, and nothing well before the
/// node would refuse tasks.
fn share_of(room: &Room, used: u64) -> u64 {
    if room.available().inodes < room.at(Level::Short).inodes {
        return 0;
    }
    (room.free + used).saturating_sub((room.total / 25).min(2 << 30)) / 4
}

/// Deletes all but the log from a container's state directory, and returns the disk space of what is left. A log that
/// would take over half of the archive loses its oldest files.
fn strip(state_dir: &Path, container: &str, max_bytes: u64) -> io::Result<u64> {
    let json_file = Layout::Json.file(container, 0);
    let mut files = Vec::new();
    for entry in fs::read_dir(state_dir)? {
        let entry = entry?;
        match (entry.file_name().to_string_lossy().as_ref(), entry.file_type()?.is_dir()) {
            ("log", true) => files.extend(fs::read_dir(entry.path())?.flatten()),
            (name, false) if name.starts_with(&json_file) => files.push(entry),
            (_, true) => fs::remove_dir_all(entry.path())?,
            (_, false) => fs::remove_file(entry.path())?,
        }
    }
    // The newest file has no number.
    files.sort_by_key(|file| file.file_name().to_str()?.split('.').find_map(|part| part.parse::<u32>().ok()));
    let mut total = 0;
    let mut kept = 0;
    for file in files {
        // One that has just been compressed is gone.
        total += file.metadata().map_or(0, |found| found.size().next_multiple_of(4096));
        if total + OVERHEAD_BYTES <= if kept == 0 { max_bytes } else { max_bytes / 2 } {
            kept = total;
        } else {
            fs::remove_file(file.path())?;
        }
    }
    Ok(kept)
}

fn delete(dir: &Path) {
    if let Err(error) = crate::container::files::remove_dir(dir) {
        tracing::warn!(%error, "cannot delete the log of a removed task");
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    const WEEK: Duration = Duration::from_secs(7 * 86_400);

    fn add(archive: &LogArchive, container: &str, files: &[&str]) {
        let dir = archive.containers_dir.join(container);
        fs::create_dir_all(dir.join("log")).unwrap();
        files.iter().for_each(|name| fs::write(dir.join(name), vec![b'x'; 40_960]).unwrap());
        archive.add(TaskLog { container: container.to_owned(), ..TaskLog::default() }).unwrap();
    }

    #[test]
    fn only_logs_are_kept_and_damaged_or_expired_ones_go() {
        let data = tempfile::tempdir().unwrap();
        let archive = LogArchive::open(data.path().join("containers"));
        // The description is what a crash before the rename has left.
        add(&archive, "a", &["log/container.log", "hosts", DESCRIPTION]);
        add(&archive, "b", &["b-json.log"]);
        add(&archive, "silent", &["hosts"]);
        assert_eq!(archive.list().len(), 2);
        assert!(!archive.dir.join("a/hosts").exists() && !archive.containers_dir.join("a").exists());
        fs::write(archive.dir.join("b").join(DESCRIPTION), "{").unwrap();

        let reopened = LogArchive::open(archive.containers_dir.clone());
        assert_eq!(reopened.list(), archive.list()[..1]);
        for (max_age, left) in [(WEEK, 1), (Duration::ZERO, 0)] {
            *reopened.retention.lock() = Some(LogRetention { max_age, max_bytes: 1 << 20 });
            reopened.trim();
            assert_eq!(fs::read_dir(&archive.dir).unwrap().count(), left);
        }
    }

    /// Outside a runtime, where a timer or a blocking task would panic.
    #[test]
    fn an_empty_archive_runs_no_timer() {
        let data = tempfile::tempdir().unwrap();
        let archive = LogArchive::open(data.path().join("containers"));
        let mut trimming = pin!(LogArchive::keep_trimmed(Arc::downgrade(&archive)));
        let mut context = Context::from_waker(Waker::noop());
        assert!(trimming.as_mut().poll(&mut context).is_pending());
        drop(archive);
        assert!(trimming.poll(&mut context).is_ready());
    }

    #[tokio::test]
    async fn the_first_log_starts_the_trimming() {
        let data = tempfile::tempdir().unwrap();
        let archive = LogArchive::open(data.path().join("containers"));
        *archive.retention.lock() =
            Some(LogRetention { max_age: Duration::from_millis(1), max_bytes: 1 << 20 });
        tokio::spawn(LogArchive::keep_trimmed(Arc::downgrade(&archive)));
        tokio::task::yield_now().await;
        add(&archive, "a", &["a-json.log"]);
        assert_eq!(archive.list().len(), 1);
        let emptied = async {
            while !archive.list().is_empty() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), emptied).await.expect("the log expires");
    }

    #[test]
    fn a_large_log_keeps_its_end() {
        let data = tempfile::tempdir().unwrap();
        let archive = LogArchive::open(data.path().join("containers"));
        *archive.retention.lock() = Some(LogRetention { max_age: WEEK, max_bytes: 200_000 });
        let files = ["a-json.log", "a-json.log.1", "a-json.log.2.gz", "a-json.log.10.gz"];
        add(&archive, "a", &files);
        assert_eq!(files.map(|name| archive.dir.join("a").join(name).exists()), [true, true, false, false]);
    }

    #[test]
    fn the_archive_shrinks_to_nothing_as_the_disk_fills() {
        let share = |free: u64, used: u64| share_of(&Room { total: 1_000, free, ..Room::default() }, used);
        assert_eq!([share(440, 0), share(340, 100), share(40, 100), share(30, 10)], [100, 100, 25, 0]);

        let few_inodes = Room { total: 1_000, free: 900, last: 900, total_inodes: 1_000, free_inodes: 40 };
        assert_eq!(share_of(&few_inodes, 100), 0);
    }
}
