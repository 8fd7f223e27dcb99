//! The latest events of the cluster's objects, with the actions and attributes of `docker events`.
//!
//! Every controller derives them from the commands that it applies, so all have the same positions and times. They are kept
//! in memory only; after a restart there are those since the last snapshot.

use std::collections::{BTreeSet, HashMap, VecDeque};

use controller_base::clock::clock;
use controller_core::{
    Availability, Command, Event, FileId, Mode, NetworkId, NodeId, NodeStatus, ServiceId, State, UpdateState,
};
use parking_lot::RwLock;
use proto::v1;

const MAX_EVENTS: usize = 1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Object {
    Network(NetworkId),
    File(FileId),
    Node(NodeId),
    Service(ServiceId),
}

/// The attributes of an object that its events report.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Summary {
    kind: String,
    id: String,
    name: String,
    /// An update has `KEY.old` and `KEY.new` for each one that changed, unless the value is empty.
    values: Vec<(&'static str, String)>,
}

/// Turns applied commands into events. It remembers the objects itself, because a copy of the State before each command
/// would make applying slow.
#[derive(Debug)]
pub(crate) struct Observer {
    known: HashMap<Object, Summary>,
    /// The events that readers may not see yet.
    pending: Vec<v1::Event>,
}

impl Observer {
    pub(crate) fn new(state: &State) -> Self {
        let mut observer = Self { known: HashMap::new(), pending: Vec::new() };
        observer.reset(state);
        observer
    }

    /// Goes on from a snapshot, without events for what it has changed.
    pub(crate) fn reset(&mut self, state: &State) {
        let objects = nodes(state)
            .chain(state.services().map(|service| Object::Service(service.id)))
            .chain(state.networks().map(|network| Object::Network(network.id)))
            .chain(state.files().map(|file| Object::File(file.id)));
        self.known = objects.filter_map(|object| Some((object, summary(state, object)?))).collect();
    }

    /// Notes the events of a command that has led to `state`, with these `changes`.
    pub(crate) fn observe(&mut self, state: &State, command: &Command, changes: &[Event]) {
        let mut objects: BTreeSet<Object> = changes.iter().filter_map(subject).collect();
        let may_change_roles = |change: &Event| {
            matches!(
                change,
                Event::ControllerAdmitted(_) | Event::ControllerChanged(_) | Event::ControllerRemoved(_)
            )
        };
        if changes.iter().any(may_change_roles) {
            objects
                .extend(nodes(state).filter(|node| self.known.get(node) != summary(state, *node).as_ref()));
        }
        let event = |object| {
            let new = summary(state, object);
            let old = match new.clone() {
                Some(new) => self.known.insert(object, new),
                None => self.known.remove(&object),
            };
            let at_ns = command.time().unwrap_or_else(clock).0.saturating_mul(1_000_000);
            Some(v1::Event { number: state.version(), at_ns, ..describe(old, new)? })
        };
        self.pending.extend(objects.into_iter().filter_map(event));
    }

    /// Shows readers what was noted.
    pub(crate) fn flush(&mut self, journal: &RwLock<Journal>) {
        if !self.pending.is_empty() {
            journal.write().append(std::mem::take(&mut self.pending));
        }
    }
}

fn nodes(state: &State) -> impl Iterator<Item = Object> {
    state.nodes().map(|node| Object::Node(node.id))
}

fn subject(change: &Event) -> Option<Object> {
    Some(match change {
        Event::NodeAdmitted { node: id, .. }
        | Event::NodeChanged { node: id, .. }
        | Event::NodeRegistered(id)
        | Event::NodeUpdated(id)
        | Event::NodeRemoved(id) => Object::Node(*id),
        Event::UpdateMoved { service: id, .. }
        | Event::ServiceCreated(id)
        | Event::ServiceUpdated(id)
        | Event::ServiceRemoved(id) => Object::Service(*id),
        Event::NetworkCreated(id) | Event::NetworkRemoved(id) => Object::Network(*id),
        Event::FileCreated(id) | Event::FileUpdated(id) | Event::FileRemoved(id) => Object::File(*id),
        _ => return None,
    })
}

