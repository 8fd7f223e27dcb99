//! Stacks: one step of a revision, together with the commands that it consists of. All of them are applied, or none.

use std::sync::Arc;

use crate::{
    command::Command,
    event::Event,
    generation,
    object::{
        HISTORY, Redeploy, Rollout, Stack, StackRevision, StackState, StackStep, git::Commit, variables,
    },
    refusal::Refusal,
    spec::ServiceSpec,
    state::State,
    time::Timestamp,
};

pub(super) fn change(
    state: &mut State,
    name: &str,
    version: u64,
    step: &StackStep,
    commands: &[Command],
    at: Timestamp,
) -> Result<Vec<Event>, Refusal> {
    let new = || Stack { name: name.to_owned(), ..Stack::default() };
    let mut stack = state.stack(name).map_or_else(new, |stack| Stack::clone(stack));
    if stack.version != version {
        return Err(Refusal::Stale { object: format!("stack {name}"), have: stack.version, read: version });
    }
    let mut next = state.clone();
    let mut events = Vec::new();
    for command in commands {
        events.extend(super::try_apply(&mut next, command)?);
    }
    take(&next, &mut stack, step, at)?;
    next.begin();
    // A stack that is removed and deployed again must not have the version of an old plan.
    stack.version = next.version;
    if !matches!(step, StackStep::Advance { .. }) {
        // A task may wait for a node that also suits services which the deploy will now not create.
        next.index.placement = next.version;
        // Nodes keep all snapshots of deploys until one has worked.
        next.index.cluster_volumes = next.version;
    }
    if stack.rollout.is_none() {
        // Tasks that have outlasted the deploy are not jobs, so they may be resumed from now on.
        let tasks = next.services_of_stack(name).flat_map(|service| next.tasks_of_service(&service.id));
        let nodes = tasks.filter_map(|task| task.node).collect();
        next.touch_nodes(nodes);
    }
    let is_removed = stack.rollout.is_none() && stack.revisions.last().is_some_and(is_removal);
    if let StackStep::Begin { revision, .. } = step {
        super::preview::keep_for_successor(&mut next, name);
        if is_removal(revision) {
            // The next push would bring it back.
            crate::git::apply::unfollow(&mut next, name);
        }
    }
    if is_removed {
        next.stacks.remove_mut(name);
        events.extend(super::preview::begin_cleanup(&mut next, name, at));
    } else {
        next.stacks.insert_mut(name.to_owned(), Arc::new(stack));
    }
    *state = next;
    events.push(Event::StackChanged(name.to_owned()));
    Ok(events)
}

fn is_removal(revision: &StackRevision) -> bool {
    revision.state == StackState::Removing
}

fn take(state: &State, stack: &mut Stack, step: &StackStep, at: Timestamp) -> Result<(), Refusal> {
    if let StackStep::Begin { revision, before, pending } = step {
        begin(stack, revision)?;
        let before = Arc::clone(before);
        let pending = pending.clone();
        stack.rollout = Some(Rollout { before, pending, stepped_at: at, ..Rollout::default() });
        return Ok(());
    }
    if let StackStep::Redeploy { commit, variables } = step {
        redeploy(stack, commit.clone(), variables.clone(), at)?;
        return Ok(());
    }
    let (Some(rollout), Some(revision)) = (&mut stack.rollout, stack.revisions.last_mut()) else {
        return Err(Refusal::NotFound { object: format!("deploy in progress for stack {}", stack.name) });
    };
    rollout.stepped_at = at;
    match step {
        StackStep::Begin { .. } | StackStep::Redeploy { .. } => {}
        StackStep::Advance { applied, skipped } => {
            rollout.pending.retain(|name| !applied.contains(name) && !skipped.contains_key(name));
            rollout.applied.extend(applied.iter().map(|name| (name.clone(), at)));
            rollout.problems.extend(skipped.iter().map(|(name, why)| format!("service {name}: {why}")));
        }
        StackStep::Undo { reason } => {
            // A service may have handed over a port or route before its own turn.
            let is_touched = |before: &&ServiceSpec| {
                let live = state.service_by_name(&before.name).map(|live| &live.spec);
                rollout.applied.contains_key(&before.name)
                    || live.is_none_or(|live| live.ports != before.ports || live.routes != before.routes)
            };
            let before = rollout.before.services.iter().map(|service| &service.spec);
            rollout.pending = before.filter(is_touched).map(|spec| spec.name.clone()).collect();
            rollout.applied.clear();
            if state.records(generation::VARIABLES) {
                leave_out_pre_start(rollout);
            }
            (revision.state, revision.message) = (StackState::RollingBack, reason.clone());
            // Nobody returns to it, so it need not hold on to its secrets and credentials.
            revision.content = Arc::default();
            revision.variables = None;
        }
        StackStep::Fail { reason } => {
            revision.state = StackState::Failed;
            revision.message.clone_from(reason);
            stack.rollout = None;
        }
        StackStep::Finish { problems } => {
            let problems = [rollout.problems.as_slice(), problems].concat();
            finish(revision, &problems);
            if revision.state == StackState::Deployed {
                stack.redeploy = None;
            }
            stack.rollout = None;
        }
    }
    Ok(())
}

