//! The one thread that writes: it takes what has queued up, applies it, flushes and syncs once, then answers all.
//!
//! Fed by the queue in [`super::Records`]; ends when the last handle is dropped, or when asked to. It owns the lock
//! on the directory. After a failed write sled takes no other. If a full disk was the reason, the database is opened again once there
//! is room, and set to what was acknowledged. Any other failure is final: afterwards nobody knows what is on the disk.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use disk::Reserve;
use parking_lot::RwLock;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::sync::Syncer;
use super::{Durability, RecordsError, lock};

/// Requests that share one flush at most; more wait for the next, so the first of a long queue is not kept waiting.
const MAX_GROUP: usize = 256;
/// How long a volatile write may stay in memory.
const LAZY: Duration = Duration::from_millis(500);
/// sled's page cache. The records of a host are small, and the agent's memory is budgeted.
const CACHE_BYTES: u64 = 4 << 20;
/// Pieces that are kept for a full disk.
const RESERVE: u8 = 8;
/// How long sled's own threads may hold the lock of a database that was dropped.
const UNLOCK: Duration = Duration::from_secs(2);

/// Where the database is for as long as it is open.
pub(super) type Slot = Arc<RwLock<Option<sled::Db>>>;

/// One write; `None` removes the key.
#[derive(Debug)]
pub(super) struct Operation {
    pub(super) key: Vec<u8>,
    pub(super) value: Option<sled::IVec>,
}

/// Writes that belong together, and who waits for them.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) operations: Vec<Operation>,
    pub(super) durability: Durability,
    pub(super) done: oneshot::Sender<Result<(), RecordsError>>,
    pub(super) _permit: OwnedSemaphorePermit,
}

#[derive(Debug)]
pub(super) enum Message {
    Write(Request),
    Close(oneshot::Sender<()>),
}

/// Why no write is taken.
struct Failure {
    error: RecordsError,
    is_disk_full: bool,
}

pub(super) struct Writer {
    dir: PathBuf,
    slot: Slot,
    syncer: Syncer,
    reserve: Reserve,
    /// When volatile writes have to be on the disk.
    due: Option<Instant>,
    /// The last acknowledged value of each key that was written since the last sync.
    unsynced: BTreeMap<Vec<u8>, Option<sled::IVec>>,
    failed: Option<Failure>,
    /// Released last, when everything above is closed.
    lock: File,
}

impl Writer {
    /// Locks, opens or creates, and syncs the directory entries. Blocking.
    pub(super) fn open(dir: &Path) -> Result<Self, RecordsError> {
        let failed = |reason: String| RecordsError::Open { dir: dir.to_path_buf(), reason };
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(dir)
            .map_err(|fault| failed(fault.to_string()))?;
        let lock = lock::take(dir)?;
        let reserve = Reserve::open(dir.join("reserve"), RESERVE);
        let database = open_database(dir).map_err(|fault| failed(fault.to_string()))?;
        let syncer = Syncer::new(&dir.join("sled")).map_err(|fault| failed(fault.to_string()))?;
        let slot = Arc::new(RwLock::new(Some(database)));
        let unsynced = BTreeMap::new();
        Ok(Self { dir: dir.to_path_buf(), slot, syncer, reserve, due: None, unsynced, failed: None, lock })
    }

    /// Where readers find the database.
    pub(super) fn database(&self) -> Slot {
        Arc::clone(&self.slot)
    }

    /// How often acknowledged writes were brought to the disk.
    pub(super) fn syncs(&self) -> Arc<AtomicU64> {
        self.syncer.count()
    }

    /// Serves the queue until it ends.
    pub(super) fn run(mut self, messages: &Receiver<Message>) {
        let mut closing = None;
        while closing.is_none() {
            let Some(first) = self.next(messages) else { break };
            let mut group = Vec::new();
            let mut message = Some(first);
            while let Some(current) = message.take() {
                match current {
                    Message::Write(request) => group.push(request),
                    Message::Close(done) => closing = Some(done),
                }
                if closing.is_none() && group.len() < MAX_GROUP {
                    message = messages.try_recv().ok();
                }
            }
            self.perform(group);
        }
        self.close();
        if let Some(done) = closing {
            // Nobody waiting any more is fine.
            let _ = done.send(());
        }
    }

    /// The next message; syncs lazily written records when their time has come. `None` when all handles are gone.
    fn next(&mut self, messages: &Receiver<Message>) -> Option<Message> {
        loop {
            let Some(due) = self.due else { return messages.recv().ok() };
            match messages.recv_timeout(due.saturating_duration_since(Instant::now())) {
                Ok(message) => return Some(message),
                Err(RecvTimeoutError::Disconnected) => return None,
                Err(RecvTimeoutError::Timeout) => {
                    // A failure is kept and answers the next write.
                    let _ = self.sync();
                }
            }
        }
    }

