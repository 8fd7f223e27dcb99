//! Layers that pulls of this host fetch or are about to, so that other hosts can have the bytes while they arrive.

use std::collections::BTreeMap;
use std::fs::File;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use crate::content::Digest;

/// What has come of a layer.
#[derive(Debug, Clone, Default)]
pub(crate) enum Progress {
    /// Nothing yet, or its fetch begins anew.
    #[default]
    Coming,
    /// So many bytes, which can be read from the file; all there are if it is `whole`.
    Here { file: Arc<File>, bytes: u64, whole: bool },
}

#[derive(Debug)]
struct Layer {
    /// This host's place for it.
    place: u64,
    /// Pulls that want it.
    pulls: usize,
    progress: watch::Sender<Progress>,
}

/// The layers of all pulls that other hosts may know of.
#[derive(Debug, Default)]
pub(crate) struct Arrivals {
    layers: Mutex<BTreeMap<Digest, Layer>>,
    /// Told of new layers.
    announced: watch::Sender<()>,
}

/// Keeps the layers of one pull announced while it lives.
#[derive(Debug)]
pub(crate) struct Announced<'a> {
    arrivals: &'a Arrivals,
    digests: Vec<Digest>,
}

/// A layer whose bytes arrive; dropped before [`Growing::finish`], they were in vain.
#[derive(Debug)]
pub(crate) struct Growing {
    progress: watch::Sender<Progress>,
    finished: bool,
}

impl Arrivals {
    /// Says that layers will come, with this host's places for them.
    pub(crate) fn announce(&self, coming: impl Iterator<Item = (Digest, u64)>) -> Announced<'_> {
        let mut layers = self.layers();
        let mut digests = Vec::new();
        for (digest, place) in coming {
            let layer = layers.entry(digest.clone()).or_insert_with(|| Layer {
                place,
                pulls: 0,
                progress: watch::Sender::default(),
            });
            layer.pulls += 1;
            // The lower one lets fewer wait.
            layer.place = layer.place.min(place);
            digests.push(digest);
        }
        drop(layers);
        self.announced.send_replace(());
        Announced { arrivals: self, digests }
    }

    /// Hears of new layers from now on.
    pub(super) fn news(&self) -> watch::Receiver<()> {
        self.announced.subscribe()
    }

    /// This host's place for a layer that will come, and what has come of it.
    pub(super) fn find(&self, digest: &Digest) -> Option<(u64, watch::Receiver<Progress>)> {
        self.layers().get(digest).map(|layer| (layer.place, layer.progress.subscribe()))
    }

    /// Says that bytes of a layer now arrive in `file`; nobody is interested if it was not announced.
    pub(crate) fn begin(&self, digest: &Digest, file: File) -> Option<Growing> {
        let progress = self.layers().get(digest)?.progress.clone();
        progress.send_replace(Progress::Here { file: Arc::new(file), bytes: 0, whole: false });
        Some(Growing { progress, finished: false })
    }

    /// Data behind this lock is valid between any two statements.
    fn layers(&self) -> MutexGuard<'_, BTreeMap<Digest, Layer>> {
        self.layers.lock()
    }
}

impl Growing {
    /// So many more bytes are in the file.
    pub(crate) fn add(&self, count: usize) {
        self.progress.send_modify(|progress| {
            if let Progress::Here { bytes, .. } = progress {
                *bytes += count as u64;
            }
        });
    }

    /// All of it came, and is what it should be.
    pub(crate) fn finish(mut self) {
        self.finished = true;
        self.progress.send_modify(|progress| {
            if let Progress::Here { whole, .. } = progress {
                *whole = true;
            }
        });
    }
}

impl Drop for Growing {
    fn drop(&mut self) {
        if !self.finished {
            self.progress.send_replace(Progress::Coming);
        }
    }
}

impl Drop for Announced<'_> {
    fn drop(&mut self) {
        let mut layers = self.arrivals.layers();
        for digest in &self.digests {
            if let Some(layer) = layers.get_mut(digest) {
                layer.pulls -= 1;
                if layer.pulls == 0 {
                    layers.remove(digest);
                }
            }
        }
    }
}
