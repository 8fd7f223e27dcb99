//! Decides when waiting cannot help a new service that keeps crashing: everything that it might need is known to be ready, and
//! it still ends in the same way. A database without its password is the usual case.

use std::collections::{BTreeMap, BTreeSet};

use super::first_start::has_crashed;
use crate::object::{StackContent, StackService};
use crate::{Service, State, TaskState, Timestamp};

/// Crashes of one replica with the same exit code.
const CRASHES: usize = 3;

pub(super) fn is_hopeless(state: &State, content: &StackContent, service: &Service) -> bool {
    let Some(own) = content.service(&service.spec.name) else { return false };
    if !has_crashed_alike(state, service, Timestamp::default()) {
        return false;
    }

    let mut all_ready_at = Timestamp::default();
    for other in might_need(content, own) {
        let Some(ready_at) = ready_since(state, other) else { return false };
        all_ready_at = all_ready_at.max(ready_at);
    }
    has_crashed_alike(state, service, all_ready_at)
}

fn has_crashed_alike(state: &State, service: &Service, since: Timestamp) -> bool {
    let mut crashes = BTreeMap::<_, usize>::new();

    for task in state.tasks_of_service(&service.id) {
        if has_crashed(task) && task.spec_version == service.spec_version && task.created_at >= since {
            *crashes.entry((task.slot, task.exit_code)).or_default() += 1;
        }
    }
    crashes.values().any(|count| *count >= CRASHES)
}

/// Files often leave `depends_on` out and rely on restarts, so this errs towards too many.
fn might_need<'a>(content: &'a StackContent, own: &StackService) -> Vec<&'a StackService> {
    // Each service comes after those that it depends on.
    let mut dependents = BTreeSet::from([own.spec.name.as_str()]);
    let mut depended_on = BTreeSet::new();
    let mut is_awaited = false;
    for service in &content.services {
        if service.depends_on.iter().any(|other| dependents.contains(other.service.as_str())) {
            dependents.insert(service.spec.name.as_str());
        }
        depended_on.extend(service.depends_on.iter().map(|other| other.service.as_str()));
        is_awaited |=
            service.depends_on.iter().any(|other| other.service == own.spec.name && !other.started_is_enough);
    }

    // A file that says who needs this service would also say what it needs. Only a service that nobody is said to need may
    // have been forgotten, and not in a file that even waits for health checks.
    let is_foundation = own.depends_on.is_empty() && dependents.len() > 1;
    let words = words_of(own);
    let is_needed = |other: &&StackService| {
        let name = other.spec.name.as_str();
        let mut aliases = other.spec.networks.iter().flat_map(|network| &network.aliases);
        let is_named = words.contains(name) || aliases.any(|alias| words.contains(alias.as_str()));
        let may_be_forgotten = !is_awaited && !depended_on.contains(name);

        !dependents.contains(name) && (!is_foundation || is_named || may_be_forgotten)
    };
    content.services.iter().filter(is_needed).collect()
}

/// The words of its variables and command, which may be the names of hosts.
fn words_of(service: &StackService) -> BTreeSet<&str> {
    let container = &service.spec.container;
    let texts = container.env.iter().chain(&container.command).chain(&container.entrypoint);

    texts.flat_map(|text| text.split(|c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c))).collect()
}

/// `None` unless a health check or a completed job proves it. A program without a check may still be initialising.
fn ready_since(state: &State, wanted: &StackService) -> Option<Timestamp> {
    let service = state.service_by_name(&wanted.spec.name)?;
    let tasks = state.tasks_of_service(&service.id).filter(|task| task.spec_version == service.spec_version);

    let mut times = Vec::new();
    for task in tasks {
        if task.state == TaskState::Complete && (service.spec.mode.is_job() || task.is_done) {
            times.push(task.since);
        } else if task.is_wanted() {
            let is_checked = service.spec.has_health_check() && task.missing_check_program.is_empty();
            if !is_checked || service.spec.mode.is_job() {
                return None;
            }
            times.push(task.running_since?);
        }
    }
    times.into_iter().max()
}
