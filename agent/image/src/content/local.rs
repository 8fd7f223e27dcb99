//! Content in a directory, laid out as an OCI image layout does: `blobs/<algorithm>/<hex>`, arriving ones in `ingest/`, those
//! that may be gone on with in `partial/`.
//!
//! A blob is fsynced, then renamed into place, then its directory is fsynced: after a power cut a name stands for all
//! of its bytes or does not exist. What lies in `ingest/` at open is left over from a crash and is removed.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, BufReader, Read, Seek as _, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::partials::{Claim, Partials};
use super::{Algorithm, ContentError, ContentStore, Digest, Expected, Hasher, Ingest};

/// Bytes that are read at a time.
const PIECE: usize = 256 << 10;

/// The content store of an agent. Clones share the directory.
#[derive(Debug, Clone)]
pub struct LocalContent {
    root: PathBuf,
    /// Numbers the files in `ingest/`, which only this process uses.
    next: Arc<AtomicU64>,
    partials: Partials,
}

#[derive(Debug)]
struct LocalIngest {
    root: PathBuf,
    path: PathBuf,
    file: File,
    expected: Expected,
    hasher: Hasher,
    received: u64,
    /// Bytes of an earlier ingest that have not been replayed yet.
    kept: u64,
    /// Whoever comes next may go on with what is here, unless it is spoiled.
    claim: Option<Claim>,
    spoiled: bool,
    finished: bool,
}

impl LocalContent {
    /// Opens the store in `root`, creating it if needed, and removes what a crash left half-made.
    pub fn open(root: impl AsRef<Path>) -> Result<Self, ContentError> {
        let root = root.as_ref().to_path_buf();
        let ingest = root.join("ingest");
        for dir in [blob_dir(&root, Algorithm::Sha256), blob_dir(&root, Algorithm::Sha512), ingest.clone()] {
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(&dir)
                .map_err(|fault| store(&dir, &fault))?;
        }
        for entry in fs::read_dir(&ingest).map_err(|fault| store(&ingest, &fault))? {
            let path = entry.map_err(|fault| store(&ingest, &fault))?.path();
            fs::remove_file(&path).map_err(|fault| store(&path, &fault))?;
        }
        let partials = Partials::open(&root)?;
        Ok(Self { root, next: Arc::default(), partials })
    }

    fn ingest(&self, path: PathBuf, file: File, expected: Expected) -> LocalIngest {
        let algorithm = expected.digest.as_ref().map_or(Algorithm::Sha256, Digest::algorithm);
        LocalIngest {
            root: self.root.clone(),
            path,
            file,
            expected,
            hasher: Hasher::new(algorithm),
            received: 0,
            kept: 0,
            claim: None,
            spoiled: false,
            finished: false,
        }
    }

    fn path(&self, digest: &Digest) -> PathBuf {
        blob_dir(&self.root, digest.algorithm()).join(digest.hex())
    }
}

impl ContentStore for LocalContent {
    fn begin(&self, expected: Expected) -> Result<Box<dyn Ingest>, ContentError> {
        let path = self.root.join("ingest").join(self.next.fetch_add(1, Ordering::Relaxed).to_string());
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path)
            .map_err(|fault| store(&path, &fault))?;
        Ok(Box::new(self.ingest(path, file, expected)))
    }

    fn resume(&self, digest: &Digest, size: u64) -> Result<Box<dyn Ingest>, ContentError> {
        let expected = Expected { digest: Some(digest.clone()), size: Some(size) };
        let Some((claim, path, file, kept)) = self.partials.claim(digest, size)? else {
            return self.begin(expected);
        };
        let mut ingest = self.ingest(path, file, expected);
        (ingest.kept, ingest.claim) = (kept, Some(claim));
        Ok(Box::new(ingest))
    }

    fn partials(&self) -> Result<Vec<(Digest, u64)>, ContentError> {
        self.partials.list()
    }

    fn forget(&self, digest: &Digest) -> Result<bool, ContentError> {
        self.partials.forget(digest)
    }

    fn size(&self, digest: &Digest) -> Result<Option<u64>, ContentError> {
        let path = self.path(digest);
        match fs::metadata(&path) {
            Ok(metadata) => Ok(Some(metadata.len())),
            Err(fault) if fault.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(fault) => Err(store(&path, &fault)),
        }
    }

    fn open_blob(&self, digest: &Digest) -> Result<Box<dyn Read + Send>, ContentError> {
        match File::open(self.path(digest)) {
            Ok(file) => Ok(Box::new(BufReader::with_capacity(PIECE, file))),
            Err(fault) if fault.kind() == io::ErrorKind::NotFound => {
                Err(ContentError::Missing { digest: digest.clone() })
            }
            Err(fault) => Err(ContentError::Blob { digest: digest.clone(), reason: fault.to_string() }),
        }
    }

    fn open_blob_at(&self, digest: &Digest, from: u64) -> Result<Box<dyn Read + Send>, ContentError> {
        let failed = |fault: io::Error| match fault.kind() {
            io::ErrorKind::NotFound => ContentError::Missing { digest: digest.clone() },
            _ => ContentError::Blob { digest: digest.clone(), reason: fault.to_string() },
        };
        let mut file = File::open(self.path(digest)).map_err(failed)?;
        file.seek(io::SeekFrom::Start(from)).map_err(failed)?;
        Ok(Box::new(BufReader::with_capacity(PIECE, file)))
    }

    fn file(&self, digest: &Digest) -> Result<Option<File>, ContentError> {
        match File::open(self.path(digest)) {
            Ok(file) => Ok(Some(file)),
            Err(fault) if fault.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(fault) => Err(ContentError::Blob { digest: digest.clone(), reason: fault.to_string() }),
        }
    }

    fn delete(&self, digest: &Digest) -> Result<(), ContentError> {
        let path = self.path(digest);
        match fs::remove_file(&path) {
            Err(fault) if fault.kind() != io::ErrorKind::NotFound => Err(store(&path, &fault)),
            _ => Ok(()),
        }
    }

    fn list(&self) -> Result<Vec<(Digest, u64)>, ContentError> {
        let mut found = Vec::new();
        for algorithm in [Algorithm::Sha256, Algorithm::Sha512] {
            let dir = blob_dir(&self.root, algorithm);
            for entry in fs::read_dir(&dir).map_err(|fault| store(&dir, &fault))? {
                let entry = entry.map_err(|fault| store(&dir, &fault))?;
                let name = format!("{}:{}", algorithm.name(), entry.file_name().to_string_lossy());
                // A foreign file in here is nobody's content.
                let Ok(digest) = name.parse::<Digest>() else { continue };
                match entry.metadata() {
                    Ok(metadata) => found.push((digest, metadata.len())),
                    // Deleted between the two calls.
                    Err(fault) if fault.kind() == io::ErrorKind::NotFound => {}
                    Err(fault) => return Err(store(&entry.path(), &fault)),
                }
            }
        }
        found.sort();
        Ok(found)
    }
}

