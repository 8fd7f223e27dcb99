//! One layer of a pull: present, or fetched and taken in at the same time.

use std::sync::Arc;

use agent_base::caller::Caller;
use bytes::Bytes;
use tokio::sync::{mpsc, watch};

use super::Asked;
use super::progress::{LayerStep, PullProgress};
use super::take_in::{self, Source};
use crate::content::ContentError;
use crate::peer::gather;
use crate::registry::Wanted;
use crate::variant::Layer;
use crate::{Inner, PullError};

/// Pieces of the network that may wait for the disk.
const WAITING: usize = 32;

/// Blobs that were damaged by other hosts before they are not asked any more.
const DAMAGED: u32 = 2;

/// Makes sure that a layer is here.
pub(super) async fn ensure(
    inner: &Arc<Inner>,
    asked: Asked<'_>,
    layer: Layer,
    is_here: bool,
    caller: Caller,
) -> Result<(), PullError> {
    let digest = layer.blob.digest.clone();
    let tell = &|step| (asked.listener)(PullProgress::Layer { digest: digest.clone(), step });
    tell(LayerStep::Waiting);
    if !is_here {
        let key = layer.diff_id.to_string();
        // Another image's pull may be at it.
        let hear = |step: &Option<LayerStep>| step.iter().for_each(|step| tell(*step));
        let work = |standing: watch::Sender<Option<LayerStep>>| async move {
            let report = |step| {
                standing.send_replace(Some(step));
                tell(step);
            };
            bring(inner, asked, layer, caller, &report).await
        };
        inner.layers.run(&key, hear, |standing| Box::pin(work(standing))).await?;
    }
    tell(LayerStep::Done);
    Ok(())
}

/// The same files may have come in another form: what a manifest names is kept, so that it can be saved.
pub(super) fn is_here(inner: &Inner, layer: &Layer) -> Result<bool, PullError> {
    Ok(inner.snapshots.has_layer(&layer.diff_id)
        && inner.content.size(&layer.blob.digest)? == Some(layer.blob.size))
}

async fn bring(
    inner: &Arc<Inner>,
    asked: Asked<'_>,
    layer: Layer,
    caller: Caller,
    tell: &(dyn Fn(LayerStep) + Send + Sync),
) -> Result<(), PullError> {
    let worker = Arc::clone(inner);
    let blob = layer.blob.clone();
    // Another pull may have brought it while this one waited, and an earlier one may have left the blob.
    let (stored, is_unpacked) = {
        let diff_id = layer.diff_id.clone();
        let look = move || -> Result<_, ContentError> {
            Ok((worker.content.size(&blob.digest)?, worker.snapshots.has_layer(&diff_id)))
        };
        tokio::task::spawn_blocking(look).await??
    };
    if stored == Some(layer.blob.size) {
        if is_unpacked {
            return Ok(());
        }
        tell(LayerStep::Unpacking);
        let worker = Arc::clone(inner);
        return tokio::task::spawn_blocking(move || take_in::run(&worker, &layer, Source::Stored, &caller))
            .await?;
    }
    let mut sources = Sources { mirrors: inner.registry.has_mirrors(asked.name), ..Sources::default() };
    loop {
        match fetch(inner, asked, &layer, &mut sources, caller.clone(), tell).await {
            // Somebody else may have sent it; the registry itself is asked before that is believed.
            Err(PullError::Damaged { .. }) if sources.without_suspects() => {}
            outcome => return outcome,
        }
    }
}

/// Whom a layer may come from beside its registry.
#[derive(Debug, Default)]
struct Sources {
    mirrors: bool,
    /// Some of what was fetched last was here of an earlier try.
    kept: bool,
    /// Hosts that sent some of what was fetched last.
    peers: Vec<String>,
    /// Hosts that sent some of what was damaged.
    doubted: Vec<String>,
    /// So often some of them did.
    damaged: u32,
}

impl Sources {
    /// Leaves out who may have damaged what was fetched last; false when only the registry can have.
    fn without_suspects(&mut self) -> bool {
        if std::mem::take(&mut self.kept) {
            // That may not have been the beginning of it, and is gone now.
            return true;
        }
        if self.peers.is_empty() {
            return std::mem::take(&mut self.mirrors);
        }
        self.doubted.append(&mut self.peers);
        self.damaged += 1;
        true
    }

    /// Whether other hosts are still worth a try.
    fn has_peers(&self) -> bool {
        self.damaged < DAMAGED
    }
}

/// Fetches what is missing of a layer's blob, and unpacks it meanwhile.
async fn fetch(
    inner: &Arc<Inner>,
    asked: Asked<'_>,
    layer: &Layer,
    sources: &mut Sources,
    caller: Caller,
    tell: &(dyn Fn(LayerStep) + Send + Sync),
) -> Result<(), PullError> {
    let total = layer.blob.size;
    let worker = Arc::clone(inner);
    let digest = layer.blob.digest.clone();
    let opening = move || worker.content.resume(&digest, total);
    let ingest = tokio::task::spawn_blocking(opening).await??;
    let kept = ingest.kept();
    sources.kept = kept > 0;
    let (sink, pieces) = mpsc::channel::<Bytes>(WAITING);
    let worker = Arc::clone(inner);
    let taken = layer.clone();
    let taking = tokio::task::spawn_blocking(move || {
        take_in::run(&worker, &taken, Source::Network(ingest, pieces), &caller)
    });
    let report = |done| tell(LayerStep::Fetching { done, total });
    let fetched = async {
        let mut wanted = Wanted { what: "layer", digest: &layer.blob.digest, size: total, done: kept };
        if sources.has_peers() && kept < total {
            let peers = &asked.options.peers;
            let gathered = gather(peers, wanted, asked.since, &sources.doubted, &sink, &report).await?;
            if gathered.done > kept {
                let layer = wanted.digest;
                let bytes = gathered.done - kept;
                tracing::debug!(%layer, bytes, total, from = ?gathered.from, "downloaded from peer hosts");
            }
            (wanted.done, sources.peers) = (gathered.done, gathered.from);
        }
        if wanted.done == total && total > 0 {
            return Ok(());
        }
        if asked.options.source == super::Source::Peers {
            let from = super::from_nodes::rest(asked, wanted, &sources.doubted, &sink, &report).await?;
            sources.peers.extend(from);
            return Ok(());
        }
        inner.registry.blob(asked.access(sources.mirrors), wanted, &sink, &report).await
    };
    let fetched = fetched.await;
    drop(sink);
    tell(LayerStep::Unpacking);
    let taken = taking.await?;
    match fetched {
        // The other side stopped taking, and knows why.
        Err(PullError::Interrupted) => taken,
        Err(error) => Err(error),
        Ok(()) => taken,
    }
}
