//! Start checks: a stack's latest backup is restored into a preview, whose services have to become healthy.
//!
//! ```text
//! begun by a user or the schedule ──► Preparing ──► Starting ──► Removing ──► over
//!                                         └── cancelled, or no preview is possible ──┘
//! ```
//!
//! Each phase is in the State, so a new leader goes on. The preview is removed as any other that has expired.

pub mod copy;
pub(crate) mod health;
mod judge;

use std::time::Duration;

use crate::command::Command;
use crate::object::StackState;
use crate::object::start_check::{Change, Outcome, Phase, StartCheck, Step};
use crate::preview;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::protection;

/// A check fails when its preview expires.
pub const PREVIEW_TTL: Duration = Duration::from_secs(24 * 3600);
/// Further checks wait, because each takes memory and disk beside the services that run.
const MAX_CONCURRENT: usize = 2;
/// After a cancelled check, the schedule begins no other for so long.
const RETRY_DELAY: Duration = Duration::from_secs(3600);

/// What the leader does next about a check in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// Nothing yet; says what is waited for.
    Wait(String),
    /// Choose the backups, and create the preview.
    Deploy,
    /// Add the logs of the failed services, and record this result.
    End(Outcome),
    /// The preview is gone.
    Close,
}

/// `None` if the stack has no check in progress.
#[must_use]
pub fn next(state: &State, stack: &str, now: Timestamp) -> Option<Next> {
    let check = state.start_check(stack)?;

    Some(match check.phase.as_ref()? {
        Phase::Preparing => {
            if state.stack(stack).is_some_and(|stack| stack.rollout.is_some()) {
                Next::Wait(format!("a deploy of {stack} is in progress"))
            } else if checks_ahead(state, stack, check) >= MAX_CONCURRENT {
                Next::Wait("other stacks are being checked".to_owned())
            } else {
                Next::Deploy
            }
        }
        Phase::Starting(started) => judge::judge(state, stack, check.number, started, now),
        Phase::Removing { preview } => {
            if state.is_preview(preview) || preview::is_being_cleaned_up(state, preview, now) {
                Next::Wait("removing the preview".to_owned())
            } else {
                Next::Close
            }
        }
    })
}

fn checks_ahead(state: &State, stack: &str, check: &StartCheck) -> usize {
    let others = state.start_checks().filter(|(name, other)| match other.phase {
        None => false,
        Some(Phase::Preparing) => (other.began_at, name.as_str()) < (check.began_at, stack),
        Some(_) => true,
    });
    others.count()
}

/// Why a stack cannot be checked at all, and what to do about it.
#[must_use]
pub fn obstacle(state: &State, stack: &str) -> Option<String> {
    if state.stack(stack).is_none() {
        return Some(format!("stack {stack} was not deployed with `ctl deploy`, or has been removed"));
    }

    let records = state.locations().filter(|record| record.stack == stack);
    let volumes = records.filter_map(|record| state.volume(&record.name));
    let covered: Vec<_> = volumes.filter(|volume| protection::backup_of(state, volume).is_some()).collect();
    if covered.is_empty() {
        return Some(format!(
            "no volume of stack {stack} has backups; give them x-backup, or see `ctl backup enable`"
        ));
    }

    let new = covered.iter().find(|volume| volume.backups.last.is_none() && !volume.is_new())?;
    Some(format!("volume {} has no backup yet; make one first: ctl backup create --stack {stack}", new.name))
}

/// When a scheduled stack should have its next result. A time that a wrong clock has left in the future does not count.
fn result_due(check: &StartCheck, now: Timestamp) -> Option<Timestamp> {
    let schedule = check.schedule?;
    match check.last.as_ref().filter(|last| last.ended_at <= now.plus(RETRY_DELAY)) {
        Some(last) => Some(last.ended_at.plus(schedule.every).max(schedule.since.min(now))),
        None => Some(schedule.since.min(now)),
    }
}

/// When the schedule begins the next check.
#[must_use]
pub fn next_at(check: &StartCheck, now: Timestamp) -> Option<Timestamp> {
    let due = result_due(check, now)?;
    let schedule = check.schedule?;

    let has_result = check.last.as_ref().is_some_and(|last| last.number == check.number);
    if has_result || check.began_at < schedule.since || check.began_at > now.plus(RETRY_DELAY) {
        return Some(due);
    }
    Some(due.max(check.began_at.plus(RETRY_DELAY.min(schedule.every))))
}

/// The stacks whose scheduled check is to begin now.
pub fn due(state: &State, now: Timestamp) -> impl Iterator<Item = &String> {
    let idle =
        state.start_checks().filter(|(name, check)| check.phase.is_none() && state.stack(name).is_some());
    idle.filter(move |(_, check)| next_at(check, now).is_some_and(|at| at <= now)).map(|(name, _)| name)
}

/// The previews of the checks in progress.
pub fn previews(state: &State) -> impl Iterator<Item = &String> {
    state.start_checks().filter_map(|(_, check)| match check.phase.as_ref()? {
        Phase::Preparing => None,
        Phase::Starting(started) => Some(&started.preview),
        Phase::Removing { preview } => Some(preview),
    })
}

/// The commands that cancel all checks in progress and remove their previews. In a restored State they are long over.
#[must_use]
pub fn abandon_all(state: &State, now: Timestamp) -> Vec<Command> {
    let mut commands = Vec::new();
    for (stack, check) in state.start_checks() {
        if matches!(check.phase, Some(Phase::Preparing | Phase::Starting(_))) {
            commands.push(command(stack, Step::Cancel { number: check.number }, now));
        }
    }

    for stack in previews(state).filter(|name| state.is_preview(name)).filter_map(|name| state.stack(name)) {
        if stack.revisions.last().is_none_or(|last| last.state != StackState::Removing) {
            commands.push(preview::removal(stack, now));
        }
    }
    commands
}

/// The log entry for a step.
#[must_use]
pub fn command(stack: &str, step: Step, at: Timestamp) -> Command {
    Command::ChangeStartCheck(Box::new(Change { stack: stack.to_owned(), step, at }))
}
