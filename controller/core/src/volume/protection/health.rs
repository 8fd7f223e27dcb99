//! Findings about the cluster's data as a whole: a recovery, its backups, and what has none.

use crate::finding::{Report, warning};
use crate::object::alert::{Finding, Severity};
use crate::text;
use crate::volume::protection;

pub(crate) fn check(report: &mut Report<'_>) {
    let state = report.state;
    check_recovery(report);
    check_backups(report);
    for (node, trash) in
        state.protection.trash.iter().filter_map(|(id, trash)| Some((&state.node(id)?.name, trash)))
    {
        for name in &trash.set_aside {
            report.add(Finding {
                severity: Severity::Info,
                summary: format!("volume {name} on node {node} has writes that its successor lacks; take what you need, then remove it"),
                command: format!("ctl volume export --node {node} {name} {name}.tar"),
                ..warning("failover", "volume", name)
            });
        }
    }
    let unprotected = protection::unprotected(state, None);
    if !unprotected.is_empty() {
        report.add(Finding {
            severity: Severity::Info,
            summary: format!(
                "there are no backups of {}",
                text::list(unprotected.iter().map(String::as_str))
            ),
            command: "ctl backup status".to_owned(),
            ..warning("no-backup", "cluster", "")
        });
    }
}

fn check_recovery(report: &mut Report<'_>) {
    let state = report.state;
    let Some(recovery) = &state.protection.recovery else { return };
    let mut command = "ctl node ls";
    let summary = if protection::is_learning(state) {
        let names = text::list(protection::awaited(state).map(|node| node.name.as_str()));
        format!(
            "the controllers were restored, and show what their backup knew: they have not heard from {names}"
        )
    } else if !protection::is_recovering(state) {
        return;
    } else if state.nodes().next().is_none() {
        command = "ctl cluster token";
        format!(
            "the cluster was restored, and waits for hosts to join as {}",
            text::list(recovery.former_nodes.keys().map(String::as_str))
        )
    } else if recovery.error.is_empty() {
        format!("the cluster is being restored: {} volumes are left", recovery.volumes.len())
    } else {
        format!("the cluster is not restored yet, and keeps trying: {}", recovery.error)
    };
    report.add(Finding {
        severity: Severity::Critical,
        summary,
        command: command.to_owned(),
        ..warning("recovery", "cluster", "")
    });
}

fn check_backups(report: &mut Report<'_>) {
    let state = report.state;
    for volume in state.cluster_volumes() {
        if let Some(backup) =
            volume.options.backup.as_ref().filter(|backup| backup.keeps_less_than_its_interval())
        {
            report.add(Finding {
                severity: Severity::Info,
                summary: format!(
                    "volume {} has only its newest backup: it is backed up {backup}",
                    volume.name
                ),
                command: format!("ctl volume inspect {}", volume.name),
                ..warning("no-backup", "volume", &volume.name)
            });
        }
    }
    let Some(policy) = state.protection.policy.as_ref().filter(|_| !protection::is_recovering(state)) else {
        return;
    };
    let last = state.protection.last_backup.clone().unwrap_or_default();
    let summary = match last.error.as_str() {
        "" if report.now.since(last.at.max(policy.since)) <= 2 * policy.backup.every => return,
        "" => "the backup of the cluster is overdue".to_owned(),
        error => format!("the last backup of the cluster is incomplete: {error}"),
    };
    report.add(Finding {
        summary,
        command: "ctl backup create".to_owned(),
        ..warning("backup", "cluster", "")
    });
}
