//! A new task where one ended by itself or its node went down.
//!
//! Unless the service says otherwise, the first failure is answered at once, the next after 1 s, 2 s, 4 s and so on to
//! 30 s. The counts travel in the tasks themselves, so a new leader goes on with them. A task that ran well for a while
//! begins a new count; a node that went down is nobody's failure.

use std::time::Duration;

use crate::command::Change;
use crate::command::plan::Outcome;
use crate::ids::Ids;
use crate::object::{Attempts, Desired, Service, Task, TaskState};
use crate::reconcile::View;
use crate::reconcile::slot::Past;
use crate::spec::restart::STABLE;
use crate::spec::{Mode, RestartCondition, RestartPolicy};
use crate::time::Timestamp;

/// The longest pause between two attempts.
pub const MAX_DELAY: Duration = Duration::from_secs(30);

/// Retries in one run of a scheduled job, unless its policy has another limit. With the default pauses they take three minutes.
const MAX_SCHEDULED_RETRIES: u32 = 10;

/// Failures in a row, `task` included.
#[must_use]
pub fn failures(task: &Task) -> u32 {
    let stable = task.running_since.is_some_and(|running| task.since.since(running) >= STABLE);
    if stable { 1 } else { task.failures.saturating_add(1) }
}

/// How long to wait after this many failures in a row.
#[must_use]
pub fn delay(failures: u32) -> Duration {
    match failures {
        0 | 1 => Duration::ZERO,
        n => Duration::from_secs(1_u64.checked_shl(n - 2).unwrap_or(u64::MAX)).min(MAX_DELAY),
    }
}

/// Whether another task may follow on an end like this.
fn is_answered(policy: &RestartPolicy, mode: Mode, task: &Task) -> bool {
    let succeeded = task.state == TaskState::Complete;
    match policy.condition {
        _ if task.is_done => false,
        RestartCondition::Any => !(succeeded && mode.is_job()),
        RestartCondition::OnFailure => !succeeded,
        RestartCondition::Never => false,
    }
}

/// When the slot of a task that ended by itself gets its next one; `None` if the service's policy allows none.
#[must_use]
pub fn due(service: &Service, task: &Task) -> Option<Timestamp> {
    let policy = &service.spec.restart;
    if service.run_ended || !is_answered(policy, service.spec.mode, task) {
        return None;
    }
    let pause = match policy.delay_ms {
        Some(delay) => Duration::from_millis(delay.into()),
        None => delay(failures(task)),
    };
    let due = task.since.plus(pause);
    let max_attempts = match policy.max_attempts {
        0 if service.spec.schedule.is_some() => MAX_SCHEDULED_RETRIES,
        stated => stated,
    };
    if max_attempts == 0 || task.attempts.count < max_attempts {
        return Some(due);
    }
    policy.window().map(|window| task.attempts.since.plus(window).max(due))
}

/// What the next task inherits from one that ended by itself.
pub(super) fn past(service: &Service, task: &Task, now: Timestamp) -> Past {
    let window = service.spec.restart.window();
    let Attempts { count, since } = task.attempts;
    let anew = count == 0 || window.is_some_and(|window| now.since(since) >= window);
    let attempts = if anew {
        Attempts { count: 1, since: now }
    } else {
        Attempts { count: count.saturating_add(1), since }
    };
    Past { failures: failures(task), attempts }
}

/// When another task takes the slot of this one, if it ended by itself and is still wanted.
#[must_use]
pub fn retry_at(service: &Service, task: &Task) -> Option<Timestamp> {
    let is_open = task.desired <= Desired::Running && task.state.ended_by_itself();
    due(service, task).filter(|_| is_open)
}

/// Looks for slots of one service that need a new task.
pub fn plan(view: &View, now: Timestamp, ids: &mut Ids) -> Outcome {
    let mut outcome = Outcome::default();
    let Some(service) = view.standing() else { return outcome };
    for (number, slot) in view.wanted_slots() {
        let mut inherited = None;
        for task in slot.wanted_but_lost() {
            outcome.changes.push(Change::Desire { task: task.id, desired: Desired::Shutdown });
            inherited = Some(Past { failures: task.failures, attempts: task.attempts });
        }
        if slot.wanted().next().is_some() {
            continue;
        }
        if let Some(past) = inherited {
            outcome.changes.push(slot.successor(service.id, number, past, ids));
        } else if let Some(ended) = slot.ended(service.spec_version_of(number)) {
            match due(service, ended) {
                Some(due) if due > now => outcome.look_again(due),
                Some(_) => {
                    outcome.changes.push(slot.successor(service.id, number, past(service, ended, now), ids));
                }
                None => {}
            }
        }
    }
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pauses_double_up_to_half_a_minute() {
        let seconds: Vec<u64> = (1..=9).map(|n| delay(n).as_secs()).collect();
        assert_eq!(seconds, [0, 1, 2, 4, 8, 16, 30, 30, 30]);
        assert_eq!(delay(u32::MAX), MAX_DELAY);
    }
}
