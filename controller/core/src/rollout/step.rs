//! Turns what comes next in a deploy into one log entry.

use std::{collections::BTreeMap, fmt::Display};

use super::{MAX_CLOCK_LEAD, Next, handover, next, verdicts};
use crate::{
    apply::try_apply,
    command::Command,
    convergence::Convergence,
    ids::ServiceId,
    object::{ImageSource, Login, Stack, StackContent, StackService, StackState, StackStep, is_of_stack},
    refusal::Refusal,
    state::State,
    time::Timestamp,
};

/// What a step needs that does not follow from the State.
pub trait Deployer {
    /// Why a service cannot be created or updated.
    type Error: From<Refusal> + Display;

    /// An ID for a new service.
    fn service_id(&mut self) -> ServiceId;

    /// The registry credentials of `wanted`, encrypted for the service `id`.
    fn login(&self, id: &ServiceId, wanted: &StackService) -> Result<Option<Login>, Self::Error>;
}

/// The next step of a stack's deploy. `None` while it waits, or when no deploy is in progress.
/// `at` is from a [`crate::Clock`], as the times of tasks are that it is compared with.
pub fn step(deployer: &mut impl Deployer, state: &State, stack: &Stack, at: Timestamp) -> Option<Command> {
    let rollout = stack.rollout.as_ref()?;
    let (mut step, commands) = match next(state, stack, at)? {
        // The wait starts again by this leader's clock.
        Next::Wait(_) if rollout.stepped_at.since(at) > MAX_CLOCK_LEAD => {
            (StackStep::Advance { applied: Vec::new(), skipped: BTreeMap::new() }, Vec::new())
        }
        Next::Wait(_) => return None,
        Next::Apply(services) => apply(deployer, state, stack, stack.wanted()?, &services, at),
        Next::Release(commands) | Next::Remove(commands) => {
            (StackStep::Advance { applied: Vec::new(), skipped: BTreeMap::new() }, commands)
        }
        Next::Undo(reason) => (failure(state, stack, reason), Vec::new()),
        Next::Finish { cleanup, problems } => (StackStep::Finish { problems }, cleanup),
    };
    if let StackStep::Advance { skipped, .. } = &mut step {
        skipped.extend(overwritten_failures(state, stack, &commands, at));
    }
    Some(Command::ChangeStack { name: stack.name.clone(), version: stack.version, step, commands, at })
}

/// The services that an undo could not restore and that `commands` update again, each with why it failed. Giving up a
/// port or a route is such an update, and its success would hide the failure.
fn overwritten_failures(
    state: &State,
    stack: &Stack,
    commands: &[Command],
    at: Timestamp,
) -> BTreeMap<String, String> {
    let (Some(rollout), Some(content)) = (&stack.rollout, stack.wanted()) else { return BTreeMap::new() };
    let updated = commands.iter().filter_map(|command| match command {
        Command::UpdateService { spec, .. } if rollout.applied.contains_key(&spec.name) => Some(&spec.name),
        _ => None,
    });
    let updated: Vec<&String> = updated.collect();
    if updated.is_empty() || !is_undo(stack) {
        return BTreeMap::new();
    }
    let verdicts = verdicts(state, stack, rollout, content, at);
    let failure = |name: &String| match verdicts.get(name.as_str())? {
        Convergence::Failed { reason, .. } => Some((name.clone(), reason.clone())),
        _ => None,
    };
    updated.into_iter().filter_map(failure).collect()
}

fn is_undo(stack: &Stack) -> bool {
    stack.revisions.last().is_some_and(|last| last.state == StackState::RollingBack)
}

fn failure(state: &State, stack: &Stack, reason: String) -> StackStep {
    if super::first_start::is_first_deploy(state, stack) {
        StackStep::Fail { reason }
    } else {
        StackStep::Undo { reason }
    }
}

/// The plan was checked, but the cluster may have changed since: a refusal fails a deploy, and is skipped by an undo.
fn apply(
    deployer: &mut impl Deployer,
    state: &State,
    stack: &Stack,
    content: &StackContent,
    services: &[&StackService],
    at: Timestamp,
) -> (StackStep, Vec<Command>) {
    let mut trial = state.clone();
    let mut commands = Vec::new();
    let mut applied = Vec::new();
    let mut skipped = BTreeMap::new();
    for service in services {
        let name = service.spec.name.clone();
        let mut next = trial.clone();
        match make(deployer, &mut next, &stack.name, content, service, at) {
            Ok(more) => {
                trial = next;
                commands.extend(more);
                applied.push(name);
            }
            Err(why) if is_undo(stack) => drop(skipped.insert(name, why.to_string())),
            Err(why) => return (failure(state, stack, format!("service {name}: {why}")), Vec::new()),
        }
    }
    (StackStep::Advance { applied, skipped }, commands)
}

/// The commands that create a service of `content` or bring it up to date, with the routes that others give up for it.
/// They are applied to `trial`.
///
/// # Errors
/// Why the State refuses them, or that a service outside of the stack has the name.
pub fn make<D: Deployer>(
    deployer: &mut D,
    trial: &mut State,
    stack: &str,
    content: &StackContent,
    wanted: &StackService,
    at: Timestamp,
) -> Result<Vec<Command>, D::Error> {
    let spec = wanted.spec.clone();
    let live = trial.service_by_name(&spec.name);
    let live = live.filter(|live| is_of_stack(&live.spec.labels, stack));
    let kept = live.filter(|live| live.spec.mode == spec.mode);
    let id = kept.map_or_else(|| deployer.service_id(), |live| live.id);
    let source = ImageSource { digest: wanted.digest.clone(), login: deployer.login(&id, wanted)? };
    let mut commands = handover::release_routes(trial, content, &spec, at);
    if let Some(live) = kept {
        commands.push(Command::UpdateService { id, version: live.version, spec, source, trace: None, at });
    } else {
        commands.extend(live.map(|live| Command::RemoveService { id: live.id, at }));
        commands.push(Command::CreateService { id, spec, source, trace: None, at });
    }
    for command in &commands {
        try_apply(trial, command)?;
    }
    Ok(commands)
}
