//! Commits, stacks that follow git, and their runs as users see them.

use std::collections::BTreeMap;
use std::fmt;

use proto::v1::{FollowedStack, GitCommit, GitRun, git_run::State};
use safe_text::printable;
use serde::Serialize;

use super::{Row, time};

/// A commit. As text, it is its short hash and the beginning of its subject.
#[derive(Debug, Serialize)]
pub struct CommitRow {
    id: String,
    subject: String,
    branch: String,
    dirty: bool,
}

impl From<&GitCommit> for CommitRow {
    fn from(commit: &GitCommit) -> Self {
        let GitCommit { id, subject, branch, is_dirty } = commit.clone();
        Self { id, subject, branch, dirty: is_dirty }
    }
}

impl fmt::Display for CommitRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.7}{} {:.50}", self.id, if self.dirty { "-dirty" } else { "" }, printable(&self.subject))
    }
}

/// How far a run is, in one word.
pub fn status(run: &GitRun) -> &'static str {
    match run.state() {
        State::Running => "running",
        State::Deployed => "deployed",
        State::Failed if !run.left_data.is_empty() => "waiting",
        State::Failed => "failed",
        State::Interrupted => "interrupted",
    }
}

/// One attempt to deploy a commit.
#[derive(Debug, Serialize)]
pub struct RunRow {
    run: u64,
    stack: String,
    pull_request: Option<u64>,
    status: &'static str,
    started: String,
    ended: Option<String>,
    #[serde(skip)]
    age: String,
    node: String,
    commit: CommitRow,
    message: String,
}

impl From<&GitRun> for RunRow {
    fn from(run: &GitRun) -> Self {
        Self {
            run: run.number,
            stack: run.stack.clone(),
            pull_request: Some(run.pull_request).filter(|number| *number != 0),
            status: status(run),
            started: time::rfc3339(run.started_at_ms),
            ended: (run.ended_at_ms != 0).then(|| time::rfc3339(run.ended_at_ms)),
            age: time::age(run.started_at_ms, time::now_ms()),
            node: run.node.clone(),
            commit: CommitRow::from(&run.commit.clone().unwrap_or_default()),
            message: run.message.clone(),
        }
    }
}

impl Row for RunRow {
    fn headings() -> Vec<&'static str> {
        vec!["RUN", "STACK", "STATUS", "AGE", "NODE", "COMMIT", "MESSAGE"]
    }
    fn cells(&self) -> Vec<String> {
        vec![
            self.run.to_string(),
            self.stack.clone(),
            self.status.to_owned(),
            self.age.clone(),
            self.node.clone(),
            self.commit.to_string(),
            printable(&self.message),
        ]
    }
}

/// A stack that follows git.
#[derive(Debug, Serialize)]
pub struct FollowRow {
    name: String,
    url: String,
    branch: String,
    user: String,
    previews: bool,
    /// The Compose files; none: those that Compose looks for.
    files: Vec<String>,
    profiles: Vec<String>,
    /// The names of its secrets, by the option of `ctl stack follow` that gives each.
    secrets: BTreeMap<&'static str, String>,
    /// Of the branch.
    last_run: Option<RunRow>,
    problems: Vec<String>,
}

impl From<FollowedStack> for FollowRow {
    fn from(stack: FollowedStack) -> Self {
        let FollowedStack { name, url, branch, user, has_previews, runs, problems, options } = stack;
        let last_run = runs.iter().rfind(|run| run.pull_request == 0).map(RunRow::from);

        let options = options.unwrap_or_default();
        let mut secrets = BTreeMap::from([
            ("credential", options.credential),
            ("env-secret", options.env_secret),
            ("preview-env-secret", options.previews.unwrap_or_default().env_secret),
            ("registry-secret", options.registry_secret),
            ("ssh-key", options.ssh_key),
        ]);
        secrets.retain(|_, name| !name.is_empty());

        Self {
            name,
            url,
            branch,
            user,
            previews: has_previews,
            files: options.files,
            profiles: options.profiles,
            secrets,
            last_run,
            problems,
        }
    }
}

impl Row for FollowRow {
    fn headings() -> Vec<&'static str> {
        vec!["STACK", "REPOSITORY", "BRANCH", "AS", "PREVIEWS", "LAST RUN"]
    }
    fn cells(&self) -> Vec<String> {
        let last_run = self.last_run.as_ref().map(|run| format!("{}: {}", run.status, run.commit));
        vec![
            self.name.clone(),
            self.url.clone(),
            printable(&self.branch),
            self.user.clone(),
            if self.previews { "yes" } else { "no" }.to_owned(),
            last_run.unwrap_or_default(),
        ]
    }
}
