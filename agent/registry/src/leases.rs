//! Blobs that a push is about to name: uploaded, mounted, or asked for by a client that may push. Until its manifest
//! arrives, a lease makes such a blob a part of the repository on this node, and keeps it from being collected.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use agent_image::content::Digest;
use agent_image::{Hold, Images};
use parking_lot::Mutex;

use crate::error::{Code, Result};

pub(crate) const GRACE: Duration = Duration::from_secs(60);

const LIFETIME: Duration = Duration::from_secs(3600);
const MAX_LEASES: usize = 200_000;

#[derive(Debug)]
pub(crate) struct Leases {
    images: Images,
    /// By repository and digest.
    all: Mutex<BTreeMap<(String, Digest), Lease>>,
}

#[derive(Debug)]
struct Lease {
    renewed: Instant,
    _hold: Hold,
}

impl Leases {
    pub(crate) fn new(images: Images) -> Self {
        Self { images, all: Mutex::default() }
    }

    /// Keeps a blob while the result lives, without making it a part of any repository.
    pub(crate) fn hold(&self, digest: &Digest) -> Hold {
        let hold = self.images.hold();
        hold.digest(digest);
        hold
    }

    pub(crate) fn add(&self, repository: &str, digest: &Digest) -> Result<()> {
        let lease = Lease { renewed: Instant::now(), _hold: self.hold(digest) };
        let mut all = self.all.lock();
        if all.len() >= MAX_LEASES {
            return Err(Code::TOO_MANY_REQUESTS
                .error(format!("{MAX_LEASES} blobs were pushed within an hour; try again later")));
        }
        all.insert((repository.to_owned(), digest.clone()), lease);
        Ok(())
    }

    pub(crate) fn has(&self, repository: &str, digest: &Digest) -> bool {
        self.all.lock().contains_key(&(repository.to_owned(), digest.clone()))
    }

    /// Ends a lease, unless another push has renewed it after `pushed`.
    pub(crate) fn release(&self, repository: &str, digest: Digest, pushed: Instant) {
        let key = (repository.to_owned(), digest);
        let mut all = self.all.lock();
        if all.get(&key).is_some_and(|lease| lease.renewed <= pushed) {
            all.remove(&key);
        }
    }

    /// Ends old leases, except in repositories to which something is being uploaded.
    pub(crate) fn expire(&self, uploading: &BTreeSet<String>) {
        let mut all = self.all.lock();
        let before = all.len();
        all.retain(|(repository, _), lease| {
            lease.renewed.elapsed() < LIFETIME || uploading.contains(repository)
        });
        if all.len() < before {
            self.images.collect_soon();
        }
    }
}