impl Ingest for LocalIngest {
    fn kept(&self) -> u64 {
        self.kept
    }

    fn replay(&mut self, take: &mut dyn FnMut(&[u8])) -> Result<(), ContentError> {
        let mut piece = vec![0; PIECE.min(usize::try_from(self.kept).unwrap_or(PIECE))];
        while self.kept > 0 {
            let length = piece.len().min(usize::try_from(self.kept).unwrap_or(PIECE));
            let part = piece.get_mut(..length).unwrap_or_default();
            if let Err(fault) = self.file.read_exact(part) {
                self.spoiled = true;
                return Err(store(&self.path, &fault));
            }
            self.hasher.update(part);
            take(part);
            (self.kept, self.received) = (self.kept - length as u64, self.received + length as u64);
        }
        Ok(())
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), ContentError> {
        self.replay(&mut |_| {})?;
        self.received = self.received.saturating_add(bytes.len() as u64);
        let written = match self.expected.size.filter(|limit| self.received > *limit) {
            Some(limit) => Err(ContentError::TooLarge { limit }),
            None => self.file.write_all(bytes).map_err(|fault| store(&self.path, &fault)),
        };
        // It is not the beginning of the blob, or takes room that there is not.
        self.spoiled |= written.is_err();
        self.hasher.update(bytes);
        written
    }

    fn file(&self) -> Option<File> {
        self.file.try_clone().ok()
    }

    fn expect(&mut self, digest: Digest) {
        self.expected.digest = Some(digest);
    }

    fn finish(mut self: Box<Self>) -> Result<Digest, ContentError> {
        self.replay(&mut |_| {})?;
        if let Some(announced) = self.expected.size.filter(|announced| self.received < *announced) {
            return Err(ContentError::Truncated { received: self.received, announced });
        }
        // All of it has come: what is not right now never will be.
        self.spoiled = true;
        let actual = self.hasher.clone().finish();
        if let Some(expected) = self.expected.digest.as_ref().filter(|expected| **expected != actual) {
            return Err(ContentError::Mismatch { expected: expected.clone(), actual });
        }
        let dir = blob_dir(&self.root, actual.algorithm());
        let path = dir.join(actual.hex());
        if path.exists() {
            return Ok(actual);
        }
        self.file.sync_all().map_err(|fault| store(&self.path, &fault))?;
        fs::rename(&self.path, &path).map_err(|fault| store(&path, &fault))?;
        self.finished = true;
        File::open(&dir).and_then(|dir| dir.sync_all()).map_err(|fault| store(&dir, &fault))?;
        Ok(actual)
    }
}

impl Drop for LocalIngest {
    fn drop(&mut self) {
        let is_partial = self.claim.is_some() && !self.spoiled && self.received + self.kept > 0;
        if !self.finished
            && !is_partial
            && let Err(fault) = fs::remove_file(&self.path)
        {
            tracing::warn!(path = %self.path.display(), error = %fault, "cannot delete an incomplete blob; it stays until the next start");
        }
    }
}

fn blob_dir(root: &Path, algorithm: Algorithm) -> PathBuf {
    root.join("blobs").join(algorithm.name())
}

