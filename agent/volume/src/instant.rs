//! A volume as it was at one instant, for a backup that reads it while its writers go on.
//!
//! restic reads only the files whose inode or ctime differ from those in the backup before. A copy of the files would differ
//! in all of them. So restic gets a [`View`]: a file system in memory that shows each file with the inode and ctime of the
//! live one, and takes its content from a snapshot, or from copies of the few files that were changing.

mod view;

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use disk::{Amount, Level, Room};

pub use self::view::{View, unmount_stale};
use crate::Error;
use crate::reflink::{Captured, Partial};
use crate::tool::{self, blocking};
use crate::tree::{self, Kind, Listed, Listing, Root, Time};

/// The copies of files begin at multiples of this.
const BLOCK_BYTES: u64 = 4096;

/// The names and attributes of a volume's files at one instant, and the way to their content.
#[derive(Debug)]
pub struct Instant {
    listing: Listing,
    content: Content,
}

#[derive(Debug)]
enum Content {
    Snapshot {
        root: Root,
        _files: Partial,
    },
    /// The files that the draft of the backup lacks are in `spool`, each at its offset. Nobody should ask for the others.
    Copies {
        live: Root,
        spool: File,
        offsets: HashMap<Vec<u8>, u64>,
    },
}

impl From<Captured> for Instant {
    fn from(Captured { replica, partial }: Captured) -> Self {
        Self { listing: replica.listing, content: Content::Snapshot { root: replica.root, _files: partial } }
    }
}

impl Instant {
    /// Whether a file may differ from what an earlier or later look shows under the same ctime.
    fn is_unsettled(&self, path: &[u8], listed: &Listed) -> bool {
        match &self.content {
            Content::Snapshot { .. } => !self.listing.is_settled(listed),
            Content::Copies { offsets, .. } => offsets.contains_key(path),
        }
    }

    /// Fills `buffer` from the byte `start` of a regular file.
    fn read(&self, path: &[u8], listed: &Listed, start: u64, buffer: &mut [u8]) -> io::Result<()> {
        let (live, spool, offsets) = match &self.content {
            Content::Snapshot { root, .. } => return root.read(path)?.read_exact_at(buffer, start),
            Content::Copies { live, spool, offsets } => (live, spool, offsets),
        };
        if let Some(offset) = offsets.get(path) {
            return spool.read_exact_at(buffer, offset + start);
        }

        let file = live.read_listed(path, listed)?;
        file.read_exact_at(buffer, start)?;
        if Time::ctime(&file.metadata()?) != listed.changed {
            return Err(io::Error::other("it has changed since the instant of the backup"));
        }
        Ok(())
    }
}

/// A directory without snapshots, as it was before the draft of a backup read it.
#[derive(Debug)]
pub struct Baseline {
    path: PathBuf,
    live: Root,
    listing: Listing,
}

impl Baseline {
    /// The sync makes the next write through a memory map change its file's ctime.
    pub async fn of(dir: &Path) -> Result<Self, Error> {
        let baseline = blocking("list", dir, |dir| {
            let live = Root::open(dir)?;
            let listing = Listing::read(&live, &Listing::default())?;
            Ok(Self { path: dir.to_owned(), live, listing })
        });
        let baseline = baseline.await?;

        tool::sync(dir).await?;
        Ok(baseline)
    }

    /// Copies the files that have changed since, to a file without a name beside the directory. Nothing may write meanwhile.
    ///
    /// # Errors
    /// Before it copies anything, if that would make the disk short of room.
    pub async fn capture(self) -> Result<Instant, Error> {
        let beside = self.path.parent().unwrap_or(&self.path).to_owned();
        blocking("copy the changed files to", &beside, move |beside| {
            let listing = Listing::read(&self.live, &self.listing)?;
            view::check_showable(&listing)?;
            let changed = self.changed_files(&listing);

            let needed =
                changed.iter().map(|(_, listed)| listed.allocated_bytes).fold(0, u64::saturating_add);
            let room = Room::on(beside)?;
            if !room.has(room.at(Level::AboveTrash).plus(Amount::bytes(needed))) {
                return Err(io::ErrorKind::StorageFull.into());
            }

            let spool = tempfile::tempfile_in(beside)?;
            let mut offsets = HashMap::new();
            let mut end: u64 = 0;
            for (path, listed) in changed {
                let size = listed.entry.size;
                let offset = end;
                end = end.saturating_add(size.next_multiple_of(BLOCK_BYTES));

                spool.set_len(end)?;
                tree::copy_sparse(&self.live.read_listed(path, listed)?, size, &spool, offset)?;
                offsets.insert(path.clone(), offset);
            }
            Ok(Instant { listing, content: Content::Copies { live: self.live, spool, offsets } })
        })
        .await
    }

    /// Each by its first name. A file that the draft lacks under any of its names counts.
    fn changed_files<'a>(&self, now: &'a Listing) -> Vec<(&'a Vec<u8>, &'a Listed)> {
        let mut changed = std::collections::BTreeMap::new();
        for (path, listed) in &now.entries {
            let first_name = match &listed.entry.kind {
                _ if self.listing.unchanged(path, listed).is_some() => continue,
                Kind::File => path,
                Kind::HardLink(first) => first,
                _ => continue,
            };
            changed.extend(now.entries.get_key_value(first_name));
        }
        changed.into_iter().collect()
    }
}
