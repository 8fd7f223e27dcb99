//! The sizes of named volumes. The kernel knows those with a size limit. The others are walked in the background, the more
//! rarely the longer that takes. Volumes of plugins and devices are left out: they may be remote, and may hang.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use agent_engine::Engine;
use agent_engine::volume::Role;
use disk::Room;
use parking_lot::Mutex;

/// All walks together take about one part in so many of the time.
const PAUSE_FACTOR: f64 = 1000.0;
const MIN_PAUSE: Duration = Duration::from_secs(15);
const MAX_PAUSE: Duration = Duration::from_secs(6 * 3600);

#[derive(Debug, Clone, Copy)]
pub(crate) struct Size {
    pub(crate) bytes: u64,
    pub(crate) limit_bytes: Option<u64>,
}

/// Clones share what was measured.
#[derive(Debug, Clone)]
pub(crate) struct VolumeSizes {
    engine: Engine,
    walks: Arc<Mutex<Walks>>,
}

/// A volume's directory, and when it was created: a new volume may have the name of a removed one.
type Directory = (PathBuf, u64);

#[derive(Debug, Default)]
struct Walks {
    last: BTreeMap<Directory, Walk>,
    /// Not one of tokio's, for which the agent would wait when it exits.
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug, Clone, Copy)]
struct Walk {
    bytes: Option<u64>,
    again_at: Instant,
}

impl VolumeSizes {
    pub(super) fn new(engine: Engine) -> Self {
        Self { engine, walks: Arc::default() }
    }

    /// The last known sizes, by name. Blocks, but waits for no walk.
    pub(crate) fn read(&self) -> BTreeMap<String, Size> {
        let store = self.engine.volume_store();
        let mut sizes = BTreeMap::new();
        let mut directories = BTreeMap::new();
        for volume in store.list().into_iter().filter(|volume| !volume.anonymous) {
            let Some(stored) = store.stored(&volume.name) else { continue };
            if !stored.is_movable() || stored.mark.is_some_and(|mark| mark.role != Role::Live) {
                continue;
            }
            if stored.is_image {
                let limit_bytes = stored.image.size();
                sizes.extend(stored.image.used().map(|bytes| (volume.name, Size { bytes, limit_bytes })));
            } else if let Some(room) = volume.options.get("size").and_then(|_| Room::on(&stored.data).ok())
                // A directory with a project quota looks like a smaller file system.
                && stored.dir.parent().and_then(|all| Room::on(all).ok()).is_some_and(|disk| room.total < disk.total)
            {
                sizes.insert(volume.name, Size::from(room));
            } else {
                directories.insert((stored.data, volume.created_at_ms), volume.name);
            }
        }
        let factor = PAUSE_FACTOR * directories.len() as f64;
        let mut walks = self.walks.lock();
        walks.last.retain(|directory, _| directories.contains_key(directory));
        let mut due = Vec::new();
        for (directory, name) in directories {
            let last = walks.last.get(&directory);
            sizes.extend(
                last.and_then(|walk| walk.bytes).map(|bytes| (name, Size { bytes, limit_bytes: None })),
            );
            due.extend(last.is_none_or(|walk| walk.again_at <= Instant::now()).then_some(directory));
        }
        if !due.is_empty() && walks.thread.as_ref().is_none_or(JoinHandle::is_finished) {
            let results = Arc::clone(&self.walks);
            let thread = std::thread::Builder::new().name("volume-sizes".into());
            // If it does not start, the next call tries again.
            walks.thread = thread.spawn(move || walk(due, factor, &results)).ok();
        }
        sizes
    }
}

fn walk(directories: Vec<Directory>, pause_factor: f64, results: &Mutex<Walks>) {
    for directory in directories {
        let began = Instant::now();
        let bytes = agent_engine::snapshot::size::of(&directory.0).ok();
        let pause = began.elapsed().mul_f64(pause_factor).clamp(MIN_PAUSE, MAX_PAUSE);
        results.lock().last.insert(directory, Walk { bytes, again_at: Instant::now() + pause });
    }
}

impl From<Room> for Size {
    fn from(room: Room) -> Self {
        Self { bytes: room.total.saturating_sub(room.free), limit_bytes: Some(room.total) }
    }
}
