//! Why a commit was not deployed, and whether another attempt may work.

use std::time::Duration;

use agent_engine::storage;
use proto::v1::{DeployCommitResponse, git_run::State};

/// How git, curl and ssh say that the network or the server has failed.
const TRANSIENT: [&str; 10] = [
    "connect",
    "resolve host",
    "timed out",
    "early eof",
    "rpc failed",
    "hung up",
    "empty reply",
    "returned error: 5",
    "returned error: 429",
    "no space left",
];

#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error(transparent)]
    Tool(#[from] storage::Error),
    #[error(
        "the forge has refused the login; a private repository needs --credential with a token that may read it"
    )]
    Login,
    #[error("the node cannot keep the checkout: {0}")]
    Disk(#[from] std::io::Error),
    #[error("git did not finish within {} s", .0.as_secs())]
    Timeout(Duration),
    #[error("the repository needs more than {} MiB on the node; remove large files from it, or raise --max-size", .0 >> 20)]
    TooLarge(u64),
    #[error(
        "the branch was force-pushed, and no longer has the deployed commit {ancestor:.7}; to deploy it anyway:  ctl stack sync --force {stack}"
    )]
    ForcePushed { ancestor: String, stack: String },
    #[error("{0} is stored in Git LFS, which is not supported; commit the file itself, or deploy from CI")]
    Lfs(String),
    #[error("{0:?} is no folder of the repository; check --file")]
    NoFolder(std::path::PathBuf),
    #[error("{0}")]
    Invalid(String),
}

impl From<Failure> for DeployCommitResponse {
    fn from(failure: Failure) -> Self {
        let is_transient = match &failure {
            Failure::Tool(storage::Error::Tool { program: "git", said }) => {
                TRANSIENT.iter().any(|words| said.to_lowercase().contains(words))
            }
            Failure::Tool(_) | Failure::Disk(_) | Failure::Timeout(_) => true,
            _ => false,
        };
        let state = if is_transient { State::Interrupted } else { State::Failed };
        Self { state: state.into(), message: failure.to_string(), subject: String::new() }
    }
}
