//! The scheduler: gives waiting tasks a node, or says why there is none.
//!
//! Names become ordinals first; what is solved is a dense problem of rows (nodes) and numbers. Tasks of one
//! revision of a service are alike, so they are placed as a group. Tasks of services that are everywhere have their
//! node already; whether it takes them is asked here, too.

mod balance;
mod choose;
mod data;
pub(crate) mod filter;
pub(crate) mod problem;
mod turn;

use std::collections::BTreeSet;
use std::sync::Arc;

use self::choose::place_group;
use self::filter::{first_reason, summary};
use self::problem::{Need, Problem};
use crate::command::Change;
use crate::ids::NodeId;
use crate::object::{Node, Service, Task, TaskSpec};
use crate::placement::{Reason, unavailability};
use crate::spec::container::is_one_off;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::cluster::group::Group;

pub use self::balance::misplaced;
pub use self::turn::turns;

/// How many waiting tasks one pass searches for updates.
const MAX_SEARCHED: usize = 20_000;

/// What one scheduling pass decided.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placements {
    /// Nodes for tasks, and words for those that got none.
    pub changes: Vec<Change>,
    /// Whether every waiting task was looked at; the budget may have ended before.
    pub complete: bool,
}

/// Looks at every waiting task, by service and slot, until `budget` changes are decided.
#[must_use]
pub fn plan(state: &State, budget: usize, now: Timestamp) -> Placements {
    let mut waiting = queue(state).peekable();
    if waiting.peek().is_none() {
        return Placements { changes: Vec::new(), complete: true };
    }
    let mut problem = Problem::of(state);
    let mut changes = Vec::new();
    let mut claimed = state.clone();
    while let Some(first) = waiting.next() {
        let is_like =
            |task: &&Arc<Task>| (task.service, task.spec_version) == (first.service, first.spec_version);
        let mut group = vec![first];
        // No more than can be decided about: a million may wait behind them.
        while group.len() < budget - changes.len()
            && let Some(task) = waiting.next_if(is_like)
        {
            group.push(task);
        }
        problem.count_like(state, first.service, &first.spec, first.spec_version, now);
        let service = state.service(&first.service);
        let need = Need::of(&first.spec, service);
        if let Some(reason) = service.and_then(|service| crate::lost_hosts::wait_reason(state, service)) {
            changes.extend(group.iter().filter_map(|task| say(task, reason)));
        } else if service.is_some_and(|service| service.spec.mode.is_global()) {
            let decided = group.iter().filter_map(|task| on_its_node(state, &mut problem, &need, task));
            changes.extend(decided.take(budget - changes.len()));
        } else {
            let (with_data, alike): (Vec<_>, Vec<_>) =
                group.into_iter().partition(|task| data::has_data(state, task));
            for task in with_data {
                match full_network(state, &task.spec, 1) {
                    Some((_, message)) => changes.extend(say(task, &message)),
                    None => changes.extend(data::place(&mut claimed, &mut problem, task, now)),
                }
            }
            if changes.len() < budget {
                group_changes(state, &mut problem, &need, &alike, budget, &mut changes);
            }
        }
        if changes.len() >= budget {
            return Placements { changes, complete: false };
        }
    }
    Placements { changes, complete: true }
}

/// The waiting tasks. Updates that found no room come first: they stop their old tasks to make some, and other services
/// must not take it.
fn queue(state: &State) -> impl Iterator<Item = &Arc<Task>> {
    let refused = state.unplaced_tasks().take(MAX_SEARCHED).filter(|task| !task.message.is_empty());
    let mut updating: BTreeSet<_> = refused.map(|task| task.service).collect();
    updating.retain(|id| state.service(id).is_some_and(|service| service.update.state.is_active()));
    let first = updating.clone().into_iter().flat_map(|id| state.tasks_of_service(&id));
    let others = state.unplaced_tasks().filter(move |task| !updating.contains(&task.service));
    first.filter(|task| task.is_unplaced()).chain(others)
}

/// The one node that a task of a service that is everywhere can go to.
fn on_its_node(state: &State, problem: &mut Problem<'_>, need: &Need, task: &Task) -> Option<Change> {
    let node = state.node_by_number(task.slot)?;
    let ordinal = problem.ordinal(&node.id)?;
    match first_reason(&problem.rows[ordinal], need) {
        None => Some(Change::Place { task: task.id, node: problem.take(ordinal, need) }),
        Some(reason) => say(task, &format!("node {} {reason}", node.name)),
    }
}

fn group_changes(
    state: &State,
    problem: &mut Problem<'_>,
    need: &Need,
    group: &[&Arc<Task>],
    budget: usize,
    changes: &mut Vec<Change>,
) {
    let [first, ..] = group else { return };
    let most = group.len().min(budget - changes.len());
    let full = full_network(state, &first.spec, most);
    let placed = place_group(problem, need, full.as_ref().map_or(most, |(room, _)| *room));
    let count = placed.len();
    changes.extend(group.iter().zip(placed).map(|(task, node)| Change::Place { task: task.id, node }));
    if count == group.len() || changes.len() >= budget {
        return;
    }
    let message = match full {
        Some((room, message)) if count == room => message,
        _ => summary(problem, need),
    };
    let untold = group[count..].iter().filter_map(|task| say(task, &message));
    changes.extend(untold.take(budget - changes.len()));
}

