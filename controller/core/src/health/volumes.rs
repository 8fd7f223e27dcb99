//! Findings about cluster volumes: their space, copies and backups.

use super::{Report, critical_if, warning};
use crate::{
    cluster_volume::{group::Groups, problems},
    ids::NodeId,
    object::{NodeStatus, alert::Finding},
};

const WARNING_PERCENT: f64 = 85.0;
const CRITICAL_PERCENT: f64 = 95.0;

pub(super) fn check(report: &mut Report<'_>) {
    let state = report.state;
    let groups = std::cell::LazyCell::new(|| Groups::of(state));
    let is_down = |id: &NodeId| state.node(id).is_some_and(|node| node.status == NodeStatus::Down);
    for volume in state.cluster_volumes() {
        let name = &volume.name;
        let is_holder_down = volume.holder.as_ref().is_some_and(is_down);
        let copies = problems::of_copies(state, &groups, volume, report.now);
        if !copies.is_empty() {
            report.add(Finding {
                summary: format!("volume {name}: {}", copies.join("; ")),
                command: format!("ctl volume inspect {name}"),
                is_symptom: is_holder_down
                    || volume.copies.iter().any(|(node, copy)| copy.is_wanted && is_down(node)),
                ..warning("volume-copy", "volume", name)
            });
        }
        if let Some(problem) = problems::of_backup(volume, report.now) {
            report.add(Finding {
                summary: format!("volume {name}: {problem}"),
                command: format!("ctl volume backup {name}"),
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
