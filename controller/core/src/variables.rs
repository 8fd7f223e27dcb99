//! Changes the variables of stacks, and reports those that a stack does not run with yet.

use std::sync::Arc;

use crate::event::Event;
use crate::finding::{Report, warning};
use crate::object::alert::{Finding, Severity};
use crate::object::variables::{Change, Owner, Step, Variables, Version};
use crate::object::{Stack, StackState};
use crate::refusal::Refusal;
use crate::state::State;
use crate::text;

/// How many versions of each set of variables are kept.
const KEPT_VERSIONS: usize = 30;
const MAX_SETS: usize = 2_000;

/// The set that a deploy of this stack uses. A preview never gets that of the stack which it previews.
#[must_use]
pub fn owner(state: &State, stack: &str) -> Owner {
    match state.preview(stack) {
        Some(preview) if state.is_preview(stack) => Owner { stack: preview.of.clone(), of_previews: true },
        _ => Owner::stack(stack),
    }
}

/// The newest version of a set, if it has any.
#[must_use]
pub fn newest<'a>(state: &'a State, owner: &Owner) -> Option<&'a Version> {
    state.variables(owner)?.versions.last().map(AsRef::as_ref)
}

/// Whether a stack runs with other values than the newest ones.
#[must_use]
pub fn is_outdated(state: &State, stack: &Stack) -> bool {
    let Some(revision) = stack.running_revision() else { return false };

    let wanted = newest(state, &owner(state, &stack.name)).map_or(0, |version| version.values_id);
    revision.variables.as_ref().map_or(0, |deployed| deployed.values_id) != wanted
}

pub(crate) fn apply(state: &mut State, change: &Change) -> Result<Vec<Event>, Refusal> {
    let Change { owner, step } = change;
    Stack::check_name(&owner.stack)?;
    let known = state.variables(owner);
    let mut variables = known.map(|known| Variables::clone(known)).unwrap_or_default();

    let kept = match step {
        Step::Add(version) => {
            let have = variables.versions.last().map_or(0, |last| last.number);
            if version.number != have + 1 {
                let read = version.number.saturating_sub(1);
                return Err(Refusal::Stale { object: format!("the variables of {owner}"), have, read });
            }
            if known.is_none() && state.variables.size() >= MAX_SETS {
                return Err(Refusal::Limit(format!(
                    "at most {MAX_SETS} stacks can have variables; for one that is gone, run `ctl env unset --all` and `ctl env prune`"
                )));
            }
            variables.versions.push(Arc::new(version.clone()));
            KEPT_VERSIONS
        }
        // While the stack exists its numbers go on, since its revisions refer to them.
        Step::Prune => {
            let has_values = variables.versions.last().is_some_and(|last| last.values_id != 0);
            usize::from(has_values || state.stack(&owner.stack).is_some())
        }
    };
    let surplus = variables.versions.len().saturating_sub(kept);
    variables.versions.drain(..surplus);

    state.begin();
    if variables.versions.is_empty() {
        state.variables.remove_mut(&owner.key());
    } else {
        state.variables.insert_mut(owner.key(), Arc::new(variables));
    }
    Ok(vec![Event::Noted])
}

/// What the audit log says of a change: the action, and its object.
pub(crate) fn describe(change: &Change) -> (&'static str, String) {
    match &change.step {
        Step::Add(version) => {
            let names = text::list(version.changes.iter().map(String::as_str));
            ("change", format!("variables of {} ({names})", change.owner))
        }
        Step::Prune => ("prune", format!("variables of {}", change.owner)),
    }
}

pub(crate) fn check(report: &mut Report<'_>) {
    let state = report.state;

    for stack in state.stacks().filter(|stack| stack.rollout.is_none() && !state.is_preview(&stack.name)) {
        let name = &stack.name;
        let Some(version) = newest(state, &Owner::stack(name)) else { continue };
        if !is_outdated(state, stack) {
            continue;
        }

        let has_failed = stack.revisions.last().is_some_and(|last| {
            last.state == StackState::RolledBack && last.started_at >= version.created_at
        });

        let mut summary =
            format!("stack {name} does not run with version {} of its variables yet", version.number);
        let mut command = format!("ctl env deploy -p {name}");
        if has_failed {
            summary = format!(
                "a deploy of stack {name} with version {} of its variables was rolled back",
                version.number
            );
            command = format!("ctl env history -p {name}  # `ctl env undo` takes the last change back");
        }
        report.add(Finding { summary, command, ..listed(name, version) });
    }

    // A mistyped name would otherwise keep passwords where nobody looks.
    for (name, variables) in
        state.variables.iter().filter(|(key, _)| !key.contains('/') && state.stack(key).is_none())
    {
        let Some(version) = variables.versions.last().filter(|version| version.values_id != 0) else {
            continue;
        };

        let summary = format!("stack {name} has variables, but is not deployed");
        report.add(Finding { summary, command: format!("ctl env ls -p {name}"), ..listed(name, version) });
    }
}

fn listed(stack: &str, version: &Version) -> Finding {
    Finding {
        severity: Severity::Info,
        since: Some(version.created_at),
        ..warning("variables", "stack", stack)
    }
}