    fn perform(&mut self, group: Vec<Request>) {
        self.reserve.make_room();
        self.recover();
        let mut applied = Vec::with_capacity(group.len());
        for request in group {
            match self.apply(&request.operations) {
                Ok(()) => applied.push(request),
                Err(fault) => {
                    // The caller may have stopped waiting; here and below that is its own business.
                    let _ = request.done.send(Err(fault));
                }
            }
        }
        let wanted = applied.iter().any(|request| request.durability == Durability::Synced);
        let outcome = if wanted { self.sync() } else { Ok(()) };
        for Request { operations, done, .. } in applied {
            if !wanted {
                self.due.get_or_insert_with(|| Instant::now() + LAZY);
                self.unsynced.extend(operations.into_iter().map(|one| (one.key, one.value)));
            }
            let _ = done.send(outcome.clone());
        }
    }

    fn apply(&mut self, operations: &[Operation]) -> Result<(), RecordsError> {
        let database = self.writable()?;
        for Operation { key, .. } in operations {
            if !self.unsynced.contains_key(key) {
                let before = database.get(key).map_err(|fault| self.fail(&fault))?;
                self.unsynced.insert(key.clone(), before);
            }
        }
        let batch = batch(operations.iter().map(|one| (&one.key, &one.value)));
        database.apply_batch(batch).map_err(|fault| self.fail(&fault))
    }

    fn sync(&mut self) -> Result<(), RecordsError> {
        self.due = None;
        self.writable()?.flush().map_err(|fault| self.fail(&fault))?;
        self.syncer.after_flush().map_err(|fault| self.fail(&fault.into()))?;
        self.unsynced.clear();
        Ok(())
    }

    fn writable(&self) -> Result<sled::Db, RecordsError> {
        match &self.failed {
            Some(failure) => Err(failure.error.clone()),
            None => self.slot.read().clone().ok_or(RecordsError::Closed),
        }
    }

    fn fail(&mut self, fault: &sled::Error) -> RecordsError {
        let is_disk_full = matches!(fault, sled::Error::Io(cause)
            if matches!(cause.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded));
        let reason = match is_disk_full {
            true => "no space left on device; free some space and try again".to_owned(),
            false => format!("{fault}; check the disk and restart the agent"),
        };
        let error = RecordsError::Write { dir: self.dir.clone(), reason };
        tracing::error!(%error, "cannot write the agent's records");
        self.failed = Some(Failure { error: error.clone(), is_disk_full });
        error
    }

    /// Opens the database again if a full disk had stopped it and there is room now. Until then the old one still serves reads.
    fn recover(&mut self) {
        if !self.failed.as_ref().is_some_and(|failure| failure.is_disk_full)
            || disk::refuses_writes(&self.dir)
        {
            return;
        }
        match self.reopen() {
            Ok(()) => {
                self.failed = None;
                if self.sync().is_ok() {
                    tracing::info!("the disk has free space again; the agent's records are writable");
                }
            }
            Err(error) => tracing::warn!(%error, "cannot reopen the agent's records; the next write retries"),
        }
    }

    /// Readers wait meanwhile.
    fn reopen(&self) -> sled::Result<()> {
        let mut slot = self.slot.write();
        *slot = None;
        let database = open_database(&self.dir)?;
        slot.insert(database).apply_batch(batch(self.unsynced.iter()))
    }

    fn close(mut self) {
        self.recover();
        // Errors were logged by fail(), and there is nobody left to tell.
        let _ = self.sync();
        self.slot.write().take();
        drop(self.lock);
    }
}

fn batch<'a>(values: impl Iterator<Item = (&'a Vec<u8>, &'a Option<sled::IVec>)>) -> sled::Batch {
    let mut batch = sled::Batch::default();
    for (key, value) in values {
        match value {
            Some(value) => batch.insert(key.as_slice(), value),
            None => batch.remove(key.as_slice()),
        }
    }
    batch
}

fn open_database(dir: &Path) -> sled::Result<sled::Db> {
    let path = dir.join("sled");
    remove_begun(&path)?;
    let config = sled::Config::new()
        .path(&path)
        .cache_capacity(CACHE_BYTES)
        .mode(sled::Mode::LowSpace)
        // Only this thread flushes, so that every flush is followed by its sync.
        .flush_every_ms(None);
    let deadline = Instant::now() + UNLOCK;
    let database = loop {
        match config.open() {
            // How sled reports that its file is still locked.
            Err(sled::Error::Io(cause)) if cause.kind() == ErrorKind::Other && Instant::now() < deadline => {
                std::thread::sleep(Duration::from_millis(20));
            }
            opened => break opened?,
        }
    };
    database.flush()?;
    Ok(database)
}

/// Removes snapshots that sled began and could not write: it would take an empty one for a damaged database.
fn remove_begun(path: &Path) -> std::io::Result<()> {
    let entries = match std::fs::read_dir(path) {
        Err(fault) if fault.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let file = entry?.path();
        if file.extension().is_some_and(|end| end == "generating") {
            std::fs::remove_file(file)?;
        }
    }
    Ok(())
}
