//! Places tasks that have data on a node, one at a time: each slot has its own volumes, or its own past.

use std::sync::Arc;

use super::filter::{first_reason, fits_while_drained, summary};
use super::problem::{Need, Problem};
use super::turn::{key, values};
use super::{refusal, say};
use crate::apply::carry_out;
use crate::command::Change;
use crate::ids::NodeId;
use crate::object::{DataLocation, Desired, Node, Service, Task};
use crate::placement::{self, ability};
use crate::schedule;
use crate::spec::ServiceSpec;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::cluster::group::Group;
use crate::volume::{self, Source, cluster, colocation, group, protection};

/// Whether a task is placed here and not with its like.
pub(super) fn has_data(state: &State, task: &Task) -> bool {
    volume::sources_of(task).next().is_some()
        || state.service(&task.service).is_some_and(|service| !service.spec.affinity.is_empty())
        || volume::has_local_state(&task.spec)
        || protection::awaits_images(state)
        || state.slot_locations(&task.spec.service_name, task.slot).next().is_some()
}

/// A node for one task, with the claims of its volumes; or why it waits. `state` gets the claims too, for the next task.
pub(super) fn place(
    state: &mut State,
    problem: &mut Problem<'_>,
    task: &Task,
    now: Timestamp,
) -> Vec<Change> {
    let Some(service) = state.service(&task.service).cloned() else { return Vec::new() };
    let need = Need::of_slot(state, &task.spec, &service, task.slot);
    let ordinal = match choose(state, problem, &need, &service, task) {
        Ok(ordinal) => ordinal,
        Err(message) => return Vec::from_iter(say(task, &message)),
    };
    let claims = volume::claims(state, task, problem.rows[ordinal].node);
    let mut changes = Vec::new();
    let mut claimed = state.clone();
    for claim in cluster::claims(state, task, problem.rows[ordinal].node) {
        if let Err(refusal) = crate::volume::cluster::apply::carry_out(&mut claimed, &claim, now) {
            return Vec::from_iter(say(task, &format!("cannot create its volume: {refusal}")));
        }
        changes.push(Change::Volume(Box::new(claim)));
    }
    *state = claimed;
    for claim in claims.into_iter().map(Change::Claim) {
        carry_out(state, &claim, now);
        changes.push(claim);
    }
    // Until all controllers keep records, the task itself says where its volumes are.
    if !state.records_volumes() {
        changes.clear();
    }
    let place = Change::Place { task: task.id, node: problem.take(ordinal, &need) };
    // The next task of its group follows it.
    if !service.spec.affinity.group.is_empty() {
        carry_out(state, &place, now);
    }
    changes.push(place);
    changes
}

fn choose(
    state: &State,
    problem: &Problem<'_>,
    need: &Need,
    service: &Arc<Service>,
    task: &Task,
) -> Result<usize, String> {
    if protection::awaits_images(state) {
        return Err("waits for the cluster's images to be restored".to_owned());
    }
    if protection::is_learning(state) {
        return Err("waits for all nodes to tell the restored controllers what data they have".to_owned());
    }
    // A task that starts on the node that its group is leaving would leave its new volumes behind.
    let is_leaving =
        |record: &Arc<DataLocation>| state.volume(&record.name).filter(|volume| volume.is_finishing());
    let stopped = cluster::of_slot(state, &task.spec, task.slot).find(|volume| volume.stops_tasks());
    if let Some(volume) =
        stopped.or_else(|| colocation::volumes(state, &service.spec)?.iter().find_map(is_leaving))
    {
        let what = if volume.is_finishing() { "moved" } else { "restored" };
        return Err(format!("waits for its data: volume {} is being {what}", volume.name));
    }
    colocation::tasks_to_join(state, &task.spec, task.slot)
        .map_err(|owner| format!("waits for a task of {owner}, whose namespaces it joins"))?;
    let drained = cluster::drained_holder(state, task).and_then(|node| problem.ordinal(&node.id));
    let drained = drained.filter(|ordinal| fits_while_drained(&problem.rows[*ordinal], need));
    let ordinal =
        match drained.map_or_else(|| last_node(state, problem, need, task), |ordinal| Ok(Some(ordinal)))? {
            Some(ordinal) => ordinal,
            None => first_node(state, problem, need, service, task)?,
        };
    if task.desired == Desired::Running {
        await_writers(state, task, &problem.rows[ordinal].node.id)?;
    }
    Ok(ordinal)
}

/// The node on which the slot was, if that takes it. The task before it is no reason to go elsewhere.
fn last_node(
    state: &State,
    problem: &Problem<'_>,
    need: &Need,
    task: &Task,
) -> Result<Option<usize>, String> {
    let Some(ordinal) = volume::last_node(state, task).and_then(|node| problem.ordinal(&node)) else {
        return Ok(None);
    };
    let row = &problem.rows[ordinal];
    if first_reason(row, need).is_none() {
        return Ok(Some(ordinal));
    }
    let is_in_the_way = |old: &Arc<Task>| {
        old.holds_resources()
            && old.node == Some(row.node.id)
            && refusal(state, task, &row.node.id, Some(old)).is_none()
    };
    if state.tasks_in_slot(&task.service, task.slot).any(is_in_the_way) {
        return Err(format!("waits for the task before it to make room on node {}", row.node.name));
    }
    Ok(None)
}

