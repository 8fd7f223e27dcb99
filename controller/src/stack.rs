//! Carries out the deploys of stacks on the leader. `controller_core::rollout` says what comes next; this adds new IDs and
//! registry credentials, and proposes it as one log entry.

use std::collections::BTreeMap;
use std::time::Duration;

use controller_core::rollout::{self, Next, handover};
use controller_core::{
    Command, ImageSource, Stack, StackContent, StackService, StackState, StackStep, State, Timestamp,
    is_of_stack, try_apply,
};
use tokio::time::{MissedTickBehavior, interval};

use crate::clock::clock;
use crate::context::Context;
use crate::error::ApiError;
use crate::registry_login;
use crate::store::{ProposeError, settled};

/// How often to look when nothing changes: services also converge and time out by the clock.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Runs for as long as it is polled.
pub(crate) async fn run(context: Context) {
    let mut changes = context.store.changes();
    let mut look = interval(LOOK_EVERY);
    look.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let state = context.store.state();
        let active = || state.stacks().filter(|stack| stack.rollout.is_some());
        for stack in active().filter(|_| context.store.status().leading) {
            let Some(command) = step(&context, &state, stack, clock()) else { continue };
            if let Err(error) = context.store.propose_checked(command).await {
                tracing::info!(stack = stack.name, %error, "will retry a step of a deploy");
            }
        }
        tokio::select! {
            _ = look.tick(), if active().next().is_some() => {}
            changed = settled(&mut changes) => if changed.is_err() { return },
        }
    }
}

fn step(context: &Context, state: &State, stack: &Stack, at: Timestamp) -> Option<Command> {
    let (step, commands) = match rollout::next(state, stack, at)? {
        Next::Wait(_) => return None,
        Next::Apply(services) => apply(context, state, stack, stack.wanted()?, &services, at),
        Next::Release(commands) | Next::Remove(commands) => {
            (StackStep::Advance { applied: Vec::new(), skipped: BTreeMap::new() }, commands)
        }
        Next::Undo(reason) => (StackStep::Undo { reason }, Vec::new()),
        Next::Finish { cleanup, problems } => (StackStep::Finish { problems }, cleanup),
    };
    if let StackStep::Undo { reason } = &step {
        tracing::warn!(stack = stack.name, reason, "a deploy failed and is rolled back");
    }
    Some(Command::ChangeStack { name: stack.name.clone(), version: stack.version, step, commands, at })
}

/// The plan was checked, but the cluster may have changed since: a refusal fails a deploy, and is skipped by an undo.
fn apply(
    context: &Context,
    state: &State,
    stack: &Stack,
    content: &StackContent,
    services: &[&StackService],
    at: Timestamp,
) -> (StackStep, Vec<Command>) {
    let is_undo = stack.revisions.last().is_some_and(|last| last.state == StackState::RollingBack);
    let (mut trial, mut commands) = (state.clone(), Vec::new());
    let (mut applied, mut skipped) = (Vec::new(), BTreeMap::new());
    for service in services {
        let name = service.spec.name.clone();
        let mut next = trial.clone();
        match make(context, &mut next, &stack.name, content, service, at) {
            Ok(more) => {
                trial = next;
                commands.extend(more);
                applied.push(name);
            }
            Err(why) if is_undo => drop(skipped.insert(name, why.to_string())),
            Err(why) => return (StackStep::Undo { reason: format!("service {name}: {why}") }, Vec::new()),
        }
    }
    (StackStep::Advance { applied, skipped }, commands)
}

/// The commands that create a service of `content` or bring it up to date, with the routes that others give up for it.
/// They are applied to `trial`.
///
/// # Errors
/// Why the State refuses them, or that a service outside of the stack has the name.
pub(crate) fn make(
    context: &Context,
    trial: &mut State,
    stack: &str,
    content: &StackContent,
    wanted: &StackService,
    at: Timestamp,
) -> Result<Vec<Command>, ApiError> {
    let spec = wanted.spec.clone();
    let live = trial.service_by_name(&spec.name);
    let live = live.filter(|live| is_of_stack(&live.spec.labels, stack));
    let kept = live.filter(|live| live.spec.mode == spec.mode);
    let id = kept.map_or_else(|| context.ids.service(), |live| live.id);
    // Credentials are encrypted for one service, and this may be a new one.
    let auth = wanted
        .login
        .as_ref()
        .and_then(|(owner, sealed)| registry_login::open(&context.ca, owner, &spec.container.image, sealed));
    let login = auth.map(|auth| registry_login::seal(&context.ca, &id, &spec, &auth)).transpose()?;
    let source = ImageSource { digest: wanted.digest.clone(), login };
    let mut commands = handover::release_routes(trial, content, &spec, at);
    if let Some(live) = kept {
        commands.push(Command::UpdateService { id, version: live.version, spec, source, trace: None, at });
    } else {
        commands.extend(live.map(|live| Command::RemoveService { id: live.id, at }));
        commands.push(Command::CreateService { id, spec, source, trace: None, at });
    }
    for command in &commands {
        try_apply(trial, command).map_err(ProposeError::Refused)?;
    }
    Ok(commands)
}
