//! The events of repositories: one was created, retention has deleted backups in one, or a user has given them up.

use data_gate::Policy;

use super::Record;
use crate::command::Command;
use crate::command::protection::{ProtectionChange, RepositoryReport};
use crate::ids::NodeId;
use crate::state::State;
use crate::text;

pub(super) fn record(state: &State, command: &Command) -> Option<Record> {
    let Command::ChangeProtection { change, .. } = command else { return None };
    match &**change {
        ProtectionChange::Repository { node, report } => of_report(state, node, report),
        ProtectionChange::StartOver { destination } => Some(Record {
            summary: text::one_line(&format!("backups in {destination} start over")),
            ..Record::new("cluster", "", "start-over", "")
        }),
        _ => None,
    }
}

fn of_report(state: &State, node: &NodeId, report: &RepositoryReport) -> Option<Record> {
    let repository = &report.repository;
    let (action, policy, summary) = if report.is_created {
        ("repository", Policy::FirstBackup, format!("backups begin in the new repository {repository}"))
    } else if report.deleted.is_empty() {
        return None;
    } else {
        let ids = text::list(report.deleted.iter().map(String::as_str));
        ("expire", Policy::BackupRetention, format!("old backups were deleted from {repository}: {ids}"))
    };

    let record = match report.volume.as_str() {
        "" => Record::new("cluster", "", action, ""),
        name => Record::new("volume", name, action, "")
            .with("stack", crate::health::stack_of(state, "volume", name).unwrap_or_default()),
    };
    let record =
        record.with("node", state.node(node).map_or("", |node| &node.name)).because(policy.describe().when);
    Some(Record { summary: text::one_line(&summary), ..record })
}
