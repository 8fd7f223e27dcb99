//! `ctl stack runs`, and waiting for a run.

use std::process::ExitCode;
use std::time::Duration;

use ctl_client::Target;
use ctl_client::view::git::{FollowRow, RunRow};
use proto::v1::git_client::GitClient;
use proto::v1::{FollowedStack, GetRunOutputRequest, GitRun, ListFollowedStacksRequest, git_run::State};
use safe_text::printable;

use crate::cmd::folder;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// List the stacks that follow git, or the runs of one, or show the output of a run
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Stack name
    stack: Option<String>,
    /// Number of a run
    run: Option<u64>,
}

pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut git = Target::from(global).git().await?;
    let Args { mut stack, mut run } = args;
    // In a project's folder, a number alone is a run of its stack.
    if let Some(name) = &stack
        && let (Ok(number), None) = (name.parse(), run)
        && get(&mut git, name).await.is_err()
        && let Ok(here) = folder::stack_name(global).await
    {
        (stack, run) = (Some(here), Some(number));
    }

    match (stack, run) {
        (None, _) => {
            let stacks =
                git.list_followed_stacks(ListFollowedStacksRequest::default()).await?.into_inner().stacks;
            let here = folder::stack_name(global)
                .await
                .ok()
                .filter(|here| stacks.iter().any(|stack| stack.name == *here));

            output::list(global.output, &Vec::from_iter(stacks.into_iter().map(FollowRow::from)));
            if let Some(here) = here {
                output::note(&format!("the runs of this folder's stack:  ctl stack runs {here}"));
            }
        }
        (Some(stack), None) => {
            let followed = get(&mut git, &stack).await?;
            output::list(global.output, &Vec::from_iter(followed.runs.iter().rev().map(RunRow::from)));
            warn(&followed.problems);
        }
        (Some(stack), Some(run)) => {
            let text = text(
                &git.get_run_output(GetRunOutputRequest { stack, run, offset: 0 }).await?.get_ref().data,
            );
            let lines = Vec::from_iter(text.lines());
            output::result_lines(global.output, &lines, &serde_json::json!({"run": run, "output": text}));
        }
    }
    Ok(ExitCode::SUCCESS)
}

pub(super) async fn get(git: &mut GitClient, stack: &str) -> Result<FollowedStack, CommandError> {
    let mut listed =
        git.list_followed_stacks(ListFollowedStacksRequest { stack: stack.to_owned() }).await?.into_inner();
    listed.stacks.pop().ok_or_else(|| {
        CommandError::new(Kind::NotFound, format!("stack {stack} does not follow git"))
            .hint("list those that do:  ctl stack runs")
    })
}

/// Whoever can push has written this, so it must not steer the terminal.
fn text(output: &[u8]) -> String {
    Vec::from_iter(String::from_utf8_lossy(output).lines().map(printable)).join("\n")
}

fn warn(problems: &[String]) {
    output::warnings(&Vec::from_iter(problems.iter().map(|problem| printable(problem))));
}

/// The error for a run whose commit would leave data behind.
fn waits(stack: &str, run: &GitRun) -> CommandError {
    let message = format!("run {} of {stack} waits: {}", run.number, printable(&run.message));
    let mut error = CommandError::new(Kind::NotConverged, message);

    let keep = match run.left_data.iter().find(|name| !name.starts_with('/')) {
        Some(volume) => format!(", as with `name: {}` on the new volume", printable(volume)),
        None => String::new(),
    };
    error = error.hint(format!("to keep using that data, push a commit that mounts it{keep}"));
    error.hint(format!("to go on without it:  ctl stack sync {stack} --leave-data"))
}

/// Shows the output of the branch's runs from the number `first` on, until one of them has deployed its commit or failed.
pub(in crate::cmd) async fn wait(
    git: &mut GitClient,
    stack: &str,
    first: u64,
) -> Result<GitRun, CommandError> {
    let mut next = GetRunOutputRequest { stack: stack.to_owned(), run: first, offset: 0 };
    let mut problems = Vec::new();
    loop {
        let followed = get(git, stack).await?;
        if followed.problems != problems {
            problems = followed.problems;
            warn(&problems);
        }
        if let Some(run) =
            followed.runs.into_iter().find(|run| run.pull_request == 0 && run.number >= next.run)
        {
            next.run = run.number;
            // If its node is down, its outcome will say so.
            let data = git
                .get_run_output(next.clone())
                .await
                .map(|answer| answer.into_inner().data)
                .unwrap_or_default();
            if let Some(end) = data.iter().rposition(|byte| *byte == b'\n') {
                output::note(&text(&data[..end]));
                next.offset += end as u64 + 1;
            }
            let message = printable(&run.message);
            match run.state() {
                State::Running => {}
                State::Deployed => return Ok(run),
                State::Failed if !run.left_data.is_empty() => return Err(waits(stack, &run)),
                State::Failed => {
                    let error = CommandError::new(
                        Kind::NotConverged,
                        format!("run {} of {stack} failed: {message}", run.number),
                    );
                    return Err(error.hint(format!(
                        "push a new commit, or try this one again:  ctl stack sync --force {stack}"
                    )));
                }
                State::Interrupted => {
                    output::note(&format!("run {} will be repeated: {message}", run.number));
                    next.run += 1;
                    next.offset = 0;
                }
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