/// The best node for a task. Where it decides on the node of a volume, that must suit all services that share volumes
/// with it, also those that the deploy has not created yet.
fn first_node(
    state: &State,
    problem: &Problem<'_>,
    need: &Need,
    service: &Service,
    task: &Task,
) -> Result<usize, String> {
    let Some((shared, roomy)) = needs_of_group(state, need, service, task.slot) else {
        return best(problem, need).ok_or_else(|| why_not(state, problem, need));
    };
    best(problem, &roomy).or_else(|| best(problem, &shared)).ok_or_else(|| why_not(state, problem, &shared))
}

/// What the group of a slot asks of a node, and that with room for all of its tasks. `None`: its volumes have their nodes.
fn needs_of_group(state: &State, need: &Need, service: &Service, slot: u32) -> Option<(Need, Need)> {
    let stack = state.stack_of(&service.spec.container)?;
    let locate = |name: &str| volume::locate(state, &stack.name, name);
    let mut own = volume::sources(&service.spec.name, &service.spec.options, slot);
    // Services whose data is on several nodes run apart.
    let is_colocated = |spec: &ServiceSpec| colocation::volumes(state, spec).is_some();
    if service.spec.affinity.group.is_empty() || need.beside.is_some() || !is_colocated(&service.spec) {
        own.find(|source| source.can_be_claimed() && locate(&source.name).is_none())?;
    }
    let specs: Vec<&ServiceSpec> = match stack.wanted() {
        Some(content) => content.services.iter().map(|service| &service.spec).collect(),
        None => state.services_of_stack(&stack.name).map(|service| &service.spec).collect(),
    };
    let ties = |source: &Source<'_>| {
        locate(&source.name).map_or(source.can_be_claimed(), |known| known.nodes.len() == 1)
    };
    let own = specs.iter().copied().find(|spec| spec.name == service.spec.name).unwrap_or(&service.spec);
    let group = group::of(own, slot, &specs, ties, is_colocated);
    let mut shared = need.clone();
    shared.volumes.extend(group.volumes.iter().filter_map(|name| locate(name)));
    let others = || group.services.iter().filter(|other| other.name != service.spec.name);
    shared.constraints.extend(others().flat_map(|other| other.constraints()));
    let mut roomy = shared.clone();
    for other in others() {
        roomy.reserved = roomy.reserved.plus(other.container.reservations);
        for (kind, units) in &other.container.generic {
            let sum = roomy.generic.entry(kind.clone()).or_default();
            *sum = sum.saturating_add(*units);
        }
    }
    Some((shared, roomy))
}

fn best(problem: &Problem<'_>, need: &Need) -> Option<usize> {
    let counts = values(problem, &need.preferences);
    let rows = problem.rows.iter().enumerate().filter(|(_, row)| first_reason(row, need).is_none());
    rows.min_by_key(|(ordinal, row)| key(need, &counts, *ordinal, row)).map(|(ordinal, _)| ordinal)
}

/// Speaks of the one node that has the data, if there is one.
fn why_not(state: &State, problem: &Problem<'_>, need: &Need) -> String {
    let Some(volume) = need.volumes.iter().find(|volume| volume.nodes.len() == 1) else {
        return summary(problem, need);
    };
    let row =
        volume.nodes.keys().find_map(|node| problem.ordinal(node)).map(|ordinal| &problem.rows[ordinal]);
    match row.and_then(|row| first_reason(row, need)) {
        Some(reason) => format!(
            "waits for its data: {} is on {}, which {}",
            volume.title(),
            volume.place(),
            reason.summary()
        ),
        None => format!("waits for its data: {}", volume::whereabouts(state, volume)),
    }
}

/// A task that was told to stop writes until it has ended, however long its node was away. So does the one that this task
/// was to start before, if its volumes have become known since.
fn await_writers(state: &State, task: &Task, node: &NodeId) -> Result<(), String> {
    let is_leaving = |other: &Task| {
        !other.is_wanted()
            || (other.service, other.slot, other.desired) == (task.service, task.slot, Desired::Running)
    };
    for other in state.tasks_on_node(node).filter(|other| other.holds_resources() && is_leaving(other)) {
        if let Some(data) = volume::overlap(state, &task.spec, task.slot, other) {
            return Err(format!(
                "waits for task {}.{} to stop writing to {data}",
                other.spec.service_name, other.slot
            ));
        }
    }
    Ok(())
}

impl Group<'_> {
    /// Why its tasks could not run on a node if their data were there. With `needs_room`, also for what others have taken.
    #[must_use]
    pub fn refusal(&self, state: &State, node: &Node, needs_room: bool) -> Option<String> {
        let lacking = |name: &String| {
            ability::Ability::lacking(
                node,
                &state.volume(name).filter(|volume| volume.node() != Some(node.id))?.options,
            )
        };
        if let Some(ability) = self.names.iter().find_map(lacking) {
            return Some(format!("node {} {}", node.name, placement::Reason::Lacks(ability)));
        }
        let of_scheduler = || schedule::refusal_of_group(state, self, node, needs_room);
        cluster::version_obstacle(node).or_else(|| Some(format!("node {} {}", node.name, of_scheduler()?)))
    }
}
