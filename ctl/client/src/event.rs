//! What the library tells its caller while it works. A front end decides how to show it.

use std::path::Path;

use buildkit::control::StatusResponse;
use serde::Serialize;

/// Progress and warnings of builds, transfers, deploys and watches.
#[derive(Debug)]
pub enum Event<'a> {
    /// The work goes on, but not quite as the user may expect.
    Warning(&'a str),
    /// The image of a Compose service is about to be built.
    Building {
        /// The image's name.
        image: &'a str,
        /// The node that builds; `None` for this machine.
        node: Option<&'a str>,
    },
    /// A build in the cluster runs on the node with this name.
    BuildNodeChosen(&'a str),
    /// Steps of the current build have started, written output or ended.
    BuildStatus(StatusResponse),
    /// The current build has ended.
    BuildEnded {
        /// The error follows as the result of the call.
        failed: bool,
    },
    /// The blobs of an image that a node lacks are about to be sent.
    UploadStarted {
        /// The node's name.
        node: &'a str,
        /// How many blobs are sent.
        missing: usize,
        /// How many blobs the image has.
        total: usize,
    },
    /// More of a blob has been sent.
    UploadProgress {
        /// The blob's digest.
        digest: &'a str,
        /// Bytes sent so far.
        sent: u64,
        /// The blob's size in bytes.
        size: u64,
    },
    /// The upload to one node has ended, with or without success.
    UploadEnded,
    /// A node has the whole image.
    ImageStored {
        /// The image's name.
        image: &'a str,
        /// Where it is, and how it got there.
        copy: &'a StoredCopy,
    },
    /// The files of these services are being watched.
    Watching(&'a [&'a str]),
    /// A watched file has changed, so this service is built and deployed again.
    Rebuilding(&'a str),
    /// A watched file has changed, so the tasks of this service are replaced.
    ReplacingTasks(&'a str),
    /// Watched files have been brought up to date in a task.
    Synced {
        /// The task and its node: `web.1 on n1`.
        task: &'a str,
        /// The path in the container.
        target: &'a Path,
        /// How many files were copied.
        copied: usize,
        /// How many files were deleted.
        deleted: usize,
    },
    /// Output of a command that a watch runs in a task.
    ExecOutput(&'a [u8]),
}

/// The copy of an image on one node.
#[derive(Debug, Serialize)]
pub struct StoredCopy {
    /// The node's name.
    pub node: String,
    /// Bytes that this client sent to it.
    pub sent_bytes: u64,
    /// Bytes that it got from other nodes.
    pub peer_bytes: u64,
}

/// How far a service or a stack has converged.
#[derive(Debug, Clone, Copy)]
pub struct Progress<'a> {
    /// Tasks that run or, in a job, have completed.
    pub done: u64,
    /// Tasks that there should be.
    pub wanted: u64,
    /// What the controllers are waiting for; may be empty.
    pub message: &'a str,
    /// Lines to show once and for good: the log of a service that has begun to crash.
    pub log: &'a [String],
}
