//! What comes next in the deploy of a stack. It follows from the State alone, so a new leader continues where the old
//! one stopped.
//!
//! ```text
//! deploy:  apply services in the order of their dependencies ► remove old services ► remove old networks and files
//!             │ one fails, or takes too long
//! undo:       └► remove new services ► restore the changed ones ► remove new networks and files
//! ```

pub mod first_start;
pub mod handover;
mod hopeless;
pub mod step;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use crate::{
    apply::try_apply,
    command::Command,
    convergence::{Convergence, convergence},
    object::{
        Dependency, Rollout, Service, Stack, StackContent, StackService, StackState, Task, TaskState,
        UpdateState, is_of_stack,
    },
    one_off,
    state::State,
    time::Timestamp,
    volume::cluster,
};

/// How long the tasks of removed services may take to stop. After that, what they still use is left behind.
const STOP_TIMEOUT: Duration = Duration::from_secs(120);

/// The same for each replica of a stack so large that its tasks queue to be stopped.
const STOP_TIMEOUT_PER_REPLICA: Duration = Duration::from_millis(250);

/// How long new services stay after their deploy failed, so that whoever waits for it can read their logs.
const LOG_GRACE: Duration = Duration::from_secs(2);

/// A time that is further in the future was written by a leader whose clock was wrong; no timeout counts from it.
const MAX_CLOCK_LEAD: Duration = Duration::from_secs(1);

/// How many of the services that a deploy waits for are named.
const MAX_NAMED: usize = 20;

/// The next thing to do for a stack.
#[derive(Debug, PartialEq, Eq)]
pub enum Next<'a> {
    /// Nothing yet; says what is waited for.
    Wait(String),
    /// Create or update these services.
    Apply(Vec<&'a StackService>),
    /// Take ports from services whose own turn cannot come before that of the services that need the ports.
    Release(Vec<Command>),
    /// Remove services that are no longer part of it.
    Remove(Vec<Command>),
    /// It has failed for this reason: turn back, unless it is the first deploy.
    Undo(String),
    /// It is done.
    Finish {
        /// Removals of networks, secrets and configs that nothing needs any more.
        cleanup: Vec<Command>,
        /// Services that did not work again after they were restored.
        problems: Vec<String>,
    },
}

/// `None` when no revision is in progress.
#[must_use]
pub fn next<'a>(state: &State, stack: &'a Stack, now: Timestamp) -> Option<Next<'a>> {
    let rollout = stack.rollout.as_ref()?;
    let revision = stack.revisions.last()?;
    let is_undo = revision.state == StackState::RollingBack;
    let content = stack.wanted()?;
    let mut removals = removals(state, &stack.name, content, now);
    if revision.state == StackState::Removing {
        let jobs =
            one_off::of_stack(state, &stack.name).filter(|job| !is_of_stack(&job.spec.labels, &stack.name));
        removals.extend(jobs.map(|job| Command::RemoveService { id: job.id, at: now }));
    }
    // New services go first: they may hold ports that the old ones need back.
    if is_undo && !removals.is_empty() {
        let is_read = now.since(rollout.stepped_at) >= LOG_GRACE;
        return Some(if is_read { Next::Remove(removals) } else { Next::Wait(String::new()) });
    }
    let verdicts = verdicts(state, stack, rollout, content, now);
    let failure = |(name, verdict): (&&str, &Convergence)| match verdict {
        Convergence::Failed { reason, .. } => Some(format!("service {name}: {reason}")),
        _ => None,
    };
    let problems: Vec<String> = verdicts.iter().filter_map(failure).collect();
    let failed = problems.first().filter(|_| !is_undo).map(|reason| Next::Undo(reason.clone()));
    // A first deploy still starts all that does not depend on what has failed.
    if failed.is_some() && (rollout.pending.is_empty() || !first_start::is_first_deploy(state, stack)) {
        return failed;
    }
    let is_met = |dependency: &Dependency| {
        let name = dependency.service.as_str();
        let is_waiting = match verdicts.get(name) {
            // Tasks that are healthy and only watched for an early exit hold up the deploy's end, but no other service.
            Some(Convergence::Waiting { until, .. }) => until.is_none(),
            Some(Convergence::Failed { .. }) => !is_undo,
            _ => false,
        };
        !rollout.pending.contains(name)
            && (!is_waiting || dependency.started_is_enough && has_started(state, name))
    };
    let is_due = |service: &&StackService| {
        rollout.pending.contains(&service.spec.name) && service.depends_on.iter().all(is_met)
    };
    let is_free = |service: &&StackService| {
        handover::port_holders(state, content, &service.spec).next().is_none()
            && handover::data_holders(state, content, &service.spec).is_empty()
    };
    let (due, blocked): (Vec<_>, Vec<_>) = content.services.iter().filter(is_due).partition(is_free);
    if !due.is_empty() {
        return Some(Next::Apply(due));
    }
    if failed.is_some() && !first_start::can_start_more(rollout, content, &verdicts, is_met) {
        return failed;
    }
    let waiting = awaited(&verdicts);
    if !waiting.is_empty() {
        return Some(Next::Wait(waiting.join("; ")));
    }
    if !blocked.is_empty() {
        return Some(unblock(state, content, blocked, rollout.stepped_at, now));
    }
    if !removals.is_empty() {
        return Some(Next::Remove(removals));
    }
    if now.since(rollout.stepped_at) < stop_timeout(stack) && is_stopping(state, &stack.name) {
        return Some(Next::Wait("tasks of removed services are stopping".to_owned()));
    }
    Some(Next::Finish { cleanup: cleanup(state, stack, content), problems })
}

