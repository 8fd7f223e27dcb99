//! What a command did, for people: the cluster's events, with names, cause and user.
//!
//! They follow from the command and the State around it, so every controller has the same ones at the same positions.
//! A rollout is one event when it begins and one when it ends, however many tasks it replaces.

mod backups;
mod git;
mod hosts;
mod node_acts;
mod others;
mod recovery;
mod services;
mod volumes;

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    command::Command,
    event::Event,
    ids::{FileId, NetworkId, NodeId, ServiceId, TaskId, UserId},
    object::{
        Controller, File, Network, Node, Service, Stack, User, Volume,
        alert::{Alerting, Severity},
        routing::Routing,
    },
    state::{State, Table},
    text::one_line,
    time::Timestamp,
};

/// One event of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// [`State::version`] after its command.
    pub version: u64,
    /// Its place among the events of that command.
    pub offset: u32,
    /// `None` if the command carries no time.
    pub at: Option<Timestamp>,
    /// `service`, `node`.
    pub kind: &'static str,
    /// `create`, `down`.
    pub action: &'static str,
    /// Of the object.
    pub name: String,
    /// How much it matters.
    pub severity: Severity,
    /// One line that makes sense alone.
    pub summary: String,
    /// Why it happened; may be empty.
    pub cause: String,
    /// The name of the user who asked for it; empty if the cluster did it by itself.
    pub user: String,
    /// Related objects and details, to filter by.
    pub attributes: BTreeMap<&'static str, String>,
}

impl Record {
    /// Its summary is `KIND NAME PREDICATE`.
    fn new(kind: &'static str, name: &str, action: &'static str, predicate: &str) -> Self {
        let summary = one_line(&format!("{kind} {name} {predicate}"));
        Self { kind, action, name: name.to_owned(), summary, ..Self::default() }.with(kind, name)
    }

    fn with(mut self, key: &'static str, value: &str) -> Self {
        if !value.is_empty() {
            self.attributes.insert(key, one_line(value));
        }
        self
    }

    fn because(self, cause: &str) -> Self {
        Self { cause: one_line(cause), ..self }
    }

    /// Adds the command that undoes the event to its cause, and as the attribute `undo`.
    fn undone_by(self, command: &str) -> Self {
        let cause = format!("{}; to undo: {command}", self.cause);
        self.because(&cause).with("undo", command)
    }

    fn warning(self, cause: &str) -> Self {
        Self { severity: Severity::Warning, ..self.because(cause) }
    }

    fn critical(self, cause: &str) -> Self {
        Self { severity: Severity::Critical, ..self.because(cause) }
    }
}

/// The objects as they were before a command. Not the whole State: holding on to tasks and indexes would make each
/// write copy parts of them.
struct Before {
    services: Table<ServiceId, Service>,
    stacks: Table<String, Stack>,
    nodes: Table<NodeId, Node>,
    controllers: Table<u64, Controller>,
    volumes: Table<String, Volume>,
    networks: Table<NetworkId, Network>,
    files: Table<FileId, File>,
    users: Table<UserId, User>,
    routing: Arc<Routing>,
    alerting: Arc<Alerting>,
}

/// As [`crate::apply()`], and adds the command's events to `records`.
pub fn apply(state: &mut State, command: &Command, records: &mut Vec<Record>) -> Vec<Event> {
    let version = state.version;
    let before = Before {
        services: state.services.clone(),
        stacks: state.stacks.clone(),
        nodes: state.nodes.clone(),
        controllers: state.controllers.clone(),
        volumes: state.volumes.clone(),
        networks: state.networks.clone(),
        files: state.files.clone(),
        users: state.users.clone(),
        routing: Arc::clone(&state.routing),
        alerting: Arc::clone(&state.alerting),
    };
    let ending: Vec<TaskId> = services::ending_tasks(state, command);
    let acts = node_acts::records(state, command);
    let changes = crate::apply(state, command);
    if state.version == version || matches!(changes.first(), Some(Event::Refused(_))) {
        return changes;
    }
    let inner = if let Command::By { command, .. } = command { command } else { command };
    let mut new = hosts::records(&before, state, &changes);
    new.extend(others::records(&before, state, inner, &changes));
    new.extend(services::records(&before, state, inner, &changes));
    new.extend(git::record(state, inner));
    new.extend(acts);
    new.extend(backups::record(state, inner));
    new.extend(recovery::record(state, inner));
    new.extend(ending.iter().filter_map(|id| services::task_end(state, id)));
    let user = user(&before, command);
    records.extend(new.into_iter().zip(0..).map(|(record, offset)| Record {
        version: state.version,
        offset,
        at: command.time(),
        user: user.to_owned(),
        ..record
    }));
    changes
}

/// The steps of a deploy count as those of the user who began it.
fn user<'a>(before: &'a Before, command: &'a Command) -> &'a str {
    match command {
        Command::By { user, .. } => {
            user.parse::<UserId>().ok().and_then(|id| before.users.get(&id)).map_or(user, |known| &known.name)
        }
        Command::ChangeStack { name, .. } => {
            before.stacks.get(name).and_then(|stack| stack.revisions.last()).map_or("", |last| &last.user)
        }
        _ => "",
    }
}
