//! What must hold for stacks in the log: each deploy ends as its revision or as before, and the leader never wants a
//! task running beside its predecessor on one volume.

use std::collections::{BTreeMap, BTreeSet};

use controller_core::{
    Change, Command, Desired, STACK_LABEL, ServiceSpec, StackState, StackStep, State, Task, UpdateState,
    apply,
};

use crate::people::stack::{ROLE_LABEL, WITH_VOLUME, describe, volume_name};
use crate::world::Broken;

const ENDS: &str = "a stack ends as its new revision or as before";

/// Services by name.
type Specs = BTreeMap<String, ServiceSpec>;

/// What the judge remembers of stacks. It takes that from the log, not from the stacks' own records.
#[derive(Debug, Default)]
pub(crate) struct Stacks {
    /// The deploys in progress.
    deploys: BTreeMap<String, Deploy>,
    /// The services with which each other stack was left.
    ended: BTreeMap<String, Specs>,
    /// Services that a failed first deploy has left in a rolling update, with their stacks.
    updating: BTreeMap<String, String>,
    /// Tasks that clients could reach at some time.
    served: BTreeSet<String>,
    /// How often each thing that is judged has happened.
    pub(crate) counts: BTreeMap<&'static str, u64>,
}

#[derive(Debug)]
struct Deploy {
    before: Specs,
    asked: Specs,
    /// The IDs of the values of its variables: before, and as asked.
    variables: (u64, u64),
    /// Services whose earlier update has rolled itself back before this deploy reached them.
    rolled_back: Specs,
}

impl Stacks {
    /// A command has turned one state into the next.
    pub(super) fn applied(&mut self, before: &State, after: &State, command: &Command) -> Result<(), Broken> {
        match command {
            Command::ReportTasks { reports, .. } => {
                let statuses = reports.iter().flat_map(|report| &report.statuses);
                let serving = statuses.filter_map(|status| after.task(&status.task));
                let serving = serving.filter(|task| task.takes_connections());
                self.served.extend(serving.map(|task| task.id.to_string()));
                Ok(())
            }
            Command::By { command, .. }
                if after.audit().next().is_some_and(|entry| entry.refused.is_empty()) =>
            {
                self.count("deploys of a team");
                self.applied(before, after, command)
            }
            Command::By { .. }
                if !before.stacks().eq(after.stacks()) || !before.services().eq(after.services()) =>
            {
                Err(Broken::new(ENDS, "a deploy that its user was refused has changed the stack".to_owned()))
            }
            Command::Plan(_) => {
                self.follow_updates(after);
                Ok(())
            }
            Command::ChangeStack { name, step, .. } if before.version() != after.version() => match step {
                StackStep::Begin { revision, .. } => {
                    let asked = by_name(revision.content.services.iter().map(|service| &service.spec));
                    self.ended.remove(name);
                    let variables = (
                        running_variables(before, name),
                        revision.variables.as_ref().map_or(0, |it| it.values_id),
                    );
                    let deploy =
                        Deploy { before: live(before, name), asked, variables, rolled_back: Specs::new() };
                    self.deploys.insert(name.clone(), deploy);
                    Ok(())
                }
                StackStep::Finish { .. } => self.finished(after, name),
                StackStep::Fail { .. } => self.left_running(before, after, name),
                StackStep::Advance { applied, .. } => {
                    self.updating.retain(|service, _| !applied.contains(service));
                    runs_no_old_migration(before, after, name)
                }
                StackStep::Redeploy { .. } if live(before, name) != live(after, name) => Err(Broken::new(
                    ENDS,
                    format!("a deploy of {name} that changes nothing has changed a service"),
                )),
                StackStep::Redeploy { .. } => {
                    self.count("deploys that changed nothing");
                    Ok(())
                }
                StackStep::Undo { .. } => Ok(()),
            },
            Command::ChangeVariables(_) if !before.services().eq(after.services()) => {
                Err(Broken::new(ENDS, "a variable has reached a service without a deploy".to_owned()))
            }
            _ => Ok(()),
        }
    }

