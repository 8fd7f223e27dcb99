//! Keeps this node's copies in step with the controllers: reports what it has gained and lost, fetches what they ask for,
//! and deletes what they do not count on.
//!
//! A copy is deleted only after the controllers have been offered it and left it out, and never within [`GRACE`] of a push
//! that has stored it: that push may be about to commit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_image::Images;
use agent_image::content::Digest;
use proto::v1::{LookupRequest, SyncCopiesRequest};
use tokio::sync::Mutex;
use tracing::{debug, info, warn};

use crate::call::{Call, answered};
use crate::document::Document;
use crate::error::{Code, Result};
use crate::leases::GRACE;
use crate::{Registry, manifest, replicate};

const SYNC_INTERVAL: Duration = Duration::from_secs(3);
/// Between two checks that the files of all copies exist.
const CHECK_INTERVAL: Duration = Duration::from_secs(3600);
/// Before a copy that could not be made is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// Gained copies, and lost ones, in one report.
const MAX_REPORTED: usize = 10_000;

/// This node's copies, by `REPOSITORY@DIGEST`.
#[derive(Debug, Default)]
pub(crate) struct Copies(Mutex<BTreeMap<String, Copy>>);

#[derive(Debug, Clone, Copy)]
struct Copy {
    /// When it was last stored, or the agent started.
    stored: Instant,
    /// Its record and all its files are on disk.
    is_complete: bool,
    /// The controllers have counted on it since it was stored.
    was_committed: bool,
}

impl Copy {
    fn new() -> Self {
        Self { stored: Instant::now(), is_complete: false, was_committed: false }
    }
}

impl Copies {
    /// Records a copy whose content is on disk, and held.
    pub(crate) async fn add(&self, images: &Images, name: String, digests: &[Digest]) -> Result<()> {
        // From here on it is not deleted.
        let is_complete = {
            let mut all = self.0.lock().await;
            let copy = all.entry(name.clone()).or_insert_with(Copy::new);
            *copy = Copy { is_complete: copy.is_complete, ..Copy::new() };
            copy.is_complete
        };
        if !is_complete {
            images.keep_copy(&name, digests).await?;
            self.0.lock().await.entry(name).and_modify(|copy| copy.is_complete = true);
        }
        Ok(())
    }

    /// Reads the records, and looks for their files.
    pub(crate) async fn check(&self, images: &Images) -> Result<()> {
        let mut all = self.0.lock().await;
        let recorded = images.copies().await?;
        let content = images.content();
        let exists = move |digest: &Digest| !matches!(content.size(digest), Ok(None));
        let look = move || -> Vec<_> {
            recorded.into_iter().map(|(name, digests)| (name, digests.iter().all(&exists))).collect()
        };
        for (name, is_complete) in tokio::task::spawn_blocking(look).await? {
            if !is_complete {
                warn!(copy = name, "files of an image of the registry are missing on this node");
            }
            all.entry(name).or_insert_with(Copy::new).is_complete = is_complete;
        }
        Ok(())
    }
}

/// What the controllers said last.
#[derive(Debug, Default)]
struct Told {
    version: u64,
    held: BTreeSet<String>,
    /// With their grants.
    fetch: Vec<(String, String)>,
}

/// Runs for as long as it is polled.
pub(crate) async fn keep(registry: &Arc<Registry>) {
    let mut told = Told::default();
    let mut checked: Option<Instant> = None;
    let mut failed: BTreeMap<String, Instant> = BTreeMap::new();
    loop {
        if registry.images.take_restored_copies() || checked.is_none_or(|at| at.elapsed() > CHECK_INTERVAL) {
            let outcome = registry.copies.check(&registry.images).await;
            checked = outcome
                .map_err(|error| warn!(error.message, "cannot read the registry's records"))
                .ok()
                .map(|()| Instant::now());
        }
        if checked.is_some()
            && let Err(error) = sync(registry, &mut told).await
        {
            debug!(error.message, "cannot report the registry's copies yet");
            told = Told { held: told.held, ..Told::default() };
        }
        let began = Instant::now();
        let mut has_fetched = false;
        failed.retain(|_, at| at.elapsed() < RETRY_INTERVAL);
        for (name, grant) in &told.fetch {
            if !failed.contains_key(name) && began.elapsed() < SYNC_INTERVAL {
                match fetch(registry, name, grant).await {
                    Ok(()) => has_fetched = true,
                    Err(error) => {
                        warn!(copy = name, error.message, "cannot copy an image of the registry; retrying");
                        failed.insert(name.clone(), Instant::now());
                    }
                }
            }
        }
        if !has_fetched {
            tokio::time::sleep(SYNC_INTERVAL).await;
        }
    }
}

async fn sync(registry: &Registry, told: &mut Told) -> Result<()> {
    let asked = Instant::now();
    let all = registry.copies.0.lock().await;
    let is_complete = |name: &String| all.get(name).is_some_and(|copy| copy.is_complete);
    let mut unwanted: Vec<String> =
        all.keys().filter(|name| !told.held.contains(*name)).take(MAX_REPORTED).cloned().collect();
    let gained = unwanted.iter().filter(|name| is_complete(name)).cloned().collect();
    let lost: Vec<String> =
        told.held.iter().filter(|name| !is_complete(name)).take(MAX_REPORTED).cloned().collect();
    let is_settled = unwanted.is_empty() && lost.is_empty() && told.fetch.is_empty();
    let known_version = if is_settled { told.version } else { 0 };
    let request = SyncCopiesRequest { gained, lost, known_version, has_copies: !all.is_empty() };
    drop(all);

    let response = answered(registry.catalog().sync_copies(request)).await?;
    if response.version == known_version {
        return Ok(());
    }
    *told = Told {
        version: response.version,
        held: response.held.into_iter().collect(),
        fetch: response.fetch.into_iter().collect(),
    };
    let mut all = registry.copies.0.lock().await;
    for (_, copy) in all.iter_mut().filter(|(name, _)| told.held.contains(*name)) {
        copy.was_committed = true;
    }
    unwanted.retain(|name| {
        !told.held.contains(name) && all.get(name).is_some_and(|copy| copy.stored + GRACE < asked)
    });
    if unwanted.is_empty() {
        return Ok(());
    }
    for (name, digests) in unwanted.iter().zip(registry.images.remove_copies(&unwanted).await?) {
        // The blobs of one that was never committed may still be on their way to other nodes.
        if let Some(copy) = all.remove(name).filter(|copy| copy.was_committed) {
            let repository = name.split('@').next().unwrap_or_default();
            digests.into_iter().for_each(|digest| registry.leases.release(repository, digest, copy.stored));
        }
    }
    info!(manifests = unwanted.len(), "deleted copies that the registry no longer needs");
    registry.images.collect_soon();
    Ok(())
}

async fn fetch(registry: &Arc<Registry>, name: &str, grant: &str) -> Result<()> {
    let (repository, digest) = name.split_once('@').unwrap_or_default();
    let call = Call::own(registry, repository, grant);
    let found =
        call.look_up(LookupRequest { manifests: vec![digest.to_owned()], ..Default::default() }).await?;
    let stored =
        found.manifests.first().ok_or_else(|| Code::MANIFEST_UNKNOWN.error("it has been removed"))?;
    let document = Document::parse(manifest::read(&call, stored).await?, &stored.media_type, digest)?;
    let blobs = document.blobs.keys().map(Digest::to_string).collect();
    replicate::store(&call, &call.look_up(LookupRequest { blobs, ..Default::default() }).await?, &document)
        .await
}
