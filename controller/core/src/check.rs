//! Invariants of the State, as data: what is broken, and where. Called by tests after every step, by the
//! simulator, and by operators.

mod generic;
mod network;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::object::{Desired, Task, TaskState, UpdateState};
use crate::state::State;

/// One broken invariant.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Violation {
    /// The invariant, as a sentence.
    pub rule: &'static str,
    /// What breaks it.
    pub subject: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.rule, self.subject)
    }
}

/// Every broken invariant of `state`.
#[must_use]
pub fn check(state: &State) -> Vec<Violation> {
    let mut found = Vec::new();
    let of_services = [slots, places, owners, revisions, updates, logins, files];
    for rule in [names, sessions, network::check, commitments, generic::check].into_iter().chain(of_services)
    {
        rule(state, &mut found);
    }
    for index in state.broken_indexes() {
        found.push(Violation { rule: "an index says what its table says", subject: index.to_owned() });
    }
    found
}

type Found = Vec<Violation>;

fn names(state: &State, found: &mut Found) {
    let rule = "a name belongs to one object";
    for node in state.nodes() {
        if state.node_by_name(&node.name).is_none_or(|named| named.id != node.id) {
            found.push(Violation { rule, subject: format!("node {}", node.name) });
        }
    }
    for service in state.services() {
        if state.service_by_name(&service.spec.name).is_none_or(|named| named.id != service.id) {
            found.push(Violation { rule, subject: format!("service {}", service.spec.name) });
        }
    }
}

fn sessions(state: &State, found: &mut Found) {
    for (id, _) in state.sign_on.sessions.iter().filter(|(_, session)| state.user(&session.user).is_none()) {
        found.push(Violation { rule: "a session ends with its user", subject: id.clone() });
    }
}

fn files(state: &State, found: &mut Found) {
    for service in state.services() {
        for has in service.templates().flat_map(|template| &template.files) {
            if state.file(&has.file).is_none_or(|file| !file.versions.contains_key(&has.version)) {
                let subject =
                    format!("service {}: version {} of {}", service.spec.name, has.version, has.file);
                found.push(Violation { rule: "secrets and configs of services are kept", subject });
            }
        }
    }
}

fn commitments(state: &State, found: &mut Found) {
    for node in state.nodes() {
        let reserved = state.usage(&node.id).reserved;
        if !reserved.fits(node.description.capacity) {
            let subject = format!("{}: {reserved:?} of {:?}", node.name, node.description.capacity);
            found.push(Violation { rule: "no node is over-committed", subject });
        }
    }
}

fn slots(state: &State, found: &mut Found) {
    let mut wanted: BTreeMap<_, Vec<&Task>> = BTreeMap::new();
    for task in state.tasks().filter(|task| task.is_wanted()) {
        wanted.entry((task.service, task.slot, task.desired)).or_default().push(task);
    }
    for ((service, slot, desired), mut tasks) in wanted {
        tasks.sort_by_key(|task| task.made_in);
        let takes_over = |later: &&Task| later.beside && desired == Desired::Running;
        if tasks.len() > 2 || !tasks[1..].iter().all(takes_over) {
            let subject = format!("slot {slot} of {service} has {} wanted {desired}", tasks.len());
            let rule = "a slot has one task of each wanted state, but for one that is to take over from it";
            found.push(Violation { rule, subject });
        }
    }
}

fn places(state: &State, found: &mut Found) {
    for task in state.tasks() {
        let known = task.node.is_none_or(|node| state.node(&node).is_some());
        let reached = task.state >= TaskState::Assigned;
        // A task that has completed may outlive its node.
        let is_placed = task.node.is_some() || task.state == TaskState::Complete;
        if !known || reached != is_placed {
            let subject = format!("task {} is {} on {:?}", task.id, task.state, task.node);
            found.push(Violation { rule: "a task is on a node from the moment it is assigned", subject });
        }
    }
}

fn owners(state: &State, found: &mut Found) {
    for task in state.tasks() {
        let removed = task.desired == Desired::Remove;
        if task.slot == 0 || state.service(&task.service).is_none() && !removed {
            let subject = format!("task {} in slot {} of {}", task.id, task.slot, task.service);
            found.push(Violation { rule: "what is wanted belongs to a service", subject });
        }
    }
}

fn revisions(state: &State, found: &mut Found) {
    let mut templates = BTreeMap::new();
    for task in state.tasks() {
        let known = templates.entry((task.service, task.spec_version)).or_insert(&task.spec);
        if !Arc::ptr_eq(known, &task.spec) && *known != &task.spec {
            let subject = format!("task {}", task.id);
            found.push(Violation { rule: "tasks of one revision run the same", subject });
        }
    }
    for service in state.services() {
        let template = &service.template;
        let same = template.container == service.spec.container
            && template.ports == service.spec.ports
            && template.options == service.spec.options;
        if !same || service.spec_version > service.version {
            let subject = format!("service {}", service.spec.name);
            found.push(Violation { rule: "new tasks get what the specification says", subject });
        }
    }
}

fn updates(state: &State, found: &mut Found) {
    for service in state.services() {
        let unfinished = matches!(service.update.state, UpdateState::Updating | UpdateState::Paused);
        let finishes_run = service.waits && service.spec.schedule.is_some();
        if service.previous.is_some() && !unfinished && !finishes_run {
            let subject = format!("service {} is {:?}", service.spec.name, service.update.state);
            found.push(Violation {
                rule: "a revision to return to is kept only while it may be needed",
                subject,
            });
        }
    }
}

fn logins(state: &State, found: &mut Found) {
    for service in state.services() {
        for registry in service.logins.keys() {
            if !service.registries().any(|needed| needed == registry) {
                let subject = format!("service {} has some for {registry}", service.spec.name);
                found.push(Violation { rule: "credentials are kept only while they may be needed", subject });
            }
        }
    }
}

impl State {
    /// Every broken invariant; empty unless there is a bug.
    #[must_use]
    pub fn check(&self) -> Vec<Violation> {
        check(self)
    }
}