    /// Only a stack that has nothing to return to keeps the services of a failed deploy.
    fn left_running(&mut self, before: &State, after: &State, name: &str) -> Result<(), Broken> {
        let had_services = self.deploys.remove(name).is_some_and(|deploy| !deploy.before.is_empty());
        if had_services && after.stack(name).is_some_and(|stack| stack.current().is_some())
            || live(before, name) != live(after, name)
        {
            return Err(Broken::new(ENDS, format!("the failed deploy of {name} is not undone")));
        }
        self.count("first deploys left running");
        self.ended.insert(name.to_owned(), live(after, name));
        let updating =
            after.services_of_stack(name).filter(|service| service.update.state == UpdateState::Updating);
        self.updating.extend(updating.map(|service| (service.spec.name.clone(), name.to_owned())));
        Ok(())
    }

    /// An update that outlasts its deploy may still fail, and rolls back as its own policy says.
    fn follow_updates(&mut self, state: &State) {
        self.updating.retain(|name, stack| {
            let Some(service) = state.service_by_name(name) else { return false };
            let of_deploy = self.deploys.get_mut(stack).map(|deploy| &mut deploy.rolled_back);
            if matches!(service.update.state, UpdateState::RollingBack | UpdateState::RolledBack)
                && let Some(specs) = of_deploy.or(self.ended.get_mut(stack))
            {
                specs.insert(name.clone(), service.spec.clone());
            }
            service.update.state == UpdateState::Updating
        });
    }

    fn finished(&mut self, state: &State, name: &str) -> Result<(), Broken> {
        let Some(deploy) = self.deploys.remove(name) else {
            return Err(Broken::new(ENDS, format!("a deploy of {name} ends twice")));
        };
        let last = state.stack(name).and_then(|stack| stack.revisions.last());
        let (outcome, expected) = match last.map(|last| last.state) {
            None => ("stacks removed", deploy.asked),
            Some(StackState::Deployed) => ("deploys completed", deploy.asked),
            Some(StackState::RolledBack) => ("deploys undone", deploy.before),
            Some(_) => ("deploys that could not be undone", deploy.before),
        };
        self.count(outcome);

        let variables = match last.map(|last| last.state) {
            Some(StackState::Deployed) => Some(deploy.variables.1),
            Some(StackState::RolledBack) => Some(deploy.variables.0),
            _ => None,
        };
        if variables.is_some_and(|id| id != running_variables(state, name)) {
            return Err(Broken::new(
                ENDS,
                format!("{name} is said to run with other variables than it does ({outcome})"),
            ));
        }

        let live = live(state, name);
        // The user is told of a service that failed in its earlier form too.
        let problems = last.and_then(|last| last.message.split_once("rolling back failed too"));
        let is_reported = |service: &str| {
            problems.is_some_and(|(_, problems)| problems.contains(&format!("service {service}:")))
        };
        let is_undone = last.is_some_and(|last| last.state != StackState::Deployed);
        let has_rolled_back = |service: &str| {
            is_undone && deploy.rolled_back.get(service).is_some_and(|spec| live.get(service) == Some(spec))
        };
        let is_dropped_step = |service: &str| {
            is_undone && !live.contains_key(service) && expected.get(service).is_some_and(is_pre_start)
        };
        if !is_undone && live.values().any(is_pre_start) {
            self.count("deploys with a migration");
        }

        let may_differ =
            |service: &str| is_reported(service) || has_rolled_back(service) || is_dropped_step(service);
        if let Some(what) = difference(&live, &expected, may_differ) {
            return Err(Broken::new(ENDS, format!("{what} ({outcome})")));
        }
        self.ended.insert(name.to_owned(), live);
        Ok(())
    }

    /// Why the stacks are not as their last deploys left them.
    pub(crate) fn unsettled(&self, state: &State) -> Option<String> {
        if let Some(name) = self.deploys.keys().next() {
            return Some(format!("the deploy of stack {name} has not ended"));
        }
        self.ended.iter().find_map(|(name, specs)| difference(&live(state, name), specs, |_| false))
    }

    /// The services of all stacks, as their last deploys left them.
    pub(crate) fn services(&self) -> impl Iterator<Item = &ServiceSpec> {
        self.ended.values().flat_map(BTreeMap::values)
    }

    /// Whether clients could ever reach this task.
    pub(crate) fn has_served(&self, task: &str) -> bool {
        self.served.contains(task)
    }

