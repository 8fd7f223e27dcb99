//! This node's copies of distributed images: pins those that the cluster needs, fetches those that it is to hold, and
//! removes their old versions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use agent_base::now_ms;
use agent_engine::Engine;
use agent_engine::image::{Pins, Reference};
use agent_node::link::Link;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use super::Neighbours;

/// Between two attempts to fetch or remove an image, unless the controller has news.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// How long an old version stays that no revision names, unless a new one has just pushed it out.
const GRACE_MS: u64 = 24 * 60 * 60 * 1000;

/// The same for the last version of an image, once its services are removed.
const ABANDONED_MS: u64 = 7 * GRACE_MS;

/// Runs until the agent ends.
pub async fn keep(
    engine: Engine,
    neighbours: Neighbours,
    link: watch::Receiver<Link>,
    stop: CancellationToken,
) {
    let work = async {
        tokio::join!(
            follow_membership(&engine, &neighbours, link),
            retain(&engine, &neighbours),
            fetch(&engine, &neighbours)
        )
    };
    stop.run_until_cancelled(Box::pin(work)).await;
}

/// A node that has not heard from its controller yet keeps every image; a host outside a cluster needs none.
async fn follow_membership(engine: &Engine, neighbours: &Neighbours, mut link: watch::Receiver<Link>) {
    while link.wait_for(|link| !link.node_id.is_empty()).await.is_ok() {
        if neighbours.0.images.borrow().is_none() {
            engine.images().set_pins(Pins::Everything);
        }
        if link.wait_for(|link| link.node_id.is_empty()).await.is_ok() {
            neighbours.0.images.send_replace(None);
            engine.images().set_pins(Pins::Nothing);
        } else {
            return;
        }
    }
}

/// Pins what the controller names, and removes what has expired.
async fn retain(engine: &Engine, neighbours: &Neighbours) {
    let images = engine.images();
    let mut news = neighbours.0.images.subscribe();
    let mut expiry = Expiry::default();
    loop {
        let told = news.borrow_and_update().clone();
        if let Some(told) = told {
            let stored = images.distributed().await.unwrap_or_default();
            expiry.note_pinned(stored.iter().map(|(name, _)| name).filter(|name| images.is_pinned(name)));
            let hashes: BTreeSet<String> = told.pinned.iter().cloned().collect();
            images.set_pins(Pins::Listed { hashes: hashes.clone(), is_holder: !told.hold.is_empty() });
            for name in expiry.expired(&stored, hashes, |name| images.is_pinned(name), now_ms()) {
                if news.has_changed().unwrap_or(true) {
                    break;
                }
                match engine.remove_image(&name.full(), false).await {
                    Ok(_) => info!(image = name.full(), "removed an image that no revision names"),
                    Err(error) => {
                        debug!(image = name.full(), %error, "an image that no revision names stays");
                    }
                }
            }
        } else {
            expiry = Expiry::default();
        }
        // The sender lives as long as `neighbours`, so this only waits.
        let _ = timeout(RETRY_INTERVAL, news.changed()).await;
    }
}

/// Fetches the images that this node is to hold, one at a time.
async fn fetch(engine: &Engine, neighbours: &Neighbours) {
    let mut news = neighbours.0.images.subscribe();
    let mut reported = BTreeSet::new();
    loop {
        let told = news.borrow_and_update().clone().unwrap_or_default();
        let peers = neighbours.among(&told.peers, "");
        let mut failed = BTreeSet::new();
        for image in told.hold.iter().filter(|_| !peers.others.is_empty()) {
            let Ok(name) = image.parse::<Reference>() else { continue };
            match Box::pin(engine.images().replicate(&name, &peers)).await {
                Ok(true) => info!(image, "stored a copy of an image for the cluster"),
                Ok(false) => {}
                Err(error) => {
                    if !reported.contains(image) {
                        warn!(image, %error, "cannot store a copy of an image for the cluster; retrying");
                    }
                    failed.insert(image.clone());
                }
            }
        }
        reported = failed;
        drop(peers);
        tokio::select! {
            _ = news.changed() => {}
            () = sleep(RETRY_INTERVAL) => {}
        }
    }
}

/// Decides when images expire, from what was seen of them since the agent started.
#[derive(Debug, Default)]
struct Expiry {
    /// The images that the controller pinned last time.
    hashes: BTreeSet<String>,
    seen: BTreeMap<String, Seen>,
}

#[derive(Debug, Clone, Copy)]
enum Seen {
    Pinned,
    Unpinned { since_ms: u64, is_replaced: bool, was_used: bool },
}

