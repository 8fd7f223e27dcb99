//! The events of stacks, services and tasks.

use std::collections::{BTreeMap, BTreeSet};

use super::{Before, Record};
use crate::command::Command;
use crate::event::Event;
use crate::ids::{ServiceId, TaskId};
use crate::object::{Node, Service, StackState, StackStep, TaskSpec, TaskState, UpdateState};
use crate::reconcile::restart;
use crate::spec::container;
use crate::state::State;
use crate::text;

pub(super) fn records(before: &Before, state: &State, command: &Command, changes: &[Event]) -> Vec<Record> {
    let ids = changes.iter().filter_map(|change| match change {
        Event::ServiceCreated(id)
        | Event::ServiceUpdated(id)
        | Event::ServiceRemoved(id)
        | Event::UpdateMoved { service: id, .. } => Some(*id),
        _ => None,
    });
    let mut records = Vec::new();
    for id in ids.collect::<BTreeSet<ServiceId>>() {
        let old = before.services.get(&id);
        let new = state.service(&id);
        let Some(service) = new.or(old) else { continue };
        let is_one_off = container::is_one_off(&service.spec.container);
        match (old, new) {
            (None, _) if is_one_off => records.push(record(service, "run", "runs a one-off command")),
            _ if is_one_off => {}
            (None, _) => records.push(record(service, "create", "was created")),
            (_, None) => records.push(record(service, "remove", "was removed")),
            (Some(old), Some(new)) => records.extend(service_change(old, new, command)),
        }
    }
    let cause = match command {
        Command::ChangeStack { name, .. } => Some(format!("a change of stack {name}")),
        Command::UpdateFile { id, .. } => {
            state.file(id).map(|file| format!("a new version of {} {}", file.kind, file.name))
        }
        _ => None,
    };
    for record in records.iter_mut().filter(|record| record.cause.is_empty()) {
        record.cause = cause.clone().unwrap_or_default();
    }
    if let Command::ChangeStack { name, step, .. } = command {
        records.extend(stack_step(state, name, step));
    }
    records
}

fn record(service: &Service, action: &'static str, predicate: &str) -> Record {
    let record = Record::new("service", &service.spec.name, action, predicate);
    with_spec(record, &service.template, service.spec_version)
        .with("stack", service.stack().unwrap_or_default())
}

fn with_spec(record: Record, spec: &TaskSpec, revision: u64) -> Record {
    record
        .with("service", &spec.service_name)
        .with("image", &spec.container.image)
        .with("revision", &revision.to_string())
}

fn service_change(old: &Service, new: &Service, command: &Command) -> Vec<Record> {
    let mut records = Vec::new();
    let is_automatic = matches!(command, Command::Plan(_) | Command::EndCanary { .. });
    let reason = match command {
        Command::ScaleService { reason, .. } | Command::EndCanary { reason, .. } => reason,
        _ => "",
    };
    let revision = new.spec_version;
    let message = &new.update.message;
    if old.spec.replicas != new.spec.replicas {
        let predicate = format!("was scaled from {} to {}", old.spec.replicas, new.spec.replicas);
        let scaled = match (old.spec.is_asleep(), new.spec.is_asleep()) {
            (true, _) => record(new, "wake", "woke up"),
            (_, true) => record(new, "sleep", "was scaled to zero until the next request"),
            _ => record(new, "scale", &predicate),
        };
        records.push(scaled.because(reason));
    }
    let is_revised = old.spec_version != revision;
    if is_revised && matches!(new.update.state, UpdateState::RollingBack | UpdateState::RolledBack) {
        let rollback =
            record(new, "rollback", &format!("is rolling back from revision {}", old.spec_version));
        records.push(if is_automatic { rollback.warning(message) } else { rollback.because(message) });
    } else if is_revised && !is_automatic {
        let predicate =
            format!("is updating to revision {revision} ({})", difference(&old.template, &new.template));
        records.push(record(new, "update", &predicate));
    }
    if !is_revised && old.update.canary != new.update.canary {
        records.push(match new.update.canary {
            Some(_) => record(new, "canary", &format!("runs revision {revision} as a canary")),
            None => record(new, "promote", &format!("had revision {revision} promoted")).because(reason),
        });
    }
    if old.update.state != new.update.state {
        records.extend(match new.update.state {
            UpdateState::Completed => Some(record(new, "updated", &format!("runs revision {revision}"))),
            UpdateState::RolledBack => Some(record(new, "rolled-back", "was rolled back")),
            UpdateState::Paused => Some(record(new, "pause", "has paused its update").warning(message)),
            _ => None,
        });
    }
    if matches!(command, Command::MoveTasks { .. }) {
        records.push(record(new, "rebalance", "is being rebalanced"));
    } else if records.is_empty() && old.spec != new.spec {
        records.push(record(new, "change", "was changed without replacing tasks"));
    }
    records
}