pub(super) fn store(path: &Path, fault: &io::Error) -> ContentError {
    ContentError::Store { path: path.to_path_buf(), reason: fault.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directory_store_passes_the_suite() {
        super::super::suite::run(|| {
            let dir = tempfile::tempdir().unwrap();
            let store = LocalContent::open(dir.path()).unwrap();
            (Box::new(store), Box::new(dir))
        });
    }

    #[test]
    fn what_arrives_can_be_read_meanwhile_and_afterwards() {
        use std::os::unix::fs::FileExt as _;

        let dir = tempfile::tempdir().unwrap();
        let store = LocalContent::open(dir.path()).unwrap();
        let mut ingest = store.begin(Expected::default()).unwrap();
        ingest.write(b"kep").unwrap();
        let file = ingest.file().unwrap();
        let mut bytes = [0; 4];
        assert_eq!(file.read_at(&mut bytes, 0).unwrap(), 3);
        ingest.write(b"t").unwrap();
        let digest = ingest.finish().unwrap();
        for file in [file, store.file(&digest).unwrap().unwrap()] {
            file.read_exact_at(&mut bytes, 0).unwrap();
            assert_eq!(&bytes, b"kept");
        }
        assert!(store.file(&Digest::of(b"absent")).unwrap().is_none());
    }

    #[test]
    fn opening_sweeps_what_a_crash_left_and_keeps_blobs() {
        let dir = tempfile::tempdir().unwrap();
        let store = LocalContent::open(dir.path()).unwrap();
        let digest = store.write_all(b"kept", Expected::default()).unwrap();
        fs::write(dir.path().join("ingest/7"), b"half").unwrap();
        let store = LocalContent::open(dir.path()).unwrap();
        assert_eq!(fs::read_dir(dir.path().join("ingest")).unwrap().count(), 0);
        assert_eq!(store.read_all(&digest, 100).unwrap(), b"kept");
    }

    /// Begins a blob, and drops it after `bytes`.
    fn interrupted(store: &LocalContent, whole: &[u8], bytes: &[u8]) {
        store.resume(&Digest::of(whole), whole.len() as u64).unwrap().write(bytes).unwrap();
    }

    #[test]
    fn an_interrupted_blob_is_gone_on_with_also_after_a_restart_and_is_not_seen_before() {
        let dir = tempfile::tempdir().unwrap();
        let whole = vec![7; 700_000];
        let digest = Digest::of(&vec![7; 700_000]);
        interrupted(&LocalContent::open(dir.path()).unwrap(), &whole, &whole[..300_000]);
        let store = LocalContent::open(dir.path()).unwrap();
        assert_eq!(
            (store.list().unwrap(), store.partials().unwrap()),
            (vec![], vec![(digest.clone(), 300_000)])
        );
        let mut ingest = store.resume(&digest, 700_000).unwrap();
        assert_eq!(ingest.kept(), 300_000);
        assert!(!store.forget(&digest).unwrap(), "it is being gone on with");
        let mut other = store.resume(&digest, 700_000).unwrap();
        assert_eq!(other.kept(), 0, "a second one begins anew");
        let mut replayed = Vec::new();
        ingest.replay(&mut |piece| replayed.extend_from_slice(piece)).unwrap();
        assert_eq!(replayed, whole[..300_000]);
        ingest.write(&whole[300_000..]).unwrap();
        ingest.finish().unwrap();
        other.write(&whole).unwrap();
        other.finish().unwrap();
        assert_eq!(store.read_all(&digest, 1 << 20).unwrap(), whole);
        assert!(
            store.partials().unwrap().is_empty()
                && fs::read_dir(dir.path().join("ingest")).unwrap().count() == 0
        );
    }

    #[test]
    fn a_rest_that_is_not_the_beginning_of_its_blob_is_refused_and_gone() {
        let dir = tempfile::tempdir().unwrap();
        let store = LocalContent::open(dir.path()).unwrap();
        interrupted(&store, b"abcdef", b"abX");
        let mut ingest = store.resume(&Digest::of(b"abcdef"), 6).unwrap();
        ingest.write(b"def").unwrap();
        assert!(matches!(ingest.finish(), Err(ContentError::Mismatch { .. })));
        assert!(store.partials().unwrap().is_empty() && store.list().unwrap().is_empty());
        interrupted(&store, b"abcdef", b"abcde");
        // Another manifest says that it is shorter.
        assert_eq!(store.resume(&Digest::of(b"abcdef"), 4).unwrap().kept(), 0);
        interrupted(&store, b"abcdef", b"ab");
        assert!(store.forget(&Digest::of(b"abcdef")).unwrap());
        assert!(store.partials().unwrap().is_empty());
    }

    #[test]
    fn a_blob_the_disk_damaged_is_not_read_as_good() {
        let dir = tempfile::tempdir().unwrap();
        let store = LocalContent::open(dir.path()).unwrap();
        let digest = store.write_all(b"kept", Expected::default()).unwrap();
        fs::write(store.path(&digest), b"kepT").unwrap();
        assert!(matches!(store.read_all(&digest, 100), Err(ContentError::Mismatch { .. })));
    }
}
