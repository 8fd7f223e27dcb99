//! The events of nodes and controllers.

use std::collections::BTreeSet;

use super::{Before, Record};
use crate::{
    event::Event,
    ids::NodeId,
    object::{Availability, DISK_FULL, Node, NodeStatus, Standing},
    state::State,
    text,
};

pub(super) fn records(before: &Before, state: &State, changes: &[Event]) -> Vec<Record> {
    let mut nodes: BTreeSet<NodeId> = BTreeSet::new();
    let mut controllers: BTreeSet<u64> = BTreeSet::new();
    for change in changes {
        match change {
            Event::NodeAdmitted { node: id, .. }
            | Event::NodeChanged { node: id, .. }
            | Event::NodeRegistered(id)
            | Event::NodeUpdated(id)
            | Event::NodeRemoved(id) => _ = nodes.insert(*id),
            Event::ControllerAdmitted(number)
            | Event::ControllerChanged(number)
            | Event::ControllerRemoved(number) => _ = controllers.insert(*number),
            _ => {}
        }
    }
    let node = |id: &NodeId| match (before.nodes.get(id), state.node(id)) {
        (None, Some(new)) => vec![Record::new("node", &new.name, "join", "joined the cluster")],
        (Some(old), None) => vec![Record::new("node", &old.name, "remove", "was removed")],
        (Some(old), Some(new)) => node_change(state, old, new),
        (None, None) => Vec::new(),
    };
    let controllers = controllers.into_iter().filter_map(|number| controller_change(before, state, number));
    nodes.iter().flat_map(node).chain(controllers).collect()
}

fn node_change(state: &State, old: &Node, new: &Node) -> Vec<Record> {
    let record = |action, predicate: &str| Record::new("node", &new.name, action, predicate);
    let mut records = Vec::new();
    match new.status {
        status if status == old.status => {}
        NodeStatus::Down => {
            let tasks = state.tasks_on_node(&new.id).filter(|task| task.holds_resources());
            let names: BTreeSet<String> = tasks.map(|task| task.name()).collect();
            let predicate = match names.is_empty() {
                true => "is down".to_owned(),
                false => format!("is down, with {}", text::list(names.iter().map(String::as_str))),
            };
            records.push(record("down", &predicate).critical(&new.status_message));
            records.extend(super::services::lost_tasks(state, new));
        }
        NodeStatus::Ready => records.push(record("ready", "is ready")),
        NodeStatus::Unknown => {}
    }
    if old.availability != new.availability {
        records.push(match new.availability {
            Availability::Active => record("activate", "takes tasks again"),
            Availability::Pause => record("pause", "takes no new tasks"),
            Availability::Drain => record("drain", "is being drained"),
        });
    }
    match (old.promoted, new.promoted) {
        (false, true) => records.push(record("promote", "is now a manager")),
        (true, false) => records.push(record("demote", "is now a worker")),
        _ => {}
    }
    if old.labels != new.labels {
        records.push(record("change", "has other labels"));
    }
    let was = &old.description;
    let is = &new.description;
    if was.agent_version != is.agent_version && !was.agent_version.is_empty() {
        records.push(record("upgrade", &format!("now runs version {}", is.agent_version)));
    }
    if was.disk_percent < DISK_FULL && is.disk_percent >= DISK_FULL {
        records.push(record("disk-full", "gets no more tasks").critical("its disk is full"));
    }
    records
}

fn controller_change(before: &Before, state: &State, number: u64) -> Option<Record> {
    let old = before.controllers.get(&number);
    let new = state.controller(number);
    let name = &new.or(old)?.name;
    let record = |action, predicate: &str| Some(Record::new("controller", name, action, predicate));
    match (old, new) {
        (None, _) => record("join", "joined the cluster"),
        (_, None) => record("remove", "was removed"),
        (Some(old), Some(new)) if old.standing != new.standing => match new.standing == Standing::Voter {
            true => record("promote", "is now a voter"),
            false => record("demote", "no longer votes"),
        },
        (Some(old), Some(new)) if old.release != new.release && !old.release.version.is_empty() => {
            record("upgrade", &format!("now runs version {}", new.release.version))
        }
        _ => None,
    }
}
