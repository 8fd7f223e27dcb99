//! Findings about single volumes: their loss, space, copies and backups.

use container_spec::mount::cluster::NAME_TAKEN;

use super::cluster::group::Groups;
use super::cluster::remedy::remedy;
use super::cluster::{self, failover, problems};
use crate::finding::{Report, critical_if, warning};
use crate::ids::NodeId;
use crate::object::NodeStatus;
use crate::object::alert::{Finding, Severity};
use crate::object::volume::Volume;

const WARNING_PERCENT: f64 = 85.0;
const CRITICAL_PERCENT: f64 = 95.0;

pub(crate) fn check(report: &mut Report<'_>) {
    let state = report.state;
    let groups = std::cell::LazyCell::new(|| Groups::of(state));
    let is_down = |id: &NodeId| state.node(id).is_some_and(|node| node.status == NodeStatus::Down);
    for volume in state.volumes() {
        let name = &volume.name;
        check_failover(report, volume);
        if cluster::is_gone(state, volume) {
            add_lost(report, volume);
            continue;
        }
        let is_holder_down = volume.node().as_ref().is_some_and(is_down);
        if is_holder_down && let Some(other) = volume.other_disks.duplicate.and_then(|id| state.node(&id)) {
            report.add(Finding {
                summary: format!(
                    "volume {name} waits for node {}, whose disk has joined again as node {}",
                    volume.node_name, other.name
                ),
                command: format!("ctl node rm {}", volume.node_name),
                ..warning("volume-lost", "volume", name)
            });
            continue;
        }
        let copies = problems::of_copies(state, &groups, volume, report.now);
        if !copies.is_empty() {
            report.add(Finding {
                summary: format!("volume {name}: {}", copies.join("; ")),
                command: way_on(report, &groups, volume)
                    .or_else(|| free_name(report, volume))
                    .unwrap_or_else(|| format!("ctl volume inspect --cluster {name}")),
                is_symptom: is_holder_down
                    || volume.copies.iter().any(|(node, copy)| copy.is_wanted && is_down(node)),
                ..warning("volume-copy", "volume", name)
            });
        }
        if let Some(problem) = problems::of_backup(state, volume, report.now) {
            report.add(Finding {
                summary: format!("volume {name}: {problem}"),
                command: format!("ctl backup create --volume {name}"),
                is_symptom: is_holder_down,
                ..warning("backup", "volume", name)
            });
        }
        if let Some(size) = volume.options.size
            && let Some(&percent) = report.observed.volume_percent.get(name)
            && percent >= WARNING_PERCENT
        {
            report.add(Finding {
                severity: critical_if(percent >= CRITICAL_PERCENT),
                summary: format!("volume {name} is {percent:.0} % full"),
                command: format!("ctl volume resize {name} {}m", 2 * (size >> 20)),
                ..warning("disk", "volume", name)
            });
        }
    }
}

fn add_lost(report: &mut Report<'_>, volume: &Volume) {
    let state = report.state;
    if volume.fence().is_some() {
        return;
    }
    let remedy = remedy(state, &volume.name);
    let is_needed = cluster::services_mounting(state, &volume.name).next().is_some();
    report.add(Finding {
        severity: if is_needed { Severity::Critical } else { Severity::Info },
        summary: format!("{}; {}", crate::volume::loss(&volume.location("")), remedy.reason),
        command: remedy.command,
        ..warning("volume-lost", "volume", &volume.name)
    });
}

/// For a volume whose node is down: waiting for it loses nothing, so a failover or a restore is only shown.
fn way_on(report: &Report<'_>, groups: &Groups<'_>, volume: &Volume) -> Option<String> {
    if !failover::is_lost(report.state, volume) {
        return None;
    }

    // The copies have gone to the trash already, but the restore can be repeated on another node.
    if volume.is_being_replaced() && super::protection::backup_of(report.state, volume).is_some() {
        return Some(format!("ctl backup restore --dry-run --volume {}", volume.name));
    }

    let group = groups.find(&volume.node()?, &volume.name)?;
    failover::best(report.state, group, None, report.now).ok()?;
    Some(format!("ctl volume failover --dry-run {}", volume.name))
}

/// A container that mounts a cluster volume's name on another node creates that node's own, where no copy fits any more.
fn free_name(report: &Report<'_>, volume: &Volume) -> Option<String> {
    let (node, _) = volume.copies.iter().find(|(_, copy)| copy.error == NAME_TAKEN)?;
    let node = &report.state.node(node)?.name;
    Some(format!("ctl volume rename --node {node} {0} {0}.local-{1}", volume.name, volume.epoch))
}

fn check_failover(report: &mut Report<'_>, volume: &Volume) {
    let name = &volume.name;
    let finding = |summary: String| Finding {
        summary,
        command: format!("ctl volume inspect --cluster {name}"),
        ..warning("failover", "volume", name)
    };
    if volume.fence().is_some() {
        let seconds = failover::wait(volume).as_secs();
        report.add(finding(format!(
            "volume {name} fails over to a copy within {seconds} s, when the lease of node {} has ended",
            volume.node_name
        )));
    } else if let Some(last) = volume.last_failover.as_ref().filter(|last| last.is_automatic) {
        let summary = format!(
            "volume {name} failed over from node {}, and lacks what was written in the last {} s there",
            last.from,
            last.loss.as_secs() + 1
        );
        report.add_incident(finding(summary), last.at);
    }
}
