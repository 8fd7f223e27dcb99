//! Lets the disk write a large layer while the rest of it is still being unpacked, so that its commit has little to wait for.

use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;
use std::thread::{self, JoinHandle};

/// Bytes of the archive between two syncs, at least.
const INTERVAL_BYTES: usize = 8 << 20;

/// Passes an archive on to its unpacker, and syncs the target's file system in the background now and then.
#[derive(Debug)]
pub(crate) struct Writeback {
    feed: File,
    target: PathBuf,
    unsynced_bytes: usize,
    syncing: Option<JoinHandle<()>>,
}

impl Writeback {
    pub(super) fn new(feed: File, target: PathBuf) -> Self {
        Self { feed, target, unsynced_bytes: 0, syncing: None }
    }
}

impl Write for Writeback {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.feed.write(bytes)?;
        self.unsynced_bytes += written;
        if self.unsynced_bytes >= INTERVAL_BYTES && self.syncing.as_ref().is_none_or(JoinHandle::is_finished)
        {
            self.unsynced_bytes = 0;
            let target = self.target.clone();
            // Opened anew: the kernel reports a write error once for each open file, and the commit has to get it.
            let sync = move || drop(File::open(target).map(rustix::fs::syncfs));
            self.syncing = thread::Builder::new().name("writeback".into()).spawn(sync).ok();
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.feed.flush()
    }
}
