//! What those who wait for a build hear of it.

use tokio::sync::mpsc;

/// Lines that may wait for a slow listener; the build waits with them.
const WAITING: usize = 256;

/// Something that happened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Progress {
    /// A step begins.
    Started {
        /// Its number in the build, from 1.
        step: usize,
        /// Steps there are.
        steps: usize,
        /// The instruction as it stands in the file.
        instruction: String,
        /// With its stage and place, as `[build 2/5] RUN make`.
        name: String,
    },
    /// Something about it, for people.
    Note {
        /// The step.
        step: usize,
        /// In words, without a line feed.
        text: String,
    },
    /// Its program wrote something.
    Output {
        /// The step.
        step: usize,
        /// To standard error.
        stderr: bool,
        /// What.
        data: Vec<u8>,
    },
    /// It is over.
    Ended {
        /// The step.
        step: usize,
        /// How.
        outcome: Outcome,
    },
}

/// How a step ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// It was done; the id of what the image is then, in short.
    Done(String),
    /// It was done before.
    Cached(String),
    /// It failed.
    Failed(String),
}

/// Where a build tells what happens.
#[derive(Debug, Clone)]
pub struct Reporter(mpsc::Sender<Progress>);

impl Reporter {
    /// One, and what hears it. A build whose listener is gone is given up.
    #[must_use]
    pub fn new() -> (Self, mpsc::Receiver<Progress>) {
        let (sender, receiver) = mpsc::channel(WAITING);
        (Self(sender), receiver)
    }

    pub(crate) async fn tell(&self, progress: Progress) {
        // The build ends by itself when nobody listens.
        let _ = self.0.send(progress).await;
    }

    /// Does not wait: for what is not worth it.
    pub(crate) fn mention(&self, progress: Progress) {
        let _ = self.0.try_send(progress);
    }

    pub(crate) async fn left(&self) {
        self.0.closed().await;
    }
}
