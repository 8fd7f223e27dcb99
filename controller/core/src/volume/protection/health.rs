//! Findings about the cluster's data as a whole: its backups, what has none, and what was set aside.

use crate::finding::{Report, warning};
use crate::object::alert::{Finding, Severity};
use crate::state::State;
use crate::volume::cluster::group::Groups;
use crate::volume::cluster::remedy;
use crate::volume::protection;
use crate::{recovery, text};

pub(crate) fn check(report: &mut Report<'_>) {
    let state = report.state;
    check_backups(report);
    protection::checks::check(report);
    for (node, trash) in
        state.protection.trash.iter().filter_map(|(id, trash)| Some((&state.node(id)?.name, trash)))
    {
        for name in &trash.set_aside {
            if let Some(finding) = two_histories(state, node, name) {
                report.add(finding);
                continue;
            }
            report.add(Finding {
                severity: Severity::Info,
                summary: format!("volume {name} on node {node} may have writes that its successor lacks; take what you need, then remove it"),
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

/// Whether a volume got its data from the backup that a user has chosen instead of the latest.
fn is_of_earlier_time(state: &State, name: &str) -> bool {
    let Some(full) = recovery::full(state).filter(|full| full.options.is_earlier) else { return false };
    let data_of = state.protection.replacements.refills.get(name).and_then(|refill| refill.data_of);
    data_of.is_some_and(|time| time <= full.options.backup_at)
}

/// The finding for data that a node has set aside, if it may be newer than the data in use.
fn two_histories(state: &State, node: &str, kept: &str) -> Option<Finding> {
    let (name, suffix) = kept.rsplit_once(".kept-")?;
    let volume = state.volume(name)?;
    let epoch_if_of = |id: u64| suffix.strip_prefix(&format!("{}-", id / 1000))?.parse::<u64>().ok();

    let refill = state.protection.replacements.refills.get(name);
    let cause = if epoch_if_of(volume.id) == Some(volume.epoch) && volume.node_name != node {
        format!(
            "node {} may lack writes that node {node} has, as when a server is put back from a snapshot or cloned",
            volume.node_name
        )
    } else if refill.is_some_and(|it| epoch_if_of(it.volume_id).is_some_and(|epoch| epoch >= it.epoch)) {
        if is_of_earlier_time(state, name) {
            format!(
                "it was restored to an earlier time, and node {node} has later data, perhaps with the damage"
            )
        } else {
            format!("it went on without node {node}, which is back with what it had")
        }
    } else {
        return None;
    };

    // The volume's tasks may be bound to their node, by their constraints or their other volumes.
    let command = if remedy::homes(state, &Groups::of(state), name).iter().any(|home| home.name == node) {
        format!("ctl volume rename --replace --node {node} {kept} {name}")
    } else {
        format!(
            "ctl volume export --node {node} {kept} {kept}.tar && ctl volume import --replace {name} {kept}.tar"
        )
    };

    Some(Finding {
        summary: format!(
            "volume {name} has two histories: {cause}. Keep the one in use with `ctl volume rm --node {node} {kept}`, or go \
             back to that of node {node}, which moves the one in use and its new writes to the trash"
        ),
        command,
        ..warning("two-histories", "volume", name)
    })
}
