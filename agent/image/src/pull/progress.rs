//! What a pull tells whoever watches it.

use std::time::Duration;

use crate::content::Digest;

/// One step of a pull. Steps of different layers come in any order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PullProgress {
    /// The registry is being asked what the reference means.
    Resolving,
    /// The registry is tried again in a while.
    Delayed {
        /// Why.
        reason: String,
        /// How long.
        wait: Duration,
    },
    /// Something happened to a layer.
    Layer {
        /// The layer's blob.
        digest: Digest,
        /// What happened.
        step: LayerStep,
    },
}

/// Where a layer is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LayerStep {
    /// It waits for its turn, or for another pull that fetches it.
    Waiting,
    /// It is fetched, and unpacked while it is.
    Fetching {
        /// Bytes that came.
        done: u64,
        /// Bytes there are.
        total: u64,
    },
    /// All of it came; the rest is unpacked and brought to the disk.
    Unpacking,
    /// It is here.
    Done,
}

/// How far a pull is: the last that was told of each layer. Who joins it is told of this.
#[derive(Debug, Clone, Default)]
pub(crate) struct Standing {
    layers: Vec<(Digest, LayerStep)>,
    /// Waits so far, and the last of them.
    delays: (usize, Option<PullProgress>),
}

impl Standing {
    /// Takes in what is told.
    pub(crate) fn note(&mut self, progress: &PullProgress) {
        match progress {
            PullProgress::Resolving => {}
            PullProgress::Delayed { .. } => self.delays = (self.delays.0 + 1, Some(progress.clone())),
            PullProgress::Layer { digest, step } => {
                match self.layers.iter_mut().find(|(known, _)| known == digest) {
                    Some((_, last)) => *last = *step,
                    None => self.layers.push((digest.clone(), *step)),
                }
            }
        }
    }

    /// What is new in `now`; this one is the same afterwards.
    pub(crate) fn catch_up(&mut self, now: &Self) -> Vec<PullProgress> {
        let is_new = |layer: &&(Digest, LayerStep)| !self.layers.contains(layer);
        let layers = now.layers.iter().filter(is_new).cloned();
        let mut news: Vec<PullProgress> =
            layers.map(|(digest, step)| PullProgress::Layer { digest, step }).collect();
        news.extend(now.delays.1.clone().filter(|_| now.delays.0 != self.delays.0));
        self.clone_from(now);
        news
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_joins_is_told_all_at_first_and_then_what_changed() {
        let mut now = Standing::default();
        let mut known = Standing::default();
        let layer = |name: &[u8], step| PullProgress::Layer { digest: Digest::of(name), step };
        let delayed = PullProgress::Delayed { reason: "so".to_owned(), wait: Duration::from_secs(1) };
        let begun = [layer(b"1", LayerStep::Waiting), layer(b"2", LayerStep::Waiting)];
        begun.iter().for_each(|step| now.note(step));
        now.note(&layer(b"1", LayerStep::Unpacking));
        assert_eq!(known.catch_up(&now), [layer(b"1", LayerStep::Unpacking), begun[1].clone()]);
        now.note(&delayed);
        now.note(&layer(b"1", LayerStep::Done));
        assert_eq!(known.catch_up(&now), [layer(b"1", LayerStep::Done), delayed.clone()]);
        assert_eq!(known.catch_up(&now), []);
        now.note(&delayed);
        assert_eq!(known.catch_up(&now), [delayed]);
    }
}
