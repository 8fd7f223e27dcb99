//! Keeps the agent's own work from filling the disk: restores, imports, clones, copies, pulls and builds.
//!
//! Such work runs in [`Space::run`]. It is refused if it would not leave enough free, and stopped if the disk gets there
//! while it writes. Caches give way to it, and the trash never does. [`disk::Level`] has the figures.

use std::fmt;
use std::path::Path;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use disk::{Amount, Level, Room};
use parking_lot::Mutex;
use tokio::time::Instant;

/// The disk is checked often enough for a writer that is this fast.
const MAX_BYTES_PER_MS: u64 = 2 << 20;
const MAX_INODES_PER_MS: u64 = 100;
const MIN_PAUSE_MS: u64 = 10;
const MAX_PAUSE_MS: u64 = 2000;
/// After this time, stopped work has released its caches.
const RELEASE_TIME: Duration = Duration::from_secs(2);
/// After this time, what stopped work has written is taken to be deleted.
const CLEANUP_TIME: Duration = Duration::from_secs(10);

/// The stores that share the disk.
pub trait Stores: Send + Sync {
    /// Whether the trash has entries on the file system of `dir`.
    fn has_trash_on(&self, dir: &Path) -> bool;

    /// Deletes caches and unused images until `wanted` is free on the file system of `dir`, or none are left.
    fn free_caches(&self, dir: &Path, wanted: Amount) -> Pin<Box<dyn Future<Output = ()> + Send>>;
}

/// Work that writes to the disk.
#[derive(Debug, Clone, Copy)]
pub struct Work<'a> {
    /// For messages, such as `the restore of volume db`.
    pub what: &'a str,
    /// A directory on the file system that it writes to.
    pub dir: &'a Path,
    /// The least that the work needs.
    pub needs: Amount,
    /// The work replaces a volume, whose old data then has to stay in the trash.
    pub fills_trash: bool,
}

impl<'a> Work<'a> {
    /// Work of unknown size that replaces nothing.
    pub fn new(what: &'a str, dir: &'a Path) -> Self {
        Self { what, dir, needs: Amount::default(), fills_trash: false }
    }
}

/// Work was refused or stopped, because the disk has too little room.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NoRoom {
    what: String,
    /// `None` if the work had begun, and was stopped.
    needs: Option<Amount>,
    /// What must stay free.
    floor: Amount,
    room: Room,
    has_trash: bool,
}

impl fmt::Display for NoRoom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lacks = self.room.lacks(self.floor.plus(self.needs.unwrap_or_default()));
        let show = |amount: Amount| {
            if lacks.bytes == 0 {
                format!("{} inodes", amount.inodes)
            } else {
                format!("{} MiB", amount.bytes.div_ceil(1 << 20))
            }
        };
        let what = &self.what;
        let floor = show(self.floor);
        let spare = self.room.available().minus(self.floor);

        match self.needs {
            None => {
                write!(f, "{what} was stopped: the disk has no space left but {floor} for running services")?;
            }
            Some(needs) if self.room.has(self.floor) => write!(
                f,
                "the disk has no room for {what}: it needs {}, and only {} can be spared, since {floor} stay free for running services",
                show(needs),
                show(spare)
            )?,
            Some(_) => write!(
                f,
                "the disk has no room for {what}: there is no space left beyond the {floor} that stay free for running services"
            )?,
        }
        if self.has_trash {
            write!(
                f,
                "; the trash does not give way by itself: see `ctl volume trash` and `ctl volume purge`"
            )
        } else {
            write!(f, "; see `ctl system df` for what to remove, or use another node")
        }
    }
}

impl std::error::Error for NoRoom {}

/// The disk of one engine. Clones share everything.
#[derive(Clone, Default)]
pub struct Space(Arc<Shared>);

#[derive(Default)]
struct Shared {
    stores: OnceLock<Box<dyn Stores>>,
    running: AtomicUsize,
    stopped_at: Mutex<Option<Instant>>,
}

impl fmt::Debug for Space {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Space").field("running", &self.0.running).finish_non_exhaustive()
    }
}

/// Counts work for as long as it runs.
struct Running<'a>(&'a AtomicUsize);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Space {
    /// Names the stores, once. Until then no work is refused or stopped.
    pub fn set_stores(&self, stores: impl Stores + 'static) {
        self.0.stores.get_or_init(|| Box::new(stores));
    }

    /// Whether work is writing, or was stopped so recently that its files may still be there.
    pub fn has_own_work(&self) -> bool {
        let is_cleaning_up = self.0.stopped_at.lock().is_some_and(|at| at.elapsed() < CLEANUP_TIME);
        is_cleaning_up || self.0.running.load(Ordering::Relaxed) != 0
    }

    /// Fails if work does not fit as the disk is now. It deletes nothing.
    pub fn check(&self, work: Work<'_>) -> Result<(), Box<NoRoom>> {
        // A disk that does not tell its size refuses nothing.
        let (Some(stores), Ok(room)) = (self.0.stores.get(), Room::on(work.dir)) else { return Ok(()) };
        judge(work, room, stores.has_trash_on(work.dir))
    }

