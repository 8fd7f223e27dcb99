//! The commit that a project's files come from, for the revision to show.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use proto::v1::GitCommit;

/// A huge repository must not hold up a deploy.
const TIMEOUT: Duration = Duration::from_secs(5);

/// `None` outside of a repository, and without git.
pub(crate) async fn commit(directory: &Path) -> Option<GitCommit> {
    directory.ancestors().find(|folder| folder.join(".git").exists())?;
    // It may only lie below a repository, such as that of a home directory.
    git(directory, &["ls-tree", "HEAD"]).await.filter(|tracked| !tracked.is_empty())?;
    let (head, status) = tokio::join!(
        git(directory, &["log", "-1", "--no-show-signature", "--format=%H %s"]),
        git(
            directory,
            &["status", "--porcelain=v2", "--branch", "--no-ahead-behind", "--untracked-files=no"]
        )
    );
    let (id, subject) = head.as_ref()?.split_once(' ')?;
    let mut lines = status.as_ref()?.lines();
    let branch =
        lines.find_map(|line| line.strip_prefix("# branch.head ")).filter(|name| *name != "(detached)");
    Some(GitCommit {
        id: id.to_owned(),
        subject: format!("{:.300}", subject.trim()),
        branch: branch.unwrap_or_default().to_owned(),
        is_dirty: lines.any(|line| !line.starts_with('#')),
    })
}

/// Whether git has this file.
pub(crate) async fn is_tracked(file: &Path) -> bool {
    let Some((directory, name)) = file.parent().zip(file.file_name().and_then(|name| name.to_str())) else {
        return false;
    };
    git(directory, &["--literal-pathspecs", "ls-files", "--error-unmatch", "--", name]).await.is_some()
}

async fn git(directory: &Path, arguments: &[&str]) -> Option<String> {
    let mut command = tokio::process::Command::new("git");
    command.args(["--no-optional-locks", "-c", "core.fsmonitor="]).args(arguments).current_dir(directory);
    let output = tokio::time::timeout(TIMEOUT, command.stdin(Stdio::null()).kill_on_drop(true).output())
        .await
        .ok()?
        .ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}
