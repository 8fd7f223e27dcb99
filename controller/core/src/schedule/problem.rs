//! Nodes as rows of numbers, and what a task needs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::ids::{NodeId, ServiceId};
use crate::object::{DataLocation, Node, Service, Task, TaskSpec, TaskState};
use crate::placement::{self, ability};
use crate::resources::{GenericResources, Resources, generic};
use crate::schedule::filter::first_reason;
use crate::spec::constraint::Subject;
use crate::spec::placement::preference;
use crate::spec::restart::STABLE;
use crate::spec::{Constraint, PublishedPort, Strategy};
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::{self, colocation};

/// How long a failure speaks against a node.
const REMEMBERED: Duration = Duration::from_secs(300);

/// One node.
#[derive(Debug)]
pub(crate) struct Row<'a> {
    pub(super) node: &'a Node,
    pub(super) free: Resources,
    /// What is free of generic resources.
    pub(super) generic: GenericResources,
    /// Of whatever service.
    pub(super) tasks: u32,
    /// Wanted ones of the service, of all revisions.
    pub(super) service_tasks: u32,
    /// Wanted ones of the same revision. Others do not count for spreading: an update is about to replace them.
    pub(super) like: u32,
    /// Tasks of this revision that failed here lately, soon after they were started.
    pub(super) failures: u32,
    /// Whether a task was prepared here from the same image.
    pub(super) has_image: bool,
    /// Ports of the node itself that its tasks have.
    pub(crate) ports: Vec<PublishedPort>,
}

impl<'a> Row<'a> {
    /// The node as it will be once `without` has ended.
    pub(super) fn of(state: &State, node: &'a Node, without: Option<&Task>) -> Self {
        let usage = state.usage(&node.id);
        let free = node.description.capacity.minus(usage.reserved);
        let freed = without.map_or(Resources::default(), |task| task.spec.container.reservations);
        Self {
            node,
            free: free.plus(freed),
            generic: state.free_generic(node, without.map(|task| task.id)),
            tasks: usage.tasks.saturating_sub(without.is_some().into()),
            service_tasks: 0,
            like: 0,
            failures: 0,
            has_image: false,
            ports: state.host_ports(&node.id, without.map(|task| task.id)).collect(),
        }
    }

    /// Takes a task in.
    pub(super) fn take(&mut self, need: &Need) {
        self.free = self.free.minus(need.reserved);
        if let Some(taken) = generic::choose(&self.generic, &need.generic) {
            generic::remove(&mut self.generic, &taken);
        }
        self.tasks += 1;
        self.service_tasks += 1;
        self.like += 1;
        self.ports.extend(&need.ports);
    }

    /// Whether nothing is known of the service here: of such nodes those with much room, then with few tasks, are best.
    pub(super) fn is_fresh(&self) -> bool {
        (self.service_tasks, self.failures, self.has_image) == (0, 0, false)
    }

    /// How full it is by what is reserved, in thousandths.
    pub(super) fn load(&self) -> u32 {
        let has = self.node.description.capacity;
        let part = |has: u64, free: u64| match has {
            0 => 0,
            has => {
                u32::try_from(u128::from(has.saturating_sub(free)) * 1000 / u128::from(has)).unwrap_or(1000)
            }
        };
        part(has.nano_cpus, self.free.nano_cpus).max(part(has.memory_bytes, self.free.memory_bytes))
    }

    /// The same in eighths.
    pub(super) fn eighths(&self) -> u32 {
        self.load() / 125
    }

    /// Counts a task of the service that is about to be placed.
    fn count(&mut self, other: &Task, spec: &TaskSpec, spec_version: u64, now: Timestamp) {
        let same = other.spec_version == spec_version;
        if other.is_wanted() {
            self.service_tasks += 1;
            self.like += u32::from(same);
        }
        let one = &other.spec;
        let two = spec;
        let same_image = same || one.container.image == two.container.image && one.digest == two.digest;
        self.has_image |= same_image && (TaskState::Ready..TaskState::Rejected).contains(&other.state);
        let stable = other.running_since.is_some_and(|since| other.since.since(since) >= STABLE);
        let lately = now.since(other.since) < REMEMBERED;
        self.failures += u32::from(same && lately && !stable && other.state.ended_by_itself());
    }
}

/// All nodes, in the order of their ids.
#[derive(Debug)]
pub(crate) struct Problem<'a> {
    pub(crate) rows: Vec<Row<'a>>,
    ordinals: BTreeMap<NodeId, usize>,
    /// Eighths of the load, tasks and ordinal of all rows: the order in which those rank that are alike otherwise.
    emptiest: BTreeSet<(u32, u32, usize)>,
    /// Rows whose columns about the service are filled.
    counted: Vec<usize>,
}

impl<'a> Problem<'a> {
    pub(super) fn of(state: &'a State) -> Self {
        let rows: Vec<Row<'a>> = state.nodes().map(|node| Row::of(state, node, None)).collect();
        let ordinals = rows.iter().enumerate().map(|(ordinal, row)| (row.node.id, ordinal)).collect();
        let emptiest =
            rows.iter().enumerate().map(|(ordinal, row)| (row.eighths(), row.tasks, ordinal)).collect();
        Self { rows, ordinals, emptiest, counted: Vec::new() }
    }