fn summary(state: &State, object: Object) -> Option<Summary> {
    let of = |kind: &str, id: &str, name: &str, values| Summary {
        kind: kind.to_owned(),
        id: id.to_owned(),
        name: name.to_owned(),
        values,
    };
    Some(match object {
        Object::Network(id) => of("network", id.as_str(), &state.network(&id)?.spec.name, Vec::new()),
        Object::File(id) => {
            let file = state.file(&id)?;
            of(&file.kind.to_string(), id.as_str(), &file.name, Vec::new())
        }
        Object::Node(id) => {
            let node = state.node(&id)?;
            let availability = match node.availability {
                Availability::Active => "active",
                Availability::Pause => "pause",
                Availability::Drain => "drain",
            };
            let status = match node.status {
                NodeStatus::Unknown => "unknown",
                NodeStatus::Ready => "ready",
                NodeStatus::Down => "down",
            };
            let role = if node.is_manager { "manager" } else { "worker" };
            let values = [("availability", availability), ("role", role), ("state", status)];
            of("node", id.as_str(), &node.name, values.map(|(key, value)| (key, value.to_owned())).into())
        }
        Object::Service(id) => {
            let service = state.service(&id)?;
            let update = match service.update.state {
                UpdateState::None => "",
                UpdateState::Updating => "updating",
                UpdateState::Completed => "completed",
                UpdateState::Paused => "paused",
                UpdateState::RollingBack => "rollback_started",
                UpdateState::RolledBack => "rollback_completed",
            };
            let mut values = vec![("image", service.template.image()), ("updatestate", update.to_owned())];
            if service.spec.mode == Mode::Replicated {
                values.push(("replicas", service.spec.replicas.to_string()));
            }
            of("service", id.as_str(), &service.spec.name, values)
        }
    })
}

fn describe(old: Option<Summary>, new: Option<Summary>) -> Option<v1::Event> {
    let mut attributes = HashMap::new();
    let action = match (&old, &new) {
        (None, _) => "create",
        (_, None) => "remove",
        (Some(old), Some(new)) => {
            for ((key, was), (_, is)) in old.values.iter().zip(&new.values).filter(|(was, is)| was != is) {
                let sides = [("old", was), ("new", is)].into_iter().filter(|(_, value)| !value.is_empty());
                attributes.extend(sides.map(|(side, value)| (format!("{key}.{side}"), value.clone())));
            }
            "update"
        }
    };
    let Summary { kind, id, name, .. } = new.or(old)?;
    attributes.insert("name".to_owned(), name);
    Some(v1::Event { r#type: kind, action: action.to_owned(), actor: id, attributes, ..v1::Event::default() })
}

/// The last [`MAX_EVENTS`] events, the oldest first.
#[derive(Debug, Default)]
pub struct Journal(VecDeque<v1::Event>);

impl Journal {
    fn append(&mut self, events: Vec<v1::Event>) {
        self.0.extend(events);
        let surplus = self.0.len().saturating_sub(MAX_EVENTS);
        self.0.drain(..surplus);
    }

    pub fn read(&self, request: v1::WatchEventsRequest) -> v1::WatchEventsResponse {
        let newest = self.0.back().map_or(0, |event| event.number);
        let after = request.after.unwrap_or(if request.since_ns.is_some() { 0 } else { newest });
        let later = self.0.range(self.0.partition_point(|event| event.number <= after)..);
        let events = later.filter(|event| request.since_ns.is_none_or(|since| event.at_ns >= since));
        v1::WatchEventsResponse { events: events.cloned().collect(), position: newest.max(after) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_gets_what_follows_its_position_as_far_as_that_is_kept() {
        let mut journal = Journal::default();
        journal.append(
            (1..=1200).map(|n| v1::Event { number: n, at_ns: n * 10, ..Default::default() }).collect(),
        );
        let read = |since_ns, after| {
            let response = journal.read(v1::WatchEventsRequest { since_ns, after });
            (response.events.first().map(|event| event.number), response.position)
        };
        assert_eq!(read(None, None), (None, 1200));
        assert_eq!(read(Some(0), None), (Some(201), 1200));
        assert_eq!(read(Some(5000), None), (Some(500), 1200));
        assert_eq!(read(Some(5000), Some(700)), (Some(701), 1200));
        assert_eq!(read(None, Some(1300)), (None, 1300), "this controller lags behind the last one");
    }
}
