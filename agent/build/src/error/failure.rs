//! Valid requests that cannot be carried out, because a file, a secret or a remote source is missing or wrong.

use std::sync::Arc;

use agent_engine::EngineError;
use agent_engine::content::Digest;
use agent_engine::image::Platform;

/// What a build lacked.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Failure {
    // Steps.
    #[error("{0:?}: not found")]
    PathNotFound(String),
    #[error("{0:?}: not found in the build context, or excluded by .dockerignore")]
    NotInContext(String),
    #[error("cannot create {0:?}: its directory does not exist")]
    NoParentDirectory(String),
    #[error("cannot mount {0:?}: not found")]
    MountSourceNotFound(String),
    #[error("there are no layers to mount")]
    NoLayers,
    #[error("secret {0}: not found; build with --secret id={0},src=FILE")]
    SecretNotFound(String),
    #[error("no SSH agent {0:?}: build with --ssh {0}")]
    SshAgentNotFound(String),
    /// `hint` says so if the step's platform needs an emulator.
    #[error("{source}{}", hint.as_ref().map(|hint| format!(": {hint}")).unwrap_or_default())]
    StepNotStarted { source: Arc<EngineError>, hint: Option<String> },

    #[error(transparent)]
    NoRoom(Box<agent_engine::space::NoRoom>),

    // The client's session.
    #[error("the client has not opened the session {0:.100}")]
    SessionNotOpened(String),
    #[error("the transfer of the client's files was interrupted")]
    TransferInterrupted,
    /// The message of the client's error packet.
    #[error("{0}")]
    TransferRefused(String),
    #[error("{0} is unreadable, or shrank while it was sent")]
    FileTruncated(String),
    #[error("a file of the result cannot be read")]
    ResultUnreadable,

    // Downloads and Git repositories. URLs have no credentials.
    #[error("the download of {0} was interrupted")]
    DownloadInterrupted(String),
    #[error("digest mismatch: {url} has {actual}, not {expected}")]
    DigestMismatch { url: String, actual: Box<Digest>, expected: Box<Digest> },
    #[error("checksum mismatch: {url} is at commit {actual}, not {expected}")]
    CommitMismatch { url: String, actual: String, expected: String },
    #[error("{url} has no directory {directory}")]
    NotInRepository { url: String, directory: String },
    #[error("cannot run git: {0}; install it on the agent's host")]
    GitNotRunnable(#[source] Arc<std::io::Error>),
    #[error("{stderr}")]
    Git { stderr: String },

    // Images and imported caches.
    #[error("{image} has no variant for {platform}")]
    NoVariant { image: String, platform: Platform },
    #[error("there is no manifest for {0}")]
    NoManifest(Platform),
    #[error("it is neither an image nor a cache that Roadstead wrote")]
    ForeignManifest,
    #[error("its indexes are nested more than {0} deep")]
    IndexTooDeep(usize),
    #[error("the directory has no index.json with this tag")]
    TagNotInLayout,
    #[error("{digest} is larger than {limit} bytes")]
    DocumentTooLarge { digest: Digest, limit: u64 },

    // Policies, frontend images and SBOM scanners.
    #[error("source {identifier:?} not allowed by policy{}", reasons.iter().flat_map(|reason| [": ", reason]).collect::<String>())]
    DeniedByPolicy { identifier: String, reasons: Vec<String> },
    #[error(
        "the build policy needs metadata about {0} that is not available: only names, URLs, image digests and image configurations are supported"
    )]
    PolicyNeedsMetadata(String),
    #[error("the frontend {name} exited with code {code} and without a result\n{stderr}")]
    FrontendExited { name: String, code: i32, stderr: String },
    #[error("the scanner {scanner} wrote {count} files, not 1 to {limit}")]
    SbomFileCount { scanner: String, count: usize, limit: usize },
    #[error("{file} of the scanner {scanner} is not an in-toto statement")]
    SbomNotAStatement { scanner: String, file: String },
}
