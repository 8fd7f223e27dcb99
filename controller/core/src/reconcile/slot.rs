//! The tasks of a service, slot by slot: what all its reconcilers look at.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::command::Change;
use crate::command::plan::Outcome;
use crate::ids::{Ids, NodeId, ServiceId};
use crate::object::{Attempts, Availability, Desired, Node, Service, Task};
use crate::spec::Constraint;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::{self, cluster};
use crate::{placement, schedule};

/// How often a prepared task looks whether its data is free.
const WRITER_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A service at one version of the State. Made once for all reconcilers, as long as none of them changes anything.
#[derive(Debug)]
pub struct View {
    /// What it was made from.
    pub state: State,
    /// The service, unless only tasks are left of it.
    pub service: Option<Arc<Service>>,
    /// By how much the leader's clock is ahead of the one that schedules follow; see [`crate::clocks::Calendar`].
    pub clock_lead: Duration,
    /// The job's next run was worked out by a clock that was ahead.
    pub is_misdated: bool,
    slots: BTreeMap<u32, Slot>,
    /// The numbers of the slots that there should be.
    wanted: BTreeSet<u32>,
    /// Nodes that do not match the constraints of the current revision.
    excluded: BTreeSet<NodeId>,
    /// Where the services run that it is colocated with, if its tasks are to follow them there.
    group_node: Option<NodeId>,
}

impl View {
    /// Groups the tasks of a service.
    #[must_use]
    pub fn of(state: &State, service: &ServiceId) -> Self {
        let mut slots: BTreeMap<u32, Slot> = BTreeMap::new();
        let up_since = LazyCell::new(|| state.up_since());
        let is_awaited = |task: &Task| {
            task.is_wanted()
                && task.node.and_then(|id| state.node(&id)).is_some_and(|node| node.is_awaited(*up_since))
        };
        for task in state.tasks_of_service(service) {
            let lost = !task.state.is_finished()
                && state.is_lost(task)
                && !is_awaited(task)
                && !is_irreplaceable(state, task);
            slots.entry(task.slot).or_default().tasks.push((Arc::clone(task), lost));
        }
        let service = state.service(service).cloned();
        let constraints: Vec<Constraint> =
            service.iter().flat_map(|service| service.template.container.constraints()).collect();
        let allows = |node: &Node| constraints.iter().all(|constraint| constraint.allows(node));
        let excluded = match constraints.is_empty() {
            true => BTreeSet::new(),
            false => state.nodes().filter(|node| !allows(node)).map(|node| node.id).collect(),
        };
        let wanted = match &service {
            Some(service) if service.spec.mode.is_global() => {
                let hosts =
                    |node: &&Arc<Node>| hosts(node, &slots, *up_since) && !excluded.contains(&node.id);
                state.nodes().filter(hosts).map(|node| node.number.into()).collect()
            }
            Some(service) => (1..=service.spec.replicas).collect(),
            None => BTreeSet::new(),
        };
        // A job finishes where it is, and a task in the namespaces of another is replaced when that one is.
        let follows = |service: &&Arc<Service>| {
            !service.spec.mode.is_job() && service.spec.options.joined_services().next().is_none()
        };
        let group_node = service
            .as_ref()
            .filter(follows)
            .and_then(|service| crate::volume::colocation::node(state, &service.spec));
        let group_node =
            group_node.filter(|node| placement::unavailability(node).is_none()).map(|node| node.id);
        Self {
            state: state.clone(),
            service,
            clock_lead: Duration::ZERO,
            is_misdated: false,
            slots,
            wanted,
            excluded,
            group_node,
        }
    }

    /// The service, if its tasks are to run for ever.
    pub(super) fn standing(&self) -> Option<&Arc<Service>> {
        self.service.as_ref().filter(|service| !service.spec.mode.is_job())
    }

    /// The service, if its tasks are to end.
    pub(super) fn job(&self) -> Option<&Arc<Service>> {
        self.service.as_ref().filter(|service| service.spec.mode.is_job())
    }

    /// The slots that there should be, empty ones included.
    pub(super) fn wanted_slots(&self) -> impl Iterator<Item = (u32, &Slot)> {
        self.wanted.iter().map(|number| (*number, self.slots.get(number).unwrap_or(&EMPTY)))
    }

    /// The numbers of the slots that there should be.
    pub fn slot_numbers(&self) -> impl Iterator<Item = u32> {
        self.wanted.iter().copied()
    }

    /// Slots that hold a task and should not be there.
    pub(super) fn slots_beyond(&self) -> impl Iterator<Item = &Slot> {
        self.slots.iter().filter(|(number, _)| !self.wanted.contains(number)).map(|(_, slot)| slot)
    }

    /// All slots that hold a task.
    pub(super) fn slots(&self) -> impl Iterator<Item = &Slot> {
        self.slots.values()
    }

    /// Whether a task has to go elsewhere: it was asked to, its group has moved, or its node is drained or does not match any more.
    pub(crate) fn must_leave(&self, task: &Task) -> bool {
        let Some(node) = task.node.and_then(|id| self.state.node(&id)) else { return false };
        let current = self.service.as_ref().is_some_and(|service| service.spec_version == task.spec_version);
        let is_excluded =
            || task.spec.container.constraints().any(|rule| rule.evicts() && !rule.allows(node));
        task.moves
            || self.group_node.is_some_and(|id| id != node.id)
            || node.availability == Availability::Drain
                && cluster::drained_holder(&self.state, task).is_none()
            || current && self.excluded.contains(&node.id) && is_excluded()
    }
}