/// If a network of these tasks has fewer than `count` free addresses: how many, and what the other tasks are told.
fn full_network(state: &State, spec: &TaskSpec, count: usize) -> Option<(usize, String)> {
    let networks = state.networks_of(spec);
    let (free, id) = networks.iter().map(|id| (state.free_addresses(id, count), id)).min()?;
    let network = state.network(id).filter(|_| free < count)?;
    Some((free, format!("network {} has no free address", network.spec.name)))
}

fn say(task: &Task, message: &str) -> Option<Change> {
    (task.message != message).then(|| Change::Say { task: task.id, message: message.to_owned() })
}

/// The ready nodes that match the constraints of a revision without tasks: first the one that its first task would be
/// given, last those that have no room for it now.
#[must_use]
pub fn candidates(state: &State, spec: &TaskSpec) -> Vec<NodeId> {
    let problem = Problem::of(state);
    let need = Need::of(spec, None);
    let place = |(ordinal, row): (usize, &problem::Row<'_>)| {
        let is_full = match first_reason(row, &need) {
            None => false,
            Some(
                Reason::Processor { .. }
                | Reason::Memory { .. }
                | Reason::Generic { .. }
                | Reason::Port(_)
                | Reason::TaskLimit(_)
                | Reason::BridgeFull,
            ) => true,
            Some(_) => return None,
        };
        Some((is_full, row.tasks, ordinal, row.node.id))
    };
    let mut places: Vec<_> = problem.rows.iter().enumerate().filter_map(place).collect();
    places.sort_unstable();
    places.into_iter().map(|(.., node)| node).collect()
}

/// Why a node refuses `task`, once `instead` of it has ended; `None` when it does not.
/// A node that is not there refuses as one that is down.
#[must_use]
pub fn refusal(state: &State, task: &Task, node: &NodeId, instead: Option<&Task>) -> Option<Reason> {
    let need = match state.service(&task.service) {
        Some(service) => Need::of_slot(state, &task.spec, service, task.slot),
        None => Need::of(&task.spec, None),
    };
    refusal_of(state, &need, task.service, node, instead)
}

/// Why a node refuses one more task of a service; `None` when it does not.
#[must_use]
pub fn refusal_of_one_more(state: &State, service: &Arc<Service>, node: &NodeId) -> Option<Reason> {
    refusal_of(state, &Need::of_next(state, service), service.id, node, None)
}

/// Whether a node other than its own could run a task of this slot, now or once it has room.
#[must_use]
pub fn has_other_node(state: &State, service: &Arc<Service>, task: &Task) -> bool {
    let need = Need::of_slot(state, &service.template, service, task.slot);
    let mut others = state.nodes().filter(|node| node.takes_tasks() && Some(node.id) != task.node);
    others.any(|node| filter::mismatch(node, &need).is_none())
}

/// Why the tasks of a group could not run on a node if their data were there. Without `needs_room`, only by its kind.
pub(crate) fn refusal_of_group(
    state: &State,
    group: &Group<'_>,
    node: &Node,
    needs_room: bool,
) -> Option<Reason> {
    if let Some(reason) = unavailability(node).filter(|_| needs_room) {
        return Some(reason);
    }
    let mut row = problem::Row::of(state, node, None);
    // A one-off command is bound to its node and never runs again, so it does not follow the data.
    for user in group.users.iter().filter(|user| !is_one_off(&user.service.spec.container)) {
        let mut need = Need::of_slot(state, &user.service.template, user.service, user.slot);
        need.volumes.retain(|volume| !group.names.contains(&volume.name));
        need.beside = None;
        if let Some(reason) = filter::mismatch(node, &need) {
            return Some(reason);
        }
        let own =
            state.tasks_on_node(&node.id).filter(|task| task.service == user.service.id && task.is_wanted());
        row.service_tasks = u32::try_from(own.count()).unwrap_or(u32::MAX);
        for _ in (0..user.tasks).filter(|_| needs_room && !user.service.spec.mode.is_job()) {
            if let Some(reason) = first_reason(&row, &need) {
                return Some(reason);
            }
            row.take(&need);
        }
    }
    None
}

fn refusal_of(
    state: &State,
    need: &Need,
    id: crate::ids::ServiceId,
    node: &NodeId,
    instead: Option<&Task>,
) -> Option<Reason> {
    let Some(node) = state.node(node) else { return Some(Reason::Down { message: "it is gone".into() }) };
    let mut row = problem::Row::of(state, node, instead);
    if need.max_per_node != 0 {
        let here = |task: &&Arc<Task>| task.service == id && task.is_wanted();
        let others = state.tasks_on_node(&node.id).filter(here);
        let others = others.filter(|task| instead.is_none_or(|instead| instead.id != task.id)).count();
        row.service_tasks = u32::try_from(others).unwrap_or(u32::MAX);
    }
    first_reason(&row, need)
}
