//! When the run of a scheduled job begins and ends. One that is due while the last has not ended follows on that.

use std::time::Duration;

use super::View;
use crate::command::plan::Outcome;
use crate::{Availability, Change, Service, State, Task, Timestamp, generation};

/// How long a run waits for its task on a silent node, where that may still be working, before it starts another.
const LOST_TASK_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// Two clocks do not keep pace, so a job that waits by the host's is looked at so often.
const POLL: Duration = Duration::from_secs(1);

/// Whether its next run is due. Retries end then.
pub(super) fn is_due(view: &View, service: &Service, now: Timestamp) -> bool {
    service.next_run.is_some_and(|next| next <= now.minus(view.clock_lead))
}

/// Until when a task on a node that is down keeps its slot. A user who drains the node has given it up.
pub(super) fn awaited_until(state: &State, service: &Service, task: &Task) -> Option<Timestamp> {
    let node = state.node(&task.node?).filter(|node| node.availability != Availability::Drain)?;
    (service.spec.schedule.is_some() && !service.spec.mode.is_global())
        .then(|| node.status_since.plus(LOST_TASK_TIMEOUT))
}

/// Ends the run if nothing is left to do or its time is up, and begins the next one when that is due.
pub(super) fn plan(view: &View, service: &Service, is_idle: bool, now: Timestamp, outcome: &mut Outcome) {
    if service.spec.schedule.is_none() {
        return;
    }
    let version = service.version;
    let schedule = |runs| Change::Schedule { service: service.id, version, next: Timestamp::default(), runs };
    let next = match service.next_run {
        Some(next) if !view.is_misdated => next,
        _ => return outcome.changes.push(schedule(false)),
    };

    if service.open_run().is_none() && crate::recovery::is_held(&view.state) {
        return outcome.look_again(now.plus(POLL));
    }

    let is_due = is_due(view, service, now);
    if !is_due {
        outcome.look_again(if view.clock_lead.is_zero() { next } else { now.plus(POLL) });
    }

    match service.open_run().filter(|_| view.state.records(generation::COMPOSE)) {
        Some(run) => {
            let deadline = service
                .spec
                .run_timeout_seconds
                .map(|seconds| run.since.plus(Duration::from_secs(seconds.into())));
            if is_idle || deadline.is_some_and(|deadline| deadline <= now) {
                outcome.changes.push(Change::EndRun { service: service.id, version, timed_out: !is_idle });
            } else if let Some(deadline) = deadline {
                outcome.look_again(deadline);
            }
        }
        None => outcome.changes.extend((is_idle && is_due).then(|| schedule(true))),
    }
}
