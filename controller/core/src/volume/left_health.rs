//! The finding about data that a stack has left: a volume that it once wrote, and that nothing mounts any more.

use std::collections::BTreeSet;

use super::cluster::{self, owner};
use super::group::all_sources;
use crate::finding::{Report, warning};
use crate::object::alert::{Finding, Severity};

pub(crate) fn check(report: &mut Report<'_>) {
    let state = report.state;
    let sources = state.services().flat_map(|service| all_sources(&service.spec));
    let mounted: BTreeSet<String> = sources.map(|source| source.name).collect();

    for record in state.locations().filter(|record| !record.is_new && !mounted.contains(&record.name)) {
        let Some(volume) = state.volume(&record.name).filter(|volume| volume.is_meant_by(record)) else {
            continue;
        };
        let stack = &record.stack;
        // A deploy in progress may still come to the service that mounts it.
        let is_settled = state.stack(stack).is_some_and(|stack| stack.rollout.is_none());
        let is_own = ["", stack.as_str()].contains(&owner::stack_of(volume));
        if !is_settled || !is_own || !volume.ownership.renamed_from.is_empty() {
            continue;
        }
        if cluster::is_gone(state, volume) || !super::services_with(state, record).is_empty() {
            continue;
        }

        let name = &volume.name;
        report.add(Finding {
            severity: Severity::Info,
            summary: format!(
                "stack {stack} no longer mounts volume {name}, which keeps its data; mount it again, rename it, or remove it"
            ),
            command: format!("ctl volume inspect --cluster {name}"),
            stack: stack.clone(),
            ..warning("left-data", "volume", name)
        });
    }
}
