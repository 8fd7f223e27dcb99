//! Applies the steps of start checks.

use std::sync::Arc;

use crate::event::Event;
use crate::object::preview::Preview;
use crate::object::start_check::{Change, Outcome, Phase, Schedule, StartCheck, Step};
use crate::refusal::Refusal;
use crate::state::State;
use crate::text::one_line;
use crate::time::Timestamp;

pub(super) fn apply(state: &mut State, change: &Change) -> Result<Vec<Event>, Refusal> {
    let Change { stack, step, at } = change;
    let mut check = state.start_check(stack).map(|known| StartCheck::clone(known)).unwrap_or_default();
    let has_stack = state.stack(stack).is_some();
    let is_open = matches!(check.phase, Some(Phase::Preparing | Phase::Starting(_)));
    let is_removing = matches!(check.phase, Some(Phase::Removing { .. }));

    match step {
        Step::Schedule { .. } | Step::Begin if !has_stack => {
            return Err(Refusal::NotFound { object: format!("stack {stack:.64}") });
        }
        Step::Schedule { every } => check.schedule = Some(Schedule { every: *every, since: *at }),
        Step::TurnOff => {
            check.schedule = None;
            check.last = None;
        }
        Step::Begin if check.phase.is_some() => {
            return Err(Refusal::Exists { object: format!("a check of stack {stack}") });
        }
        Step::Begin => {
            check.number += 1;
            check.began_at = *at;
            check.phase = Some(Phase::Preparing);
        }
        Step::Start { number, started }
            if *number == check.number && check.phase == Some(Phase::Preparing) =>
        {
            check.phase = Some(Phase::Starting(started.clone()));
        }
        Step::End(outcome) if outcome.number == check.number && is_open => {
            check.last = Some(in_short_lines(outcome));
            remove_preview(state, &mut check, *at);
        }
        Step::Cancel { number } if *number == check.number && is_open => {
            remove_preview(state, &mut check, *at);
        }
        Step::Close { number } if *number == check.number && is_removing => check.phase = None,
        Step::Forget if !has_stack && check.phase.is_none() => check = StartCheck::default(),
        Step::Start { .. } | Step::End(_) | Step::Cancel { .. } | Step::Close { .. } | Step::Forget => {
            return Err(Refusal::NotFound { object: format!("such check of stack {stack:.64} in progress") });
        }
    }

    state.begin();
    if check == StartCheck::default() {
        state.start_checks.remove_mut(stack);
    } else {
        state.start_checks.insert_mut(stack.clone(), Arc::new(check));
    }
    Ok(vec![Event::Noted])
}

/// Has the preview expire now, if the check has got that far.
fn remove_preview(state: &mut State, check: &mut StartCheck, at: Timestamp) {
    let Some(Phase::Starting(started)) = check.phase.take() else { return };

    if let Some(known) = state.preview(&started.preview).filter(|known| known.cleanup.is_none()) {
        let expired = Preview { expires: at.min(known.expires), ..Preview::clone(known) };
        state.previews.insert_mut(started.preview.clone(), Arc::new(expired));
    }
    check.phase = Some(Phase::Removing { preview: started.preview });
}

/// A result quotes what programs have written.
fn in_short_lines(outcome: &Outcome) -> Outcome {
    let mut outcome = outcome.clone();
    outcome.error = one_line(&outcome.error);
    for service in &mut outcome.services {
        service.detail = one_line(&service.detail);
        for line in &mut service.logs {
            *line = one_line(line);
        }
    }
    outcome
}