    /// Something that is judged has happened once more.
    pub(crate) fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }
}

fn is_pre_start(spec: &ServiceSpec) -> bool {
    spec.labels.contains_key(container_spec::task::PRE_START_LABEL)
}

fn running_variables(state: &State, stack: &str) -> u64 {
    let current = state.stack(stack).and_then(|stack| stack.current());

    current.and_then(|current| current.variables.as_ref()).map_or(0, |deployed| deployed.values_id)
}

/// An undo must not run a `pre_start` step, whose migration may not understand what the newer one has done.
fn runs_no_old_migration(before: &State, after: &State, stack: &str) -> Result<(), Broken> {
    let last = after.stack(stack).and_then(|stack| stack.revisions.last());
    if last.is_none_or(|last| last.state != StackState::RollingBack) {
        return Ok(());
    }

    let had = live(before, stack);
    match live(after, stack).values().find(|spec| is_pre_start(spec) && had.get(&spec.name) != Some(spec)) {
        Some(step) => Err(Broken::new(ENDS, format!("an undo runs {}", step.name))),
        None => Ok(()),
    }
}

fn by_name<'a>(specs: impl Iterator<Item = &'a ServiceSpec>) -> Specs {
    specs.map(|spec| (spec.name.clone(), spec.clone())).collect()
}

fn live(state: &State, stack: &str) -> Specs {
    by_name(state.services_of_stack(stack).map(|service| &service.spec))
}

fn difference(live: &Specs, expected: &Specs, may_differ: impl Fn(&str) -> bool) -> Option<String> {
    let mut names = live.keys().chain(expected.keys());
    let name = names.find(|name| live.get(*name) != expected.get(*name) && !may_differ(name))?;
    let words = |specs: &Specs| specs.get(name).map_or_else(|| format!("no {name}"), describe);
    Some(format!("there is {} instead of {}", words(live), words(expected)))
}

/// Judges a plan by the state that the leader made it from, so by what the leader could know. Agents refuse an overlap
/// too, and would hide a leader that asks for one.
pub(super) fn check_starts(state: &State, command: &Command, changes: &[Change]) -> Result<(), Broken> {
    let started = changes.iter().filter_map(|change| match change {
        Change::Place { task, .. } | Change::Desire { task, desired: Desired::Running } => Some(task),
        _ => None,
    });
    let mut after = None;
    for id in started {
        let after = after.get_or_insert_with(|| {
            let mut after = state.clone();
            apply(&mut after, command);
            after
        });
        let Some(task) = after.task(id).filter(|task| task.desired == Desired::Running) else { continue };
        let neighbours = task.node.iter().flat_map(|node| after.tasks_on_node(node));
        for other in neighbours.filter(|other| other.id != task.id && !other.state.is_finished()) {
            // One that is only to be prepared never ran.
            if let Some(volume) = common_volume(task, other).filter(|_| other.desired != Desired::Ready) {
                let name = &task.spec.service_name;
                let slot = task.slot;
                let what =
                    format!("task {id} ({name}.{slot}) is to run while {} may write {volume}", other.id);
                return Err(Broken::new(
                    "no task is wanted running beside its predecessor on one volume",
                    what,
                ));
            }
        }
    }
    Ok(())
}

/// A volume that two tasks of one slot of a stack are known to write.
fn common_volume(one: &Task, other: &Task) -> Option<String> {
    let slot = |task: &Task| {
        let labels = &task.spec.container.labels;
        Some((labels.get(STACK_LABEL)?.clone(), labels.get(ROLE_LABEL)?.clone(), task.slot))
    };
    slot(one).filter(|own| Some(own) == slot(other).as_ref())?;
    let volumes = |task: &Task| -> BTreeSet<String> {
        task.spec.options.mounts.iter().map(|mount| volume_name(&mount.source, task.slot)).collect()
    };
    let is_inherited =
        one.spec.container.image.ends_with(WITH_VOLUME) && one.spec.service_name == other.spec.service_name;
    let anonymous = other.slot_volumes.first().filter(|_| is_inherited);
    volumes(one).intersection(&volumes(other)).next().or(anonymous).cloned()
}
