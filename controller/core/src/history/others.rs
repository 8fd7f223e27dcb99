//! The events of certificates, alerts, networks, secrets, configs, users and the cluster's settings.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Before, Record};
use crate::command::Command;
use crate::event::Event;
use crate::object::STACK_LABEL;
use crate::object::alert::{AlertChange, Alerting, Finding};
use crate::object::routing::{Routing, RoutingChange};
use crate::spec::FileKind;
use crate::state::State;

pub(super) fn records(before: &Before, state: &State, command: &Command, changes: &[Event]) -> Vec<Record> {
    let mut records: Vec<Record> = changes.iter().filter_map(|change| plain(before, state, change)).collect();
    // One change can move a whole group of volumes, and names only one of them.
    if changes.iter().any(|change| matches!(change, Event::VolumeChanged(_) | Event::ProtectionChanged)) {
        records.extend(super::volumes::records(before, state));
    }
    match command {
        Command::Routing(_) => {
            records.extend(certificates(&before.routing, &state.routing).into_iter().map(|record| {
                let stack =
                    crate::health::stack_of(state, "route", &record.name).unwrap_or_default().to_owned();
                record.with("stack", &stack)
            }));
        }
        Command::ChangeAlerts { change, .. } => records.extend(alerts(&before.alerting, change)),
        _ => {}
    }
    records.extend(setting(command).map(|what| Record {
        summary: format!("the cluster's {what} changed"),
        ..Record::new("cluster", "", "change", "")
    }));
    records
}

/// Objects of which there is no more to say than that they were created, changed or removed.
fn plain(before: &Before, state: &State, change: &Event) -> Option<Record> {
    let record = |kind, name: &str, existed: bool, exists: bool| match (existed, exists) {
        (false, _) => Record::new(kind, name, "create", "was created"),
        (true, true) => Record::new(kind, name, "change", "was changed"),
        (true, false) => Record::new(kind, name, "remove", "was removed"),
    };
    match change {
        Event::NetworkCreated(id) | Event::NetworkRemoved(id) => {
            let spec = &state.network(id).or_else(|| before.networks.get(id))?.spec;
            let is_new = matches!(change, Event::NetworkCreated(_));
            Some(record("network", &spec.name, !is_new, is_new).with("stack", stack(&spec.labels)))
        }
        Event::FileCreated(id) | Event::FileUpdated(id) | Event::FileRemoved(id) => {
            let file = state.file(id).or_else(|| before.files.get(id))?;
            let kind = if file.kind == FileKind::Secret { "secret" } else { "config" };
            Some(
                record(kind, &file.name, before.files.contains_key(id), state.file(id).is_some())
                    .with("stack", stack(&file.labels)),
            )
        }
        Event::UserChanged(id) => {
            // New keys give a user a new id.
            let name = &state.user(id)?.name;
            Some(record("user", name, before.users.values().any(|old| old.name == *name), true))
        }
        Event::UserRemoved(id) => Some(record("user", &before.users.get(id)?.name, true, false)),
        _ => None,
    }
}

fn stack(labels: &BTreeMap<String, String>) -> &str {
    labels.get(STACK_LABEL).map_or("", String::as_str)
}

fn setting(command: &Command) -> Option<&'static str> {
    Some(match command {
        Command::UpdateSwarm { .. } => "Swarm settings or join tokens",
        Command::SetLostAfter { .. } | Command::SetAbsence { .. } => "timeouts for nodes",
        Command::SetFloatingAddresses { .. } => "floating addresses",
        Command::ChangeUnderlay(_) => "encryption between nodes",
        Command::SetStrictDefaults { .. } => "security defaults",
        Command::Routing(RoutingChange::Settings(_)) => "settings for routes",
        Command::LockKeys { .. } => "unlock key",
        Command::ReplaceRoot { .. } => "root certificate",
        Command::ChangeAlerts { change, .. } => match change {
            AlertChange::SetReceiver(_) | AlertChange::RemoveReceiver(_) => "alert receivers",
            AlertChange::Silence(_) | AlertChange::Unsilence(_) => "silences",
            AlertChange::SetDelay(_) => "alert delay",
            AlertChange::Update { .. } | AlertChange::Sent { .. } => return None,
        },
        _ => return None,
    })
}

fn certificates(old: &Routing, new: &Routing) -> Vec<Record> {
    let mut records = Vec::new();
    for (name, host) in &new.hosts {
        let was = old.hosts.get(name);
        if was.is_some_and(|was| Arc::ptr_eq(was, host)) {
            continue;
        }
        if host
            .issued
            .as_ref()
            .is_some_and(|new| was.and_then(|was| was.issued.as_ref()).is_none_or(|old| old.pair != new.pair))
        {
            records.push(Record::new("certificate", name, "issue", "was installed"));
        }
        if let Some(failure) = host.failure.as_ref().filter(|_| was.is_none_or(|was| was.failure.is_none())) {
            records.push(Record::new("certificate", name, "fail", "was not issued").warning(&failure.error));
        }
    }
    records
}

fn alerts(old: &Alerting, change: &AlertChange) -> Vec<Record> {
    let AlertChange::Update { fired, resolved } = change else { return Vec::new() };
    let record = |finding: &Finding, action, verb: &str| {
        let predicate = format!("{verb} for {} {}", finding.object_type, finding.object);
        let key = ["service", "stack", "node", "volume"].into_iter().find(|key| *key == finding.object_type);
        Record::new("alert", &finding.check, action, &predicate)
            .with(key.unwrap_or("object"), &finding.object)
            .with("stack", &finding.stack)
    };
    let fired = fired.iter().map(|finding| Record {
        severity: finding.severity,
        ..record(finding, "fire", "fires").because(&finding.summary)
    });
    let resolved = old.firing().filter(|alert| resolved.contains(&alert.id));
    fired.chain(resolved.map(|alert| record(&alert.finding, "resolve", "is resolved"))).collect()
}
