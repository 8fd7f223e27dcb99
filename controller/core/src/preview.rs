//! The life of a preview.
//!
//! ```text
//! deployed ──► expired, closed or removed by hand ──► its stack is gone ──► every node has cleaned up: forgotten
//! ```

pub mod data;
pub mod isolation;

use std::sync::Arc;
use std::time::Duration;

use crate::command::Command;
use crate::object::preview::Preview;
use crate::object::start_check::Phase;
use crate::object::{Node, Stack, StackRevision, StackState, StackStep, Task};
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::protection;

/// How long after its last deploy a preview expires, unless the deploy says otherwise.
pub const DEFAULT_TTL: Duration = Duration::from_secs(3 * 24 * 3600);
/// How many previews a stack may have, unless the deploy says otherwise.
pub const DEFAULT_MAX: u32 = 5;
/// How long anybody waits for the nodes that are up to clean up.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(20);
/// Who has removed an expired one.
const USER: &str = "preview-expiry";

/// How many previews of this stack run, without that of its start check.
#[must_use]
pub fn count(state: &State, of: &str) -> usize {
    let running = state.previews().filter(|(_, preview)| preview.of == of && preview.cleanup.is_none());
    running.filter(|(name, _)| !is_of_start_check(state, of, name)).count()
}

fn is_of_start_check(state: &State, of: &str, name: &str) -> bool {
    match state.start_check(of).and_then(|check| check.phase.as_ref()) {
        Some(Phase::Starting(started)) => started.preview == name,
        Some(Phase::Removing { preview }) => preview == name,
        Some(Phase::Preparing) | None => false,
    }
}

/// Whether an ordinary stack has this name, or has left data under it. A preview would delete that.
#[must_use]
pub fn is_name_taken(state: &State, stack: &str) -> bool {
    let has_data = || {
        state.locations().any(|record| record.stack == stack)
            || protection::of_stack(state, stack).next().is_some()
    };
    !state.is_preview(stack) && state.services_of_stack(stack).next().is_some()
        || state.preview(stack).is_none()
            && (state.stack(stack).is_some() || state.follow(stack).is_some() || has_data())
}

/// When a preview expires. `None` for other stacks, and while its pull request is open.
#[must_use]
pub fn expiry(state: &State, stack: &str) -> Option<Timestamp> {
    let preview = state.preview(stack)?;
    let mut runs = state.follow(&preview.of).into_iter().flat_map(|follow| &follow.runs);
    (!runs.any(|run| run.target.stack(&preview.of) == stack)).then_some(preview.expires)
}

/// The commands that start to remove the previews that have expired.
pub fn removals(state: &State, now: Timestamp) -> impl Iterator<Item = Command> {
    let stacks = state.previews().filter_map(|(name, _)| state.stack(name));
    let expired = stacks.filter(move |stack| {
        expiry(state, &stack.name).is_some_and(|at| at <= now)
            && stack.revisions.last().is_none_or(|last| last.state != StackState::Removing)
    });
    expired.map(move |stack| removal(stack, now))
}

/// The command that starts to remove a preview.
pub(crate) fn removal(stack: &Stack, now: Timestamp) -> Command {
    let revision = StackRevision {
        user: USER.to_owned(),
        started_at: now,
        state: StackState::Removing,
        ..StackRevision::default()
    };
    let step = StackStep::Begin { revision: Box::new(revision), before: Arc::default(), pending: [].into() };
    Command::ChangeStack {
        name: stack.name.clone(),
        version: stack.version,
        step,
        commands: Vec::new(),
        at: now,
    }
}

/// Has the preview of a closed pull request expire. If it was never deployed, nodes may still have its checkout and images.
pub(crate) fn expire(state: &mut State, stack: &str, of: &str, at: Timestamp) {
    if is_name_taken(state, stack) || state.preview(stack).is_some_and(|known| known.of != of) {
        return;
    }
    let cleanup = state.stack(stack).is_none().then(|| state.nodes().map(|node| node.id).collect());
    state
        .previews
        .insert_mut(stack.to_owned(), Arc::new(Preview { of: of.to_owned(), expires: at, cleanup }));
}

/// The tasks of a removed preview that may still run.
pub(crate) fn remaining_tasks<'a>(state: &'a State, stack: &'a str) -> impl Iterator<Item = &'a Arc<Task>> {
    state
        .tasks_of_removed_services()
        .filter(move |task| crate::access::Object::task(state, task).stack == stack)
}

/// The nodes that are up, and have yet to clean up after a removed preview.
fn pending_nodes<'a>(state: &'a State, stack: &str) -> impl Iterator<Item = &'a Arc<Node>> + use<'a> {
    let pending = state.preview(stack).and_then(|preview| preview.cleanup.as_ref());
    let ids = pending.filter(|_| !is_name_taken(state, stack) && !protection::is_learning(state));
    ids.into_iter().flatten().filter_map(|id| state.node(id)).filter(|node| node.is_ready())
}

/// The nodes that can clean up after a removed preview now: their tasks and their volumes with an ID are gone. What they
/// have set aside meanwhile, such as the data of an earlier preview of this name, goes too.
pub fn nodes_to_clean<'a>(state: &'a State, stack: &'a str) -> impl Iterator<Item = &'a Arc<Node>> {
    pending_nodes(state, stack).filter(move |node| {
        let volumes = protection::of_stack(state, stack).chain(state.removed_volumes());
        let mut own = volumes.filter(|volume| container_spec::preview::is_own_name(stack, &volume.name));
        !own.any(|volume| volume.node() == Some(node.id) || volume.copies.contains_key(&node.id))
            && !remaining_tasks(state, stack).any(|task| task.node == Some(node.id))
    })
}

/// Whether a new preview of this name had better wait, because nodes would delete its images.
#[must_use]
pub fn is_being_cleaned_up(state: &State, stack: &str, now: Timestamp) -> bool {
    state.preview(stack).is_some_and(|preview| now.since(preview.expires) < CLEANUP_TIMEOUT)
        && pending_nodes(state, stack).next().is_some()
}
