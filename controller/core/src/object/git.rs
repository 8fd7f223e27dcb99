//! A stack that follows a branch in git, and its runs.

use std::fmt;
use std::time::Duration;

use container_spec::preview;
use serde::{Deserialize, Serialize};

use super::Sealed;
use crate::ids::{FileId, NodeId, UserId};
use crate::text::one_line;
use crate::time::Timestamp;

/// A commit in git.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Commit {
    /// Its whole hash.
    pub id: String,
    /// The first line of its message; empty until it was fetched.
    pub subject: String,
    /// May be empty.
    pub branch: String,
    /// What was deployed had further changes.
    pub is_dirty: bool,
}

impl Commit {
    /// Makes short lines of the texts. `None` if `id` is no hash.
    #[must_use]
    pub fn new(id: &str, subject: &str, branch: &str) -> Option<Self> {
        container_spec::git::is_commit_id(id).then(|| Self {
            id: id.to_owned(),
            subject: one_line(subject),
            branch: one_line(branch),
            is_dirty: false,
        })
    }
}

impl fmt::Display for Commit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.7}{}", self.id, if self.is_dirty { "-dirty" } else { "" })
    }
}

/// Stored under the name of its stack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Follow {
    /// What it follows, and how.
    pub source: Source,
    /// Stays when the source changes.
    pub webhook: Webhook,
    /// The newest last: the last few, and the last of the branch and of each open pull request.
    pub runs: Vec<Run>,
    /// The number of the last run that was started.
    pub last_number: u64,
    /// The commit of the branch that was deployed last. A history without it was force-pushed.
    pub deployed: Option<String>,
    /// Until that commit is deployed, or another one runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub may_leave: Option<Consent>,
}

/// A person has agreed that one commit leaves data behind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Consent {
    /// Its whole hash.
    pub commit: String,
    /// The names of volumes, and paths of hosts.
    pub data: Vec<String>,
}

/// The options of `ctl stack follow`. Secrets go by ID, so that nobody else's can take the name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    pub url: String,
    pub branch: String,
    pub user: UserId,
    pub files: Vec<String>,
    pub profiles: Vec<String>,
    pub credential: Option<FileId>,
    pub ssh_key: Option<FileId>,
    pub known_hosts: String,
    pub ca: String,
    pub env_secret: Option<FileId>,
    pub registry_secret: Option<FileId>,
    pub forge: Option<Forge>,
    /// As it was given; empty if it follows from `url`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub forge_url: String,
    pub sets_status: bool,
    pub interval: Duration,
    pub max_bytes: u64,
    pub allow_force_push: bool,
    pub previews: Option<Previews>,
}

impl Source {
    /// A public repository with the default options.
    #[must_use]
    pub fn new(url: &str, branch: &str, user: UserId) -> Self {
        Self {
            url: url.to_owned(),
            branch: branch.to_owned(),
            user,
            files: Vec::new(),
            profiles: Vec::new(),
            credential: None,
            ssh_key: None,
            known_hosts: String::new(),
            ca: String::new(),
            env_secret: None,
            registry_secret: None,
            forge: None,
            forge_url: String::new(),
            sets_status: false,
            interval: Duration::from_secs(60),
            max_bytes: 2 << 30,
            allow_force_push: false,
            previews: None,
        }
    }

    /// All that it names.
    pub fn secrets(&self) -> impl Iterator<Item = FileId> {
        let of_previews = self.previews.as_ref().and_then(|previews| previews.env_secret);
        [self.credential, self.ssh_key, self.env_secret, self.registry_secret, of_previews]
            .into_iter()
            .flatten()
    }
}

/// How pull requests are deployed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Previews {
    /// The stack whose volumes are cloned; may be empty.
    pub data_from: String,
    /// Of their host names; may be empty.
    pub domain: String,
    /// Their `.env`.
    pub env_secret: Option<FileId>,
    /// Further pull requests wait.
    pub max_previews: u32,
}

