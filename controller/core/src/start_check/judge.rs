//! Judges the preview of a start check, service by service.

use std::time::Duration;

use super::Next;
use crate::convergence::{Convergence, convergence};
use crate::object::start_check::{CheckedService, Member, Outcome, Started, Verdict};
use crate::object::{Service, StackRevision, StackState, TaskState};
use crate::rollout;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::protection;

/// A task has to run for so long. A database without a health check may read for a while before it gives up.
const STEADY: Duration = Duration::from_secs(10);
/// A service has failed after so many crashes, even if it runs for a moment after each.
const MAX_CRASHES: usize = 3;

pub(super) fn judge(state: &State, of: &str, number: u64, started: &Started, now: Timestamp) -> Next {
    let preview = &started.preview;
    let mut outcome = Outcome { number, ended_at: now, backup_at: started.backup_at, ..Outcome::default() };
    // Users know the objects by the names that they have in their own stack.
    let in_own_names = |text: &str| text.replace(&format!("{preview}_"), &format!("{of}_"));

    let stack = state.stack(preview);
    let revision = stack.and_then(|stack| stack.revisions.last());
    let Some((stack, revision)) = stack.zip(revision).filter(|(_, last)| last.state != StackState::Removing)
    else {
        "its preview was removed, or expired after a day, before the check had a result"
            .clone_into(&mut outcome.error);
        return Next::End(outcome);
    };

    let volumes = || protection::of_stack(state, preview).filter(|volume| volume.pending().is_some());
    if let Some(volume) = volumes().find(|volume| !volume.error.is_empty()) {
        outcome.error = in_own_names(&format!("volume {} was not restored: {}", volume.name, volume.error));
        return Next::End(outcome);
    }

    if stack.rollout.is_some() {
        let progress = match (volumes().next(), rollout::next(state, stack, now)) {
            (Some(volume), _) => format!("restoring volume {}", volume.name),
            (None, Some(rollout::Next::Wait(progress))) => format!("waiting for {progress}"),
            (None, _) => "starting the services".to_owned(),
        };
        return Next::Wait(in_own_names(&progress));
    }

    for member in &started.members {
        let Some((verdict, detail)) = of_member(state, revision, member, now) else {
            return Next::Wait(format!("watching {}", member.name));
        };
        let detail = in_own_names(&detail);
        outcome.services.push(CheckedService {
            name: member.name.clone(),
            verdict,
            detail,
            logs: Vec::new(),
        });
    }
    // The deploy may have been refused half-way, or cancelled by hand.
    let has_failed_service = outcome.services.iter().any(|service| service.verdict == Verdict::Failed);
    if revision.state != StackState::Deployed && !has_failed_service {
        outcome.error = in_own_names(&revision.message);
    }
    Next::End(outcome)
}

/// The verdict on a service once the preview's deploy has ended. `None`: it is too early to say.
fn of_member(
    state: &State,
    revision: &StackRevision,
    member: &Member,
    now: Timestamp,
) -> Option<(Verdict, String)> {
    let Some(copy) = &member.copy else { return Some((Verdict::NotChecked, member.caveat.clone())) };

    if let Some(reason) = revision.message.strip_prefix(&format!("service {copy}: ")) {
        return Some((Verdict::Failed, reason.to_owned()));
    }
    let Some(service) = state.service_by_name(copy) else {
        return Some((Verdict::NotChecked, "it was not started, because another service failed".to_owned()));
    };

    match convergence(state, service, Timestamp::default(), now) {
        Convergence::Failed { reason, .. } => Some((Verdict::Failed, reason)),
        Convergence::Converged if is_steady(state, service, now) => {
            if !member.caveat.is_empty() {
                return Some((Verdict::NotChecked, format!("it starts, but {}", member.caveat)));
            }
            Some((Verdict::Ok, sign_of_life(state, service).to_owned()))
        }
        Convergence::Waiting { until: None, .. } if revision.state != StackState::Deployed => {
            Some((Verdict::NotChecked, "it was still starting when another service failed".to_owned()))
        }
        Convergence::Converged | Convergence::Waiting { .. } => {
            reason_to_give_up(state, service, now).map(|reason| (Verdict::Failed, reason))
        }
    }
}

fn is_steady(state: &State, service: &Service, now: Timestamp) -> bool {
    let mut running = state.tasks_of_service(&service.id).filter(|task| task.state == TaskState::Running);
    running.all(|task| task.running_since.is_some_and(|since| now.since(since) >= STEADY))
}

/// For a service that has run, and does not run steadily now.
fn reason_to_give_up(state: &State, service: &Service, now: Timestamp) -> Option<String> {
    let tasks = || state.tasks_of_service(&service.id);
    let is_running = tasks().any(|task| task.state == TaskState::Running);
    let crashes = tasks().filter(|task| task.state.ended_by_itself()).count();
    // Crashes before its database was up do not count against a task that may still prove steady.
    if !is_running && crashes >= MAX_CRASHES {
        return Some("it keeps ending soon after its start".to_owned());
    }

    let timeout = service.spec.update.progress().max(2 * STEADY);
    let changed_at = tasks().map(|task| task.since).fold(service.created_at, Ord::max);
    (now.since(changed_at) > timeout).then(|| format!("it was not ready within {} s", timeout.as_secs()))
}

fn sign_of_life(state: &State, service: &Service) -> &'static str {
    if !state.tasks_of_service(&service.id).any(|task| task.state == TaskState::Running) {
        return "completed";
    }

    let test = service.spec.options.health.as_ref().and_then(|health| health.test.first());
    if test.is_some_and(|kind| kind != "NONE") { "healthy" } else { "keeps running" }
}