/// Whether a task on a node that is down still counts, because no other node may take its place. It may well be running:
/// often only the agent is away. If it is to stop, its successor waits for that.
fn is_irreplaceable(state: &State, task: &Task) -> bool {
    let Some(service) = state.service(&task.service).filter(|service| !service.spec.mode.is_global()) else {
        return false;
    };
    volume::is_only_writer(state, service, task)
        || task.is_wanted() && !schedule::has_other_node(state, service, task)
}

/// Whether a task that was told to stop may still write data of this one on its node. That holds also while the node is
/// down, and for a task of another service, such as this one under its old name.
pub(super) fn awaits_writer(state: &State, task: &Task) -> bool {
    let mut others = task.node.iter().flat_map(|node| state.stopping_writers(node));
    others.any(|other| volume::overlap(state, &task.spec, task.slot, other).is_some())
}

/// Whether a node has a slot of a service that is everywhere. One that takes no more tasks, or is awaited, keeps those it has.
fn hosts(node: &Node, slots: &BTreeMap<u32, Slot>, up_since: Option<Timestamp>) -> bool {
    let keeps = || {
        let slot = slots.get(&node.number.into());
        node.availability != Availability::Drain && slot.is_some_and(|slot| slot.wanted().next().is_some())
    };
    let is_there = node.is_ready() || node.is_awaited(up_since);
    is_there && node.number != 0 && (node.takes_tasks() || keeps())
}

/// The tasks in one slot, history included.
#[derive(Debug, Default)]
pub(super) struct Slot {
    /// Each with whether it is unfinished on a node that is down, and is given up.
    tasks: Vec<(Arc<Task>, bool)>,
}

static EMPTY: Slot = Slot { tasks: Vec::new() };

impl Slot {
    pub(super) fn tasks(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.tasks.iter().map(|(task, _)| task)
    }

    /// Tasks that are to run and have not ended, as far as can be known.
    pub(super) fn wanted(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.tasks.iter().filter(|(task, lost)| task.is_wanted() && !lost).map(|(task, _)| task)
    }

    /// Tasks on a node that is down.
    pub(super) fn lost(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.tasks.iter().filter(|(_, lost)| *lost).map(|(task, _)| task)
    }

    /// Tasks that were to run on a node that is down now.
    pub(super) fn wanted_but_lost(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.lost().filter(|task| task.is_wanted())
    }

    /// Whether a task that is no longer wanted may still have its container.
    pub(super) fn is_stopping(&self) -> bool {
        self.tasks.iter().any(|(task, lost)| task.holds_resources() && !task.is_wanted() && !lost)
    }

    /// The task that was made last.
    pub(super) fn newest(&self) -> Option<&Arc<Task>> {
        self.tasks().max_by_key(|task| task.made_in)
    }

    /// The task that was made last, if it ended by itself and is of this revision.
    pub(super) fn ended(&self, spec_version: u64) -> Option<&Arc<Task>> {
        self.newest().filter(|task| task.state.ended_by_itself() && task.spec_version == spec_version)
    }

    /// A new task for this slot. While the one before it is stopping, it is only prepared.
    pub(super) fn successor(&self, service: ServiceId, slot: u32, past: Past, ids: &mut Ids) -> Change {
        let desired = if self.is_stopping() { Desired::Ready } else { Desired::Running };
        past.create(service, slot, desired, ids)
    }

    /// Asks for another look while a prepared task waits for its data: the end of another service's task does not touch
    /// this service.
    pub(super) fn poll_writers(&self, state: &State, now: Timestamp, outcome: &mut Outcome) {
        if self.wanted().any(|task| task.desired == Desired::Ready && awaits_writer(state, task)) {
            outcome.look_again(now.plus(WRITER_POLL_INTERVAL));
        }
    }

    /// Lets a task that is only prepared run, or go if another one runs. Of two that run, the later one stays.
    pub(super) fn settle(&self, state: &State, changes: &mut Vec<Change>) {
        let running = |task: &&Arc<Task>| task.desired == Desired::Running;
        for task in self.wanted().filter(|task| task.desired == Desired::Ready) {
            if self.wanted().any(|task| running(&task)) {
                changes.push(Change::Desire { task: task.id, desired: Desired::Remove });
            } else if !self.is_stopping() && !awaits_writer(state, task) {
                changes.push(Change::Desire { task: task.id, desired: Desired::Running });
            }
        }
        let serving = self.wanted().filter(running).filter(|task| task.takes_connections());
        let Some(stays) = serving.max_by_key(|task| state.rank(task)) else { return };
        for task in self.wanted().filter(running).filter(|task| task.id != stays.id) {
            changes.push(Change::Desire { task: task.id, desired: Desired::Shutdown });
        }
    }
}

/// What a new task inherits from those before it in its slot.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Past {
    pub(super) failures: u32,
    pub(super) attempts: Attempts,
}

impl Past {
    pub(super) fn create(self, service: ServiceId, slot: u32, desired: Desired, ids: &mut Ids) -> Change {
        let Self { failures, attempts } = self;
        Change::Create { task: ids.task(), service, slot, desired, failures, attempts }
    }
}