    /// Fails if work does not fit, even after caches have given way.
    pub async fn admit(&self, work: Work<'_>) -> Result<(), Box<NoRoom>> {
        let Err(refusal) = self.check(work) else { return Ok(()) };
        if work.needs.bytes > refusal.room.total {
            return Err(refusal);
        }

        // An error means that the runtime is shutting down.
        let _ = self.free_caches(work.dir, work.needs.plus(refusal.floor), Duration::ZERO).await;
        self.check(work)
    }

    /// Admits work and runs it. `write` is dropped if the disk gets too full meanwhile.
    pub async fn run<T>(&self, work: Work<'_>, write: impl Future<Output = T>) -> Result<T, Box<NoRoom>> {
        self.admit(work).await?;
        self.0.running.fetch_add(1, Ordering::Relaxed);
        let _running = Running(&self.0.running);

        let stop = tokio::select! {
            biased;
            done = write => return Ok(done),
            stop = self.watch(work) => stop,
        };

        *self.0.stopped_at.lock() = Some(Instant::now());
        // Nobody knows how much the work would have needed, so the next attempt gets all that there is.
        drop(self.free_caches(work.dir, Amount::MAX, RELEASE_TIME));
        Err(stop)
    }

    /// Returns when running work has to stop.
    async fn watch(&self, work: Work<'_>) -> Box<NoRoom> {
        let work = Work { needs: Amount::default(), ..work };
        let mut has_freed_caches = false;
        loop {
            if let Err(refusal) = self.check(work) {
                return Box::new(NoRoom { needs: None, ..*refusal });
            }
            let Ok(room) = Room::on(work.dir) else { return std::future::pending().await };

            if room.is_below(Level::Short) && !has_freed_caches {
                has_freed_caches = true;
                drop(self.free_caches(work.dir, room.at(Level::Filling), Duration::ZERO));
            }
            let next = if room.is_below(Level::AboveTrash) { Level::Last } else { Level::AboveTrash };
            tokio::time::sleep(time_to_reach(&room, next)).await;
        }
    }

    /// In a task of its own, so that it does not end halfway with the work that asked for it.
    fn free_caches(&self, dir: &Path, wanted: Amount, delay: Duration) -> tokio::task::JoinHandle<()> {
        let freeing = self.0.stores.get().map(|stores| stores.free_caches(dir, wanted));
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            if let Some(freeing) = freeing {
                freeing.await;
            }
        })
    }
}

/// How long a disk can go unchecked before a fast writer may have taken it to a level.
pub fn time_to_reach(room: &Room, level: Level) -> Duration {
    let spare = room.available().minus(room.at(level));
    let ms = (spare.bytes / MAX_BYTES_PER_MS).min(spare.inodes / MAX_INODES_PER_MS);
    Duration::from_millis(ms.clamp(MIN_PAUSE_MS, MAX_PAUSE_MS))
}

fn judge(work: Work<'_>, room: Room, has_trash: bool) -> Result<(), Box<NoRoom>> {
    let floor = room.at(if has_trash || work.fills_trash { Level::AboveTrash } else { Level::Last });
    if room.has(work.needs.plus(floor)) {
        return Ok(());
    }
    Err(Box::new(NoRoom { what: work.what.to_owned(), needs: Some(work.needs), floor, room, has_trash }))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn disk(free_mib: u64) -> Room {
        Room { total: 1000 * MIB, free: free_mib * MIB, last: 0, total_inodes: 1000, free_inodes: 500 }
    }

    fn restore(needs: Amount) -> Work<'static> {
        Work { needs, ..Work::new("the restore", Path::new("/")) }
    }

    #[test]
    fn work_leaves_more_free_when_there_is_or_will_be_a_trash() {
        let work = restore(Amount::bytes(480 * MIB));
        assert_eq!(judge(work, disk(500), false), Ok(()));

        assert!(judge(work, disk(500), true).is_err());
        assert!(judge(Work { fills_trash: true, ..work }, disk(500), false).is_err());
        assert_eq!(judge(work, disk(510), true), Ok(()));
    }

    #[test]
    fn a_refusal_has_the_figures_and_names_the_way_on() {
        let refusal = |needs, free_mib, has_trash| {
            judge(restore(needs), disk(free_mib), has_trash).unwrap_err().to_string()
        };

        let bytes = refusal(Amount::bytes(480 * MIB), 500, true);
        assert!(bytes.contains("it needs 480 MiB, and only 470 MiB can be spared"), "{bytes}");
        assert!(bytes.contains("ctl volume purge"), "{bytes}");

        let inodes = refusal(Amount { bytes: 0, inodes: 600 }, 500, false);
        assert!(inodes.contains("it needs 600 inodes, and only 490 inodes"), "{inodes}");
        assert!(inodes.contains("ctl system df"), "{inodes}");

        assert!(refusal(Amount::default(), 5, false).contains("no space left beyond the 10 MiB"));
    }

    #[test]
    fn the_fuller_a_disk_the_more_often_it_is_checked() {
        let pause = |free| {
            let room = Room { total: 100 << 30, free, ..Room::default() };
            time_to_reach(&room, Level::Full).as_millis()
        };
        assert_eq!([pause(50 << 30), pause(2 << 30), pause(0)], [2000, 512, 10]);
    }
}
