//! Applies changes of followed stacks and their runs.

use std::sync::Arc;

use super::{RETRY_DELAYS, RUN_TIMEOUT, left_data};
use crate::access::sign_on;
use crate::event::Event;
use crate::ids::NodeId;
use crate::object::git::{Change, Commit, Follow, Run, RunState, Source, Step, Target, Webhook};
use crate::object::sign_on::Session;
use crate::preview;
use crate::refusal::Refusal;
use crate::state::State;
use crate::text::one_line;
use crate::time::Timestamp;

const MAX_FOLLOWS: usize = 1_000;
/// Beside the last one of each target.
const KEPT_RUNS: u64 = 20;

pub(crate) fn apply(state: &mut State, change: &Change) -> Result<Vec<Event>, Refusal> {
    let Change { stack, step, at } = change;
    let mut follow = match (state.follow(stack), step) {
        (Some(known), _) => Follow::clone(known),
        (None, Step::Follow { source, webhook }) => create(state, stack, source, webhook)?,
        (None, _) => return Err(Refusal::NotFound { object: format!("git source of stack {stack:.64}") }),
    };
    match step {
        Step::Follow { source, .. } => set_source(&mut follow, source),
        Step::Unfollow => {
            state.begin();
            unfollow(state, stack);
            return Ok(vec![Event::Noted]);
        }
        Step::Retry => {
            follow.deployed = None;
            for run in &mut follow.runs {
                run.is_stale |= run.target == Target::Branch || run.state != RunState::Deployed;
            }
        }
        Step::Redeploy { of_previews } => {
            for run in &mut follow.runs {
                run.is_stale |= run.target.pull_request().is_some() == *of_previews;
            }
        }
        Step::Start { id, target, commit, node } => {
            start(&mut follow, id, *target, commit, *node, *at)?;
            let session = Session {
                user: follow.source.user,
                expires: at.plus(RUN_TIMEOUT),
                matched: None,
                parent: None,
            };
            let origin = format!("run {} of stack {stack}, commit {}", follow.last_number, commit.id);
            sign_on::log_in(state, id, &session, &origin, *at)?;
        }
        Step::End { id, state: outcome, message, subject } => {
            end(&mut follow, id, *outcome, message, subject, *at)?;
        }
        Step::Reported { id } => follow.runs.iter_mut().for_each(|run| run.is_reported |= run.id == *id),
        Step::Close { pull_request } => {
            let target = Target::PullRequest(*pull_request);
            follow.runs.retain(|run| run.target != target);
            preview::expire(state, &target.stack(stack), stack, *at);
        }
        Step::Hold { id, data } => {
            for run in follow.runs.iter_mut().filter(|run| run.id == *id) {
                run.left_data.clone_from(data);
            }
        }
        Step::LeaveData { commit } => left_data::agree(&mut follow, stack, commit)?,
    }
    state.begin();
    end_sessions(state, stack, &follow.runs);
    state.follows.insert_mut(stack.clone(), Arc::new(follow));
    Ok(vec![Event::Noted])
}

/// Within a write that has begun.
pub(crate) fn unfollow(state: &mut State, stack: &str) {
    end_sessions(state, stack, &[]);
    state.follows.remove_mut(stack);
}

/// Ends the sessions of the stored runs, except those that are in progress among `runs`.
fn end_sessions(state: &mut State, stack: &str, runs: &[Run]) {
    let Some(stored) = state.follow(stack).cloned() else { return };
    let is_running =
        |runs: &[Run], id: &str| runs.iter().any(|run| run.id == id && run.state == RunState::Running);
    sign_on::end_sessions(state, |id, _| is_running(&stored.runs, id) && !is_running(runs, id));
}

fn create(state: &State, stack: &str, source: &Source, webhook: &Webhook) -> Result<Follow, Refusal> {
    if state.follows.size() >= MAX_FOLLOWS {
        return Err(Refusal::Limit(format!("at most {MAX_FOLLOWS} stacks can follow git; unfollow one")));
    }
    if state.preview(stack).is_some() {
        return Err(Refusal::Exists { object: format!("preview {stack}") });
    }
    Ok(Follow {
        source: source.clone(),
        webhook: webhook.clone(),
        runs: Vec::new(),
        last_number: 0,
        deployed: None,
        may_leave: None,
    })
}

fn set_source(follow: &mut Follow, source: &Source) {
    if follow.source.url != source.url || follow.source.branch != source.branch {
        follow.deployed = None;
    }
    for run in &mut follow.runs {
        run.is_stale |= follow.source != *source || run.state == RunState::Failed;
    }
    follow.source = source.clone();
}

fn start(
    follow: &mut Follow,
    id: &str,
    target: Target,
    commit: &Commit,
    node: NodeId,
    at: Timestamp,
) -> Result<(), Refusal> {
    let retries = match follow.last_run(target) {
        Some(last) if last.state == RunState::Running => {
            return Err(Refusal::Exists { object: format!("run {}", last.number) });
        }
        Some(last)
            if last.state == RunState::Interrupted && last.commit.id == commit.id && !last.is_stale =>
        {
            last.retries + 1
        }
        _ => 0,
    };
    if target == Target::Branch {
        follow.may_leave.take_if(|consent| consent.commit != commit.id);
    }
    follow.last_number += 1;
    follow.runs.push(Run {
        number: follow.last_number,
        id: id.to_owned(),
        target,
        commit: commit.clone(),
        node,
        state: RunState::Running,
        message: String::new(),
        retries,
        started_at: at,
        ended_at: Timestamp::default(),
        is_stale: false,
        is_reported: false,
        left_data: Vec::new(),
    });
    let last: Vec<u64> = follow.last_runs().map(|run| run.number).collect();
    follow.runs.retain(|run| run.number + KEPT_RUNS > follow.last_number || last.contains(&run.number));
    Ok(())
}

fn end(
    follow: &mut Follow,
    id: &str,
    outcome: RunState,
    message: &str,
    subject: &str,
    at: Timestamp,
) -> Result<(), Refusal> {
    let run = follow.runs.iter_mut().find(|run| run.id == id && run.state == RunState::Running);
    let run = run.ok_or_else(|| Refusal::NotFound { object: "run in progress".to_owned() })?;
    let is_given_up = outcome == RunState::Interrupted && run.retries as usize >= RETRY_DELAYS.len();
    run.state = if is_given_up { RunState::Failed } else { outcome };
    run.message = one_line(message);
    run.commit.subject = one_line(subject);
    run.ended_at = at;
    // A stale one may be of another branch.
    if run.target == Target::Branch && outcome == RunState::Deployed && !run.is_stale {
        follow.deployed = Some(run.commit.id.clone());
        follow.may_leave = None;
    }
    Ok(())
}