/// The services that are on their way, in words.
fn awaited(verdicts: &BTreeMap<&str, Convergence>) -> Vec<String> {
    let waiting = verdicts.iter().filter_map(|(name, verdict)| match verdict {
        Convergence::Waiting { message, .. } if message.is_empty() => Some((*name).to_owned()),
        Convergence::Waiting { message, .. } => Some(format!("{name}: {message}")),
        _ => None,
    });
    let mut waiting: Vec<String> = waiting.collect();
    if waiting.len() > MAX_NAMED {
        let more = waiting.split_off(MAX_NAMED).len();
        waiting.push(format!("and {more} more"));
    }
    waiting
}

/// Nothing else moves, and these services wait for ports or volumes: their holders are to be removed, depend on them, or want
/// something of theirs in return.
fn unblock<'a>(
    state: &State,
    content: &StackContent,
    blocked: Vec<&'a StackService>,
    stepped_at: Timestamp,
    now: Timestamp,
) -> Next<'a> {
    let takers: Vec<_> = blocked.iter().map(|service| &service.spec).collect();
    let writers = takers.iter().flat_map(|taker| handover::data_holders(state, content, taker));
    let writers: BTreeSet<_> = writers.map(|writer| writer.id).collect();
    if !writers.is_empty() {
        // One that stays in the stack is created again when its turn comes.
        return Next::Remove(writers.into_iter().map(|id| Command::RemoveService { id, at: now }).collect());
    }
    let holders = takers.iter().flat_map(|taker| handover::port_holders(state, content, taker));
    let holders: BTreeMap<_, _> = holders.map(|holder| (&holder.spec.name, holder)).collect();
    if let Some(holder) = holders.values().find(|holder| holder.update.state.is_active()) {
        return Next::Wait(format!("{}: releasing a port", holder.spec.name));
    }
    // One that has rolled back since the last step keeps its port, and the refusal of the taker says so.
    let untried = holders.values().filter(|holder| holder.update.started_at <= stepped_at);
    let releases: Vec<_> =
        untried.filter_map(|holder| handover::release_ports(holder, &takers, now)).collect();
    if releases.is_empty() { Next::Apply(blocked) } else { Next::Release(releases) }
}

/// Commands that remove the stack's services that are not in `content`.
#[must_use]
pub fn removals(state: &State, stack: &str, content: &StackContent, at: Timestamp) -> Vec<Command> {
    let kept: BTreeSet<_> = content.services.iter().map(|service| &service.spec.name).collect();
    let obsolete = state.services_of_stack(stack).filter(|live| !kept.contains(&live.spec.name));
    obsolete.map(|service| Command::RemoveService { id: service.id, at }).collect()
}

/// How far each service is that was changed. One that neither converges nor fails by itself, for example because no node
/// fits, fails once nothing has moved for its progress timeout.
fn verdicts<'a>(
    state: &State,
    stack: &Stack,
    rollout: &'a Rollout,
    content: &StackContent,
    now: Timestamp,
) -> BTreeMap<&'a str, Convergence> {
    let services = || rollout.applied.keys().filter_map(|name| state.service_by_name(name));
    let moved_at =
        services().map(|service| last_progress(state, service, now)).fold(rollout.stepped_at, Ord::max);
    let failed = |reason: String| Convergence::Failed { reason, ends: false };
    let judge = |name: &str, since: Timestamp| {
        let Some(service) = state.service_by_name(name) else {
            return failed("it was removed during the deploy".to_owned());
        };
        let timeout = service.spec.update.progress();
        let judged_since = first_start::judged_since(state, stack, service, since);
        let verdict = match convergence(state, service, judged_since, now) {
            Convergence::Failed { reason, .. }
                if first_start::may_recover(state, stack, service, since)
                    && !hopeless::is_hopeless(state, content, service) =>
            {
                Convergence::Waiting { message: format!("restarting: {reason}"), until: None }
            }
            verdict => verdict,
        };
        match verdict {
            // The tasks that come back need the routes that they had.
            Convergence::Waiting { .. } if returns_to_other_ports(service, rollout, since) => {
                failed(format!("the update was rolled back: {}", service.update.message))
            }
            Convergence::Waiting { message, .. } if now.since(moved_at) > timeout => {
                let why = if message.is_empty() { message } else { format!(": {message}") };
                failed(format!("it was not ready within {} s{why}", timeout.as_secs()))
            }
            // Times do not tell this when the clocks of two leaders differ.
            Convergence::Converged
                if service.update.state == UpdateState::RolledBack
                    && content.service(name).is_some_and(|wanted| has_turned_back(service, wanted)) =>
            {
                failed(format!("the update was rolled back: {}", service.update.message))
            }
            verdict => verdict,
        }
    };
    rollout.applied.iter().map(|(name, since)| (name.as_str(), judge(name, *since))).collect()
}