/// Has an undo remove the `pre_start` steps that it would have to run again. The next deploy brings them back.
fn leave_out_pre_start(rollout: &mut Rollout) {
    let services = &mut Arc::make_mut(&mut rollout.before).services;

    let steps = services
        .extract_if(.., |service| service.is_pre_start() && rollout.pending.contains(&service.spec.name));
    for step in Vec::from_iter(steps) {
        rollout.pending.remove(&step.spec.name);
    }
}

fn redeploy(
    stack: &mut Stack,
    commit: Option<Commit>,
    variables: Option<variables::Deployed>,
    at: Timestamp,
) -> Result<(), Refusal> {
    let after = stack.revisions.last().map_or(0, |last| last.number);
    let current = stack.revisions.iter_mut().rfind(|revision| revision.state == StackState::Deployed);
    let (Some(current), None) = (current, &stack.rollout) else {
        return Err(Refusal::NotFound { object: format!("finished deploy of stack {}", stack.name) });
    };

    current.variables = variables;
    stack.redeploy = Some(Redeploy { after, commit, at });
    Ok(())
}

/// Adds a revision. Only a removal may interrupt another one.
fn begin(stack: &mut Stack, revision: &StackRevision) -> Result<(), Refusal> {
    if let (Some(_), Some(last)) = (&stack.rollout, stack.revisions.last_mut()) {
        if !is_removal(revision) {
            return Err(Refusal::StackBusy { stack: stack.name.clone(), user: last.user.clone() });
        }
        (last.state, last.message) = (StackState::Failed, "the stack was removed meanwhile".to_owned());
    }

    if revision.snapshot.is_some() {
        let kept = stack.kept_snapshots();
        for earlier in &mut stack.revisions {
            earlier.snapshot.take_if(|snapshot| !kept.contains(&snapshot.name));
        }
    }

    let number = stack.revisions.last().map_or(1, |last| last.number + 1);
    stack.revisions.push(StackRevision { number, ..revision.clone() });
    if stack.revisions.len() > HISTORY {
        // However many deploys fail, the last two that worked stay, and those on both sides of a snapshot.
        let mut kept: Vec<u64> = stack.deployed().take(2).map(|revision| revision.number).collect();
        for point in crate::volume::snapshot::restore_points(stack) {
            kept.extend(point.deployed.into_iter().chain([point.before]).map(|revision| revision.number));
        }
        let oldest = stack.revisions.iter().position(|revision| !kept.contains(&revision.number));
        stack.revisions.remove(oldest.unwrap_or_default());
    }
    Ok(())
}

fn finish(revision: &mut StackRevision, problems: &[String]) {
    match revision.state {
        StackState::Deploying => revision.state = StackState::Deployed,
        StackState::RollingBack if problems.is_empty() => revision.state = StackState::RolledBack,
        StackState::RollingBack => {
            revision.state = StackState::Failed;
            revision.message =
                format!("{}; rolling back failed too: {}", revision.message, problems.join("; "));
        }
        _ => {}
    }
}
