//! A controller's directory of ring files, within a limit of size. Every call blocks. No failure leaves this file: it
//! is logged, and becomes a gap.
//!
//! A file is removed to make room or because it is damaged, never for its age: a clock that jumps ahead deletes nothing.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use proto::v1::UsageKind;
use sha2::{Digest as _, Sha256};

use super::Key;
use super::figures::{Figures, Point};
use super::ring::{Ring, file_bytes};

/// The size of all history files together, in whole blocks.
pub(super) const MAX_BYTES: u64 = 195_000_000;
const BLOCK_BYTES: u64 = 4096;
/// The last free space is left to the Raft log.
const MIN_FREE_BYTES: u64 = 64 << 20;
/// An object that was sampled this recently keeps its file. Otherwise too many objects would evict each other in turn.
const MIN_IDLE_MS: u64 = 600_000;
const WARNING_INTERVAL: Duration = Duration::from_secs(3600);

#[derive(Debug)]
pub(super) struct History {
    directory: PathBuf,
    max_bytes: u64,
    used_bytes: u64,
    /// Each file's [`Ring::latest_ms`].
    latest: BTreeMap<Key, u64>,
    warned: Option<Instant>,
}

fn disk_bytes(key: &Key) -> u64 {
    file_bytes(key).next_multiple_of(BLOCK_BYTES)
}

fn is_damage(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof | ErrorKind::NotFound)
}

impl History {
    pub(super) fn load(directory: &Path, max_bytes: u64, now_ms: u64) -> Self {
        let mut history = Self {
            directory: directory.to_owned(),
            max_bytes,
            used_bytes: 0,
            latest: BTreeMap::new(),
            warned: None,
        };
        let paths = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
        for path in paths.filter(|path| path.is_file() && path.extension().is_some_and(|end| end == "ring")) {
            match Ring::check(&path, now_ms) {
                Ok(ring) if history.path(&ring.key) == path => history.note(ring),
                Err(error) if !is_damage(&error) => history.warn(&error),
                _ => {
                    tracing::warn!(file = %path.display(), "removing a damaged file of the usage history");
                    let _ = fs::remove_file(path);
                }
            }
        }
        history
    }

    /// Returns false if the disk had no room for any of it.
    pub(super) fn append(&mut self, at_ms: u64, sums: &BTreeMap<Key, Figures>) -> bool {
        if !self.has_room() {
            return false;
        }
        // If not all fit, the cluster and its nodes do.
        let mut sums: Vec<_> = sums.iter().collect();
        sums.sort_by_key(|(key, _)| !matches!(key.kind, UsageKind::Cluster | UsageKind::Node));
        for (key, figures) in sums {
            self.change(key, at_ms, |ring| ring.append(at_ms, *figures));
        }
        true
    }

    /// See [`Ring::import`].
    pub(super) fn import(&mut self, key: &Key, tier: usize, points: &[Point], now_ms: u64) {
        if !points.is_empty() && self.has_room() {
            self.change(key, now_ms, |ring| ring.import(tier, points));
        }
    }

    pub(super) fn names(&self, kind: UsageKind) -> Vec<String> {
        self.latest.keys().filter(|key| key.kind == kind).map(|key| key.name.clone()).collect()
    }

    /// See [`Ring::read`].
    pub(super) fn read(&mut self, key: &Key, tier: usize, range: &Range<u64>) -> Vec<Point> {
        let Some(latest) = self.latest.get(key).filter(|latest| **latest >= range.start) else {
            return Vec::new();
        };
        let points = Ring::open(&self.path(key), key, *latest).and_then(|ring| ring.read(tier, range));
        points.inspect_err(|error| self.failed(key, error)).unwrap_or_default()
    }

    fn change(&mut self, key: &Key, now_ms: u64, change: impl FnOnce(&mut Ring) -> io::Result<()>) {
        let path = self.path(key);
        let ring = match self.latest.get(key) {
            Some(latest) => Ring::open(&path, key, *latest),
            None => self.evict_for(key, now_ms).and_then(|()| Ring::create(&path, key)),
        };
        let changed = ring.and_then(|mut ring| {
            let changed = change(&mut ring);
            self.note(ring);
            changed
        });
        if let Err(error) = changed {
            self.failed(key, &error);
        }
    }

    /// Removes the files of the objects that have been gone the longest, until one for `key` fits.
    fn evict_for(&mut self, key: &Key, now_ms: u64) -> io::Result<()> {
        while self.used_bytes + disk_bytes(key) > self.max_bytes {
            let idle = self.latest.iter().map(|(key, latest)| (latest.abs_diff(now_ms), key));
            let Some((_, oldest)) = idle.filter(|(idle_ms, _)| *idle_ms > MIN_IDLE_MS).max() else {
                let megabytes = self.max_bytes / 1_000_000;
                return Err(io::Error::other(format!("no room for {} within its {megabytes} MB", key.name)));
            };
            self.remove(&oldest.clone());
        }
        Ok(())
    }

    fn has_room(&mut self) -> bool {
        let made = DirBuilder::new().recursive(true).mode(0o700).create(&self.directory);
        let error = match made.and_then(|()| disk::Room::on(&self.directory)) {
            Ok(room) if room.has(disk::Amount { bytes: MIN_FREE_BYTES, ..room.at(disk::Level::Last) }) => {
                return true;
            }
            Ok(_) => io::Error::other("the disk is almost full"),
            Err(error) => error,
        };
        self.warn(&error);
        false
    }

    /// Names of objects can be long and have slashes, so a file is named by a hash.
    fn path(&self, key: &Key) -> PathBuf {
        let kind = key.kind.as_str_name().trim_start_matches("USAGE_KIND_").to_ascii_lowercase();
        self.directory.join(format!("{kind}-{}.ring", hex::encode(&Sha256::digest(&key.name)[..16])))
    }

    fn note(&mut self, ring: Ring) {
        let bytes = disk_bytes(&ring.key);
        if self.latest.insert(ring.key, ring.latest_ms).is_none() {
            self.used_bytes += bytes;
        }
    }

    fn remove(&mut self, key: &Key) {
        if self.latest.remove(key).is_some() {
            self.used_bytes -= disk_bytes(key);
            let _ = fs::remove_file(self.path(key));
        }
    }

    fn failed(&mut self, key: &Key, error: &io::Error) {
        if is_damage(error) {
            self.remove(key);
        }
        self.warn(error);
    }

    fn warn(&mut self, error: &io::Error) {
        if self.warned.is_none_or(|warned| warned.elapsed() > WARNING_INTERVAL) {
            self.warned = Some(Instant::now());
            tracing::warn!(%error, directory = %self.directory.display(), "the usage history will have gaps");
        }
    }
}
