//! What interrupted ingests leave: the first bytes of a blob, in `partial/<digest>`. The file is written in place, so that
//! a process that is killed need not do anything for it to be found again. Nothing is fsynced: after a power cut it
//! may hold anything, which the digest of the whole blob tells.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::local::store;
use super::{ContentError, Digest};

/// The partial blobs of a store. Clones share their state.
#[derive(Debug, Clone)]
pub(super) struct Partials {
    directory: PathBuf,
    /// Those that an ingest goes on with.
    busy: Arc<Mutex<BTreeSet<Digest>>>,
}

/// The exclusive right to resume a partial blob.
#[derive(Debug)]
pub(super) struct Claim {
    partials: Partials,
    digest: Digest,
}

impl Partials {
    pub(super) fn open(root: &Path) -> Result<Self, ContentError> {
        let directory = root.join("partial");
        let made = DirBuilder::new().recursive(true).mode(0o700).create(&directory);
        made.map_err(|fault| store(&directory, &fault))?;
        Ok(Self { directory, busy: Arc::default() })
    }

    /// The file to go on with, its path and length; `None` while somebody else does. What is longer than the blob can
    /// be is no beginning of it.
    pub(super) fn claim(
        &self,
        digest: &Digest,
        size: u64,
    ) -> Result<Option<(Claim, PathBuf, File, u64)>, ContentError> {
        if !self.busy().insert(digest.clone()) {
            return Ok(None);
        }
        // From here on it is let go by its drop.
        let claim = Claim { partials: self.clone(), digest: digest.clone() };
        let path = self.path(digest);
        let open = || -> io::Result<(File, u64)> {
            let options = OpenOptions::new().read(true).write(true).create(true).mode(0o600).clone();
            let file = options.open(&path)?;
            let length = file.metadata()?.len();
            if length > size {
                file.set_len(0)?;
                return Ok((file, 0));
            }
            Ok((file, length))
        };
        let (file, length) = open().map_err(|fault| store(&path, &fault))?;
        Ok(Some((claim, path, file, length)))
    }

    pub(super) fn list(&self) -> Result<Vec<(Digest, u64)>, ContentError> {
        let failed = |fault: io::Error| store(&self.directory, &fault);
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.directory).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            // A foreign file in here is no partial blob, and neither is one that is gone by now.
            let digest = entry.file_name().to_string_lossy().parse::<Digest>();
            if let (Ok(digest), Ok(metadata)) = (digest, entry.metadata()) {
                found.push((digest, metadata.len()));
            }
        }
        found.sort();
        Ok(found)
    }

    pub(super) fn forget(&self, digest: &Digest) -> Result<bool, ContentError> {
        let busy = self.busy();
        if busy.contains(digest) {
            return Ok(false);
        }
        let path = self.path(digest);
        match fs::remove_file(&path) {
            Ok(()) => Ok(true),
            Err(fault) if fault.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(fault) => Err(store(&path, &fault)),
        }
    }

    fn path(&self, digest: &Digest) -> PathBuf {
        self.directory.join(digest.to_string())
    }

    /// Data behind this lock is valid between any two statements.
    fn busy(&self) -> MutexGuard<'_, BTreeSet<Digest>> {
        self.busy.lock()
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.partials.busy().remove(&self.digest);
    }
}