impl Expiry {
    /// Notes what the previous pins cover, images that have arrived since then included. Before the controller's first
    /// list, that says nothing.
    fn note_pinned<'a>(&mut self, names: impl Iterator<Item = &'a Reference>) {
        if !self.hashes.is_empty() {
            self.seen.extend(names.map(|name| (name.full(), Seen::Pinned)));
        }
    }

    /// Of the `stored` images, those to remove. A version that a new one has pushed out of the revisions expires at once.
    /// Any other that is older than a version in use gets the grace period, and one that was in use a longer one. The
    /// rest may be the only copy of something that is yet to be deployed, and is left to `image prune`.
    fn expired<'a>(
        &mut self,
        stored: &'a [(Reference, u64)],
        hashes: BTreeSet<String>,
        is_pinned: impl Fn(&Reference) -> bool,
        now_ms: u64,
    ) -> Vec<&'a Reference> {
        let has_new_image = !hashes.is_subset(&self.hashes);
        self.hashes = hashes;
        let before = std::mem::take(&mut self.seen);
        let mut newest_in_use: BTreeMap<&str, u64> = BTreeMap::new();
        for (name, stored_ms) in stored.iter().filter(|(name, _)| is_pinned(name)) {
            let newest = newest_in_use.entry(name.path()).or_default();
            *newest = (*newest).max(*stored_ms);
        }
        let mut expired = Vec::new();
        for (name, stored_ms) in stored {
            let seen = match before.get(&name.full()) {
                _ if is_pinned(name) => Seen::Pinned,
                Some(Seen::Pinned) => Seen::Unpinned {
                    since_ms: now_ms,
                    was_used: true,
                    is_replaced: has_new_image && newest_in_use.contains_key(name.path()),
                },
                Some(seen @ Seen::Unpinned { since_ms, .. }) if stored_ms <= since_ms => *seen,
                // It is new, or was distributed again.
                _ => Seen::Unpinned { since_ms: now_ms.max(*stored_ms), is_replaced: false, was_used: false },
            };
            let is_old = newest_in_use.get(name.path()).is_some_and(|newest| stored_ms < newest);
            if let Seen::Unpinned { since_ms, is_replaced, was_used } = seen
                && let unused_ms = now_ms.saturating_sub(since_ms)
                && (is_replaced || is_old && unused_ms >= GRACE_MS || was_used && unused_ms >= ABANDONED_MS)
            {
                expired.push(name);
            }
            self.seen.insert(name.full(), seen);
        }
        expired
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expired ones among versions 1 to 3 of an image, which were stored at these times.
    fn expired(expiry: &mut Expiry, stored_ms: [u64; 3], pinned: &str, now_ms: u64) -> String {
        let name =
            |number: u8| format!("cluster.invalid/web@sha256:{number:064}").parse::<Reference>().unwrap();
        let number = |name: &Reference| name.full().pop().unwrap();
        let stored: Vec<(Reference, u64)> = (1..=3).map(name).zip(stored_ms).collect();
        let hashes = pinned.chars().map(String::from).collect();
        let all = expiry.expired(&stored, hashes, |name| pinned.contains(number(name)), now_ms);
        all.into_iter().map(number).collect()
    }

    #[test]
    fn a_replaced_version_expires_at_once_unless_it_is_distributed_again() {
        let mut expiry = Expiry::default();
        assert_eq!(expired(&mut expiry, [1, 2, 3], "12", 10), "", "version 3 is about to be deployed");
        assert_eq!(expired(&mut expiry, [1, 2, 3], "23", 20), "1");
        assert_eq!(expired(&mut expiry, [1, 2, 3], "23", 30), "1", "a container still used it");
        assert_eq!(expired(&mut expiry, [35, 2, 3], "23", 40), "");
    }

    #[test]
    fn an_old_version_stays_for_a_day_and_one_that_was_never_deployed_for_good() {
        let mut expiry = Expiry::default();
        assert_eq!(expired(&mut expiry, [1, 2, 3], "12", GRACE_MS), "");
        assert_eq!(expired(&mut expiry, [1, 2, 3], "2", GRACE_MS + 5), "", "another service runs version 2");
        assert_eq!(expired(&mut expiry, [1, 2, 3], "24", 2 * GRACE_MS), "");
        assert_eq!(expired(&mut expiry, [1, 2, 3], "24", 2 * GRACE_MS + 5), "1");
        assert_eq!(expired(&mut expiry, [1, 2, 3], "", 3 * GRACE_MS), "", "the services are removed");
        assert_eq!(expired(&mut expiry, [1, 2, 3], "", 9 * GRACE_MS - 1), "1");
        assert_eq!(expired(&mut expiry, [1, 2, 3], "", 99 * GRACE_MS), "12");
    }
}
