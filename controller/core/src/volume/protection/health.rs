//! Findings about the cluster's data as a whole: its backups, and what has none.

use crate::finding::{Report, warning};
use crate::object::alert::{Finding, Severity};
use crate::volume::protection;
use crate::{recovery, text};

pub(crate) fn check(report: &mut Report<'_>) {
    let state = report.state;
    check_backups(report);
    protection::checks::check(report);
    protection::set_aside::check(report);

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
                command: format!("ctl volume inspect --cluster {}", volume.name),
                ..warning("no-backup", "volume", &volume.name)
            });
        }
    }
    let Some(policy) = state.protection.policy.as_ref().filter(|_| !recovery::is_held(state)) else {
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
