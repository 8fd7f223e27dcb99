//! What the leader does next for a stack that follows git.
//!
//! Each commit is tried once, so a rollback lasts until the next push. Commits that arrive during a run are skipped, except the
//! newest. Only an interrupted run is repeated.

pub(crate) mod apply;
pub(crate) mod health;
pub mod left_data;

use std::sync::Arc;
use std::time::Duration;

use crate::access::rule;
use crate::command::Command;
use crate::generation;
use crate::image::distribution::holders_first;
use crate::object::git::{Change, Follow, RunState, Step, Target};
use crate::object::{Node, User};
use crate::preview;
use crate::state::State;
use crate::time::Timestamp;

/// For fetching, building and rolling out one commit.
pub const RUN_TIMEOUT: Duration = Duration::from_secs(2 * 3600);
/// Before each further attempt. After the last one the commit has failed.
const RETRY_DELAYS: [Duration; 5] = [
    Duration::from_secs(1),
    Duration::from_secs(5),
    Duration::from_secs(15),
    Duration::from_secs(60),
    Duration::from_secs(600),
];

/// What to do about the newest commit of a branch or pull request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Nothing: it was tried.
    Done,
    /// Start a run.
    Run,
    /// Its stack is being changed, or its retry is not due.
    Wait,
    /// The followed stack has too many previews for another.
    OverLimit,
}

/// Decides about the commit `head`.
#[must_use]
pub fn next(state: &State, followed: &str, target: Target, head: &str, now: Timestamp) -> Next {
    let Some(follow) = state.follow(followed) else { return Next::Done };
    if target == Target::Branch && crate::recovery::is_stack_paused(state, followed) {
        return Next::Wait;
    }

    match follow.last_run(target) {
        Some(last) if last.state == RunState::Running => return Next::Wait,
        Some(last) if last.commit.id == head && !last.is_stale => {
            let delay =
                RETRY_DELAYS.get(last.retries as usize).filter(|_| last.state == RunState::Interrupted);
            let Some(delay) = delay else { return Next::Done };
            if (last.ended_at..last.ended_at.plus(*delay)).contains(&now) {
                return Next::Wait;
            }
        }
        _ => {}
    }
    let stack = target.stack(followed);
    if state.stack(&stack).is_some_and(|stack| stack.rollout.is_some())
        || preview::is_being_cleaned_up(state, &stack, now)
    {
        return Next::Wait;
    }
    match (target, &follow.source.previews) {
        (Target::PullRequest(_), None) => Next::Done,
        (Target::PullRequest(_), Some(previews))
            if !state.is_preview(&stack)
                && preview::count(state, followed) >= previews.max_previews as usize =>
        {
            Next::OverLimit
        }
        _ => Next::Run,
    }
}

/// The steps that end the runs which the State has in progress. A new leader begins with them.
pub fn interrupt(follow: &Follow) -> impl Iterator<Item = (Target, Step)> {
    follow.runs.iter().filter(|run| run.state == RunState::Running).map(|run| {
        let message = "the leader has changed".to_owned();
        (
            run.target,
            Step::End { id: run.id.clone(), state: RunState::Interrupted, message, subject: String::new() },
        )
    })
}

/// The nodes that may run this user's commits. The order is that of `ctl deploy`, so the first has the build cache.
#[must_use]
pub fn builders<'a>(state: &'a State, user: &User) -> Vec<&'a Arc<Node>> {
    let mut nodes = holders_first(state);
    nodes
        .retain(|node| node.description.agent_generation >= generation::GIT && rule::allows_node(user, node));
    nodes
}

/// The log entry for a step.
#[must_use]
pub fn command(stack: &str, step: Step, at: Timestamp) -> Command {
    Command::ChangeFollow(Box::new(Change { stack: stack.to_owned(), step, at }))
}