/// Whether a service is rolling back to tasks that its routes reached on other ports than now.
fn returns_to_other_ports(live: &Service, rollout: &Rollout, since: Timestamp) -> bool {
    let ports = live.spec.route_ports();
    let before = || rollout.before.service(&live.spec.name).map(|before| before.spec.route_ports());
    live.update.state == UpdateState::RollingBack
        && live.update.started_at > since
        && !ports.is_empty()
        && before().is_some_and(|before| !before.is_empty() && before != ports)
}

/// Whether the update of a service to what is wanted has failed and was rolled back.
fn has_turned_back(live: &Service, wanted: &StackService) -> bool {
    let failed =
        live.history.last().filter(|last| last.failed && live.update.state == UpdateState::RolledBack);
    let Some(failed) = failed else { return false };
    let mut tried = wanted.spec.clone();
    failed.restore(&mut tried);
    let is_other_image = wanted.digest.is_some() && live.template.digest != wanted.digest;
    let mut scaled = wanted.spec.clone();
    scaled.autoscale_to(live.spec.replicas);
    tried == wanted.spec && (live.spec != scaled || is_other_image)
}

/// A rolling update has timeouts of its own, and a job or the clone of a volume may take as long as it needs.
fn last_progress(state: &State, service: &Service, now: Timestamp) -> Timestamp {
    let tasks = || state.tasks_of_service(&service.id);
    let is_job = service.spec.mode.is_job();
    let mut volumes = cluster::of_slot(state, &service.template, 1);
    if volumes.any(|volume| cluster::is_being_filled(state, volume))
        || service.update.state.is_active()
        || is_job && tasks().any(|task| task.state == TaskState::Running)
    {
        return now;
    }
    let completed = tasks().filter(|task| is_job && task.state == TaskState::Complete);
    // Busy nodes take their time over a large stack. A restart is no progress.
    let started = tasks().filter(|task| task.failures == 0).filter_map(|task| task.running_since);
    let times = completed.map(|task| task.since).chain(started).chain(service.update.completed_at);
    times.filter(|at| at.since(now) <= MAX_CLOCK_LEAD).max().unwrap_or_default()
}

fn has_started(state: &State, name: &str) -> bool {
    state.service_by_name(name).is_some_and(|service| {
        let mut current =
            state.tasks_of_service(&service.id).filter(|task| task.spec_version == service.spec_version);
        current.any(|task| {
            (TaskState::Starting..=TaskState::Complete).contains(&task.state)
                || first_start::has_crashed(task)
        })
    })
}

fn stop_timeout(stack: &Stack) -> Duration {
    let replicas = |content: &StackContent| {
        content.services.iter().map(|service| service.spec.replicas).fold(0, u32::saturating_add)
    };
    let revisions = stack.current().into_iter().chain(stack.revisions.last());
    revisions
        .map(|revision| STOP_TIMEOUT_PER_REPLICA * replicas(&revision.content))
        .fold(STOP_TIMEOUT, Ord::max)
}

fn is_stopping(state: &State, stack: &str) -> bool {
    // A preview is cleaned up later on the nodes that are down.
    let is_awaited = |task: &Task| {
        !state.is_preview(stack)
            || task.node.and_then(|id| state.node(&id)).is_none_or(|node| node.is_ready())
    };
    state
        .tasks_of_removed_services()
        .any(|task| is_of_stack(&task.spec.container.labels, stack) && is_awaited(task))
}

/// Removes the stack's networks that are not in `content`, and its files that no revision can return to. What something
/// outside of the stack uses stays.
fn cleanup(state: &State, stack: &Stack, content: &StackContent) -> Vec<Command> {
    let is_removal = stack.revisions.last().is_some_and(|last| last.state == StackState::Removing);
    let networks = state.networks().filter(|network| {
        is_of_stack(&network.spec.labels, &stack.name)
            && !content.networks.iter().any(|wanted| wanted.spec.name == network.spec.name)
    });
    let revisions = stack.revisions.iter().map(|revision| revision.content.as_ref()).filter(|_| !is_removal);
    let kept: Vec<_> =
        revisions.chain([content]).flat_map(|content| &content.files).map(|has| has.file).collect();
    let files =
        state.files().filter(|file| is_of_stack(&file.labels, &stack.name) && !kept.contains(&file.id));
    let networks = networks.map(|network| Command::RemoveNetwork { id: network.id });
    let files = files.map(|file| Command::RemoveFile { id: file.id });
    let mut trial = state.clone();
    networks.chain(files).filter(|command| try_apply(&mut trial, command).is_ok()).collect()
}
