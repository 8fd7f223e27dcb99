//! Checks a commit out, with its submodules, within limits of time and space. Only what has changed since the last run is fetched.

use std::path::Path;
use std::time::{Duration, Instant};

use container_spec::git::is_commit_id;
use proto::v1::DeployCommitRequest;

use crate::failure::Failure;
use crate::git::Git;
use crate::workspace::Workspace;

const TIMEOUT: Duration = Duration::from_secs(900);
const SIZE_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// How far back a history is searched for the deployed commit, in two steps.
const DEPTHS: [&str; 2] = ["--depth=50", "--depth=10000"];
/// A repository with commits only, within the one that is checked out.
const HISTORY: &str = "--git-dir=/git/history";

/// Returns the commit's subject. After a failure nothing of the repository is left.
pub(crate) async fn prepare(
    workspace: &Workspace,
    request: &DeployCommitRequest,
    commit: &str,
) -> Result<String, Failure> {
    if !is_commit_id(commit) {
        return Err(Failure::Invalid("the request names no commit".to_owned()));
    }
    let remote = request.remote.clone().unwrap_or_default();
    let git = Git { remote: &remote, workspace: Some(workspace) };
    let work = async {
        if !workspace.reuse(&remote.url).await? {
            init(&git, "--git-dir=/git", commit).await?;
        }
        let subject = tokio::select! {
            subject = Box::pin(check_out(&git, request, commit)) => subject?,
            failure = watch_size(workspace, request.max_bytes) => return Err(failure),
            () = tokio::time::sleep(TIMEOUT) => return Err(Failure::Timeout(TIMEOUT)),
        };
        // Old commits add up, and must never be the reason for a refusal.
        if check_size(workspace, request.max_bytes).await? < request.max_bytes / 2 {
            workspace.mark_reusable(&remote.url).await?;
        }
        Ok(subject)
    };
    let outcome = work.await;
    if outcome.is_err()
        && let Err(error) = workspace.clear().await
    {
        tracing::warn!(stack = request.stack, %error, "cannot delete a checkout; the next run will");
    }
    outcome
}

async fn init(git: &Git<'_>, directory: &str, commit: &str) -> Result<(), Failure> {
    let format = if commit.len() == 64 { "--object-format=sha256" } else { "--object-format=sha1" };
    git.run(&[directory, "init", "--quiet", "--template=", format]).await?;
    git.run(&[directory, "config", "remote.origin.url", &git.remote.url]).await.map(drop)
}

async fn check_out(git: &Git<'_>, request: &DeployCommitRequest, commit: &str) -> Result<String, Failure> {
    git.run(&["fetch", "--quiet", "--no-tags", "--depth=1", "origin", &format!("+{commit}:refs/fetched")])
        .await?;
    let object = git.run(&["cat-file", "commit", commit]).await?;
    let (header, message) = object.split_once("\n\n").unwrap_or((&object, ""));
    let ancestor = request.ancestor.as_str();
    let is_parent = header.lines().any(|line| line.strip_prefix("parent ") == Some(ancestor));
    if !ancestor.is_empty()
        && ancestor != commit
        && !is_parent
        && !descends_from(git, commit, ancestor).await?
    {
        return Err(Failure::ForcePushed { ancestor: ancestor.to_owned(), stack: request.stack.clone() });
    }
    git.run(&["checkout", "--quiet", "--force", "--detach", commit]).await?;
    git.run(&["clean", "--quiet", "-ffdx"]).await?;
    if !git.run(&["ls-files", ".gitmodules"]).await?.is_empty() {
        git.run(&["submodule", "--quiet", "sync", "--recursive"]).await?;
        git.run(&["submodule", "--quiet", "update", "--init", "--force", "--recursive", "--depth=1"]).await?;
    }
    let in_lfs = format!(":(literal,attr:filter=lfs){}", project_folder(request).display());
    if let Some(pointer) = git.run(&["ls-files", "--", &in_lfs]).await?.lines().next() {
        return Err(Failure::Lfs(pointer.to_owned()));
    }
    Ok(format!("{:.300}", message.lines().next().unwrap_or_default()))
}

/// That of the first Compose file, from the repository's root.
pub(crate) fn project_folder(request: &DeployCommitRequest) -> &Path {
    let first = request.deploy.iter().flat_map(|job| &job.files).next();
    first.and_then(|file| Path::new(file).parent()).unwrap_or(Path::new(""))
}

async fn descends_from(git: &Git<'_>, commit: &str, ancestor: &str) -> Result<bool, Failure> {
    init(git, HISTORY, commit).await?;
    for depth in DEPTHS {
        git.run(&[HISTORY, "fetch", "--quiet", "--no-tags", "--filter=tree:0", depth, "origin", commit])
            .await?;
        if git.run(&[HISTORY, "rev-list", commit]).await?.lines().any(|id| id == ancestor) {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn check_size(workspace: &Workspace, max_bytes: u64) -> Result<u64, Failure> {
    Some(workspace.size().await?).filter(|bytes| *bytes <= max_bytes).ok_or(Failure::TooLarge(max_bytes))
}

async fn watch_size(workspace: &Workspace, max_bytes: u64) -> Failure {
    let mut pause = SIZE_CHECK_INTERVAL;
    loop {
        tokio::time::sleep(pause).await;
        let began = Instant::now();
        if let Err(failure) = check_size(workspace, max_bytes).await {
            return failure;
        }
        pause = SIZE_CHECK_INTERVAL.max(2 * began.elapsed());
    }
}