/// Names what changed, without any value but the image's: everybody may read events.
fn difference(old: &TaskSpec, new: &TaskSpec) -> String {
    let image = format!("image {}", new.container.image.split('@').next().unwrap_or_default());
    let was = &old.container;
    let is = &new.container;
    let parts = [
        (old.image() != new.image(), image.as_str()),
        (was.command != is.command || was.entrypoint != is.entrypoint, "command"),
        (was.env != is.env, "environment"),
        (was.limits != is.limits || was.reservations != is.reservations, "resources"),
        (old.files != new.files, "secrets or configs"),
        (old.ports != new.ports, "ports"),
        (old.networks != new.networks, "networks"),
        (old.force != new.force, "forced restart"),
    ];
    let changed = text::list(parts.into_iter().filter(|(differs, _)| *differs).map(|(_, name)| name));
    if changed.is_empty() { "container options".to_owned() } else { changed }
}

fn stack_step(state: &State, name: &str, step: &StackStep) -> Option<Record> {
    let Some(last) = state.stack(name).and_then(|stack| stack.revisions.last()) else {
        return Some(Record::new("stack", name, "remove", "was removed"));
    };
    let number = last.number;
    let record = |action, predicate: &str| {
        let record = match &last.commit {
            Some(commit) => Record::new("stack", name, action, &format!("{predicate} (commit {commit})"))
                .with("commit", &commit.id),
            None => Record::new("stack", name, action, predicate),
        };
        record.with("revision", &number.to_string())
    };
    Some(match (last.state, last.restores) {
        _ if matches!(step, StackStep::Advance { .. } | StackStep::Redeploy { .. }) => return None,
        (StackState::Removing, _) => return None,
        (StackState::Deploying, Some(to)) => record("rollback", &format!("is rolling back to revision {to}")),
        (StackState::Deploying, None) => record("deploy", &format!("is deploying revision {number}")),
        (StackState::Deployed, _) => record("deployed", &format!("runs revision {number}")),
        (StackState::RollingBack, _) => {
            record("rollback", &format!("is undoing revision {number}")).warning(&last.message)
        }
        (StackState::RolledBack, _) => record("rolled-back", "was rolled back"),
        (StackState::Failed, _) if matches!(step, StackStep::Fail { .. }) => {
            record("fail", "failed its first deploy").critical(&last.message)
        }
        (StackState::Failed, _) => record("fail", "could not be rolled back").critical(&last.message),
    })
}

/// One event for each service that had tasks on a node that went down.
pub(super) fn lost_tasks(state: &State, node: &Node) -> Vec<Record> {
    let mut lost: BTreeMap<ServiceId, BTreeSet<String>> = BTreeMap::new();
    for task in state.tasks_on_node(&node.id).filter(|task| task.holds_resources()) {
        lost.entry(task.service).or_default().insert(task.name());
    }
    let cause = format!("node {} is down", node.name);
    let event = |(id, tasks): (ServiceId, BTreeSet<String>)| {
        let predicate =
            format!("lost {} with node {}", text::list(tasks.iter().map(String::as_str)), node.name);
        Some(record(state.service(&id)?, "lost", &predicate).with("node", &node.name).warning(&cause))
    };
    lost.into_iter().filter_map(event).collect()
}

/// The tasks whose end this command is the first to report.
pub(super) fn ending_tasks(state: &State, command: &Command) -> Vec<TaskId> {
    let Command::ReportTasks { reports, .. } = command else { return Vec::new() };
    let ended =
        reports.iter().flat_map(|report| &report.statuses).filter(|status| status.state.ended_by_itself());
    let ids: BTreeSet<TaskId> = ended.map(|status| status.task).collect();
    ids.into_iter().filter(|id| state.task(id).is_some_and(|task| !task.state.is_finished())).collect()
}

/// Of a crash loop only the 1st, 2nd, 4th, 8th ... crash is an event, and a scheduled run that succeeds is none: they
/// would push everything else out of the history.
pub(super) fn task_end(state: &State, id: &TaskId) -> Option<Record> {
    let task = state.task(id).filter(|task| task.state.ended_by_itself())?;
    let service = state.service(&task.service).filter(|_| !container::is_one_off(&task.spec.container))?;
    let node = task.node.and_then(|id| state.node(&id)).map_or("", |node| &node.name);
    let record = if task.state == TaskState::Complete && restart::due(service, task).is_none() {
        let predicate = format!("completed on node {node}");
        service.spec.schedule.is_none().then(|| Record::new("task", &task.name(), "complete", &predicate))?
    } else {
        let predicate = match restart::failures(task) {
            1 => format!("failed on node {node}"),
            count if count.is_power_of_two() => format!("failed on node {node}, {count} times in a row"),
            _ => return None,
        };
        let action = if task.ran_out_of_memory() { "oom" } else { "fail" };
        Record::new("task", &task.name(), action, &predicate).warning(&task.exit_reason())
    };
    let exit_code = task.exit_code.map(|code| code.to_string()).unwrap_or_default();
    let record = record.with("task", id.as_str()).with("node", node).with("exit_code", &exit_code);
    Some(with_spec(record, &task.spec, task.spec_version).with("stack", service.stack().unwrap_or_default()))
}