/// The API that has a repository's pull requests and commit statuses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forge {
    /// Otherwise it is GitHub's, which Gitea has too.
    pub is_gitlab: bool,
    /// Of the repository in it.
    pub url: String,
}

/// How a forge announces a push.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Webhook {
    /// The end of its URL. It is random, so that strangers cannot cause findings.
    pub id: String,
    /// The key of its signatures.
    pub secret: Sealed,
}

/// What a run deploys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Target {
    /// The branch, as the followed stack.
    Branch,
    /// The pull request with this number, as a preview.
    PullRequest(u64),
}

impl Target {
    /// The number of a pull request.
    #[must_use]
    pub fn pull_request(self) -> Option<u64> {
        if let Self::PullRequest(number) = self { Some(number) } else { None }
    }

    /// The label of its preview: `pr-12`.
    #[must_use]
    pub fn label(self) -> Option<String> {
        self.pull_request().map(|number| format!("pr-{number}"))
    }

    /// The stack that it is deployed as.
    #[must_use]
    pub fn stack(self, followed: &str) -> String {
        self.label().map_or_else(|| followed.to_owned(), |label| preview::stack_name(followed, &label))
    }
}

/// One attempt to fetch, build and deploy a commit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// From 1 on.
    pub number: u64,
    /// Also of its user's session. That ends with the run, so a node that was given up cannot deploy an old commit.
    pub id: String,
    /// What it is for.
    pub target: Target,
    /// What it deploys.
    pub commit: Commit,
    /// It runs there, and its output stays there.
    pub node: NodeId,
    /// How far it is.
    pub state: RunState,
    /// Why it did not deploy.
    pub message: String,
    /// How many runs of this commit were interrupted just before it.
    pub retries: u32,
    /// When it began.
    pub started_at: Timestamp,
    /// Zero while it runs.
    pub ended_at: Timestamp,
    /// Its commit is to run again, because somebody has asked or changed the source.
    pub is_stale: bool,
    /// The forge has its outcome.
    pub is_reported: bool,
    /// The volumes and paths that its commit would have left behind, so that its deploy was refused.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_data: Vec<String>,
}

/// How far a run is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RunState {
    /// It has not ended.
    Running,
    /// The stack runs its commit.
    Deployed,
    /// Its commit is not tried again.
    Failed,
    /// A node, the leader or the network failed. Its commit is tried again.
    Interrupted,
}

impl Follow {
    /// The newest run for a target.
    #[must_use]
    pub fn last_run(&self, target: Target) -> Option<&Run> {
        self.runs.iter().rfind(|run| run.target == target)
    }

    /// The newest run of the branch, and of each pull request that is open as far as is known.
    pub fn last_runs(&self) -> impl Iterator<Item = &Run> {
        self.runs.iter().filter(|run| self.last_run(run.target).is_some_and(|last| last.number == run.number))
    }
}

/// One change of a followed stack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// Its name.
    pub stack: String,
    /// What happens.
    pub step: Step,
    /// Now.
    pub at: Timestamp,
}

/// What a [`Change`] does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Sets the source, and the webhook unless there is one.
    Follow { source: Box<Source>, webhook: Webhook },
    /// Stops following.
    Unfollow,
    /// Has the branch and failed pull requests run again, and accepts a force push.
    Retry,
    /// Has the commit of the branch, or those of all pull requests, run again. Since generation 22.
    Redeploy { of_previews: bool },
    /// Starts a run and its session. Refused while its target has another.
    Start { id: String, target: Target, commit: Commit, node: NodeId },
    /// Ends them.
    End { id: String, state: RunState, message: String, subject: String },
    /// The forge has the outcome of a run.
    Reported { id: String },
    /// Forgets a pull request, and has its preview expire.
    Close { pull_request: u64 },
    /// Notes why the deploy of a run is refused.
    Hold { id: String, data: Vec<String> },
    /// Has this commit run again, and lets it leave that data.
    LeaveData { commit: String },
}

impl Step {
    pub(crate) fn is_about_left_data(&self) -> bool {
        matches!(self, Self::Hold { .. } | Self::LeaveData { .. })
    }
}