    /// Fills the columns about a service, of which a task of this revision is to be placed.
    pub(super) fn count_like(
        &mut self,
        state: &State,
        service: ServiceId,
        spec: &TaskSpec,
        version: u64,
        now: Timestamp,
    ) {
        for ordinal in self.counted.drain(..) {
            let row = &mut self.rows[ordinal];
            (row.service_tasks, row.like, row.failures, row.has_image) = (0, 0, 0, false);
        }
        for other in state.tasks_of_service(&service) {
            if let Some(ordinal) = other.node.and_then(|node| self.ordinals.get(&node)) {
                self.rows[*ordinal].count(other, spec, version, now);
                self.counted.push(*ordinal);
            }
        }
    }

    /// Takes a task in where it was placed.
    pub(super) fn take(&mut self, ordinal: usize, need: &Need) -> NodeId {
        let row = &mut self.rows[ordinal];
        self.emptiest.remove(&(row.eighths(), row.tasks, ordinal));
        row.take(need);
        self.emptiest.insert((row.eighths(), row.tasks, ordinal));
        self.counted.push(ordinal);
        row.node.id
    }

    /// The rows that `count` tasks of the service can end up on if they are spread: those where something is known of
    /// it, and the emptiest of the others.
    pub(super) fn in_question(&self, need: &Need, count: usize) -> Vec<usize> {
        let is_fresh = |ordinal: &usize| self.rows[*ordinal].is_fresh();
        let fits = |ordinal: &usize| first_reason(&self.rows[*ordinal], need).is_none();
        let fresh = self.emptiest.iter().map(|(.., ordinal)| *ordinal).filter(is_fresh).filter(fits);
        let known: BTreeSet<usize> =
            self.counted.iter().copied().filter(|ordinal| !is_fresh(ordinal)).collect();
        fresh.take(count).chain(known).collect()
    }

    /// The row of a node.
    pub(super) fn ordinal(&self, node: &NodeId) -> Option<usize> {
        self.ordinals.get(node).copied()
    }
}

/// What one task asks of a node.
#[derive(Clone, Debug)]
pub(crate) struct Need {
    pub(super) reserved: Resources,
    /// Units of generic resources.
    pub(super) generic: BTreeMap<String, u32>,
    pub(super) constraints: Vec<Constraint>,
    /// Ports of the node itself.
    pub(crate) ports: Vec<PublishedPort>,
    /// It names no network: it is on `ingress`, or on the node's bridge if `ingress` was removed.
    pub(super) uses_default_network: bool,
    /// The most tasks of the service on one node; 0: as many as fit.
    pub(super) max_per_node: u32,
    /// What to spread over before nodes are compared.
    pub(super) preferences: Vec<Subject>,
    pub(super) strategy: Strategy,
    /// What the node must have of its stack's data.
    pub(super) volumes: Vec<Arc<DataLocation>>,
    /// What its volumes need of a node.
    pub(super) abilities: Vec<ability::Ability>,
    /// A node without XFS would give it a volume with slower commits.
    pub(super) prefers_xfs: bool,
    /// The node of the services that it is colocated with.
    pub(super) beside: Option<NodeId>,
}

impl Need {
    /// Of any slot, without its data.
    pub(super) fn of(spec: &TaskSpec, service: Option<&Arc<Service>>) -> Self {
        let placement = service.map(|service| service.spec.placement.clone()).unwrap_or_default();
        Self {
            reserved: spec.container.reservations,
            generic: spec.container.generic.clone(),
            constraints: spec.container.constraints().collect(),
            ports: spec.ports.iter().filter(|port| !port.is_mesh()).copied().collect(),
            uses_default_network: spec.networks.is_empty() && spec.options.joins_networks(),
            max_per_node: placement.max_per_node,
            preferences: placement.preferences.iter().filter_map(|text| preference(text).ok()).collect(),
            strategy: placement.strategy,
            beside: None,
            volumes: Vec::new(),
            abilities: ability::Ability::of_task(spec),
            prefers_xfs: ability::prefers_xfs(spec),
        }
    }

    /// Of a task in this slot.
    pub(super) fn of_slot(state: &State, spec: &TaskSpec, service: &Arc<Service>, slot: u32) -> Self {
        let mut need =
            Self { volumes: volume::pinning(state, service, spec, slot), ..Self::of(spec, Some(service)) };
        need.constraints.extend(service.spec.affinity.constraints());
        if !service.spec.affinity.group.is_empty() {
            let joined =
                colocation::tasks_to_join(state, spec, slot).ok().and_then(|tasks| tasks.first()?.node);
            let of_group = || {
                colocation::node(state, &service.spec)
                    .filter(|node| placement::unavailability(node).is_none())
            };
            need.beside = joined.or_else(|| Some(of_group()?.id));
            // A member that no node matches must not keep the others from running.
            let others = colocation::members(state, &service.spec)
                .into_iter()
                .filter(|other| other.name != service.spec.name);
            let all: Vec<Constraint> =
                others.flat_map(crate::ServiceSpec::constraints).chain(need.constraints.clone()).collect();
            let suits = |node: &Arc<Node>| {
                all.iter().all(|rule| rule.allows(node))
                    && need.volumes.iter().all(|volume| volume.allows(&node.id))
            };
            if state.nodes().any(suits) {
                need.constraints = all;
            }
        }
        need
    }

    /// Of the task that a service would get with one more replica.
    pub(super) fn of_next(state: &State, service: &Arc<Service>) -> Self {
        Self::of_slot(state, &service.template, service, service.spec.replicas.saturating_add(1))
    }
}
