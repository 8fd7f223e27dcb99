//! The filters a node has to pass, in a fixed order, and their words.

use std::collections::BTreeMap;

use super::problem::Problem;
use crate::object::{DISK_FULL, Node};
use crate::placement::{MAX_BRIDGE_TASKS, Reason, ability, unavailability};
use crate::resources::generic;
use crate::schedule::problem::{Need, Row};
use crate::spec::PublishedPort;

/// The first filter that refuses a node.
pub(crate) fn first_reason(row: &Row<'_>, need: &Need) -> Option<Reason> {
    unavailability(row.node).or_else(|| unsuitability(row, need))
}

/// Whether a node would take a task if it were not drained.
pub(super) fn fits_while_drained(row: &Row<'_>, need: &Need) -> bool {
    row.node.description.disk_percent < DISK_FULL && unsuitability(row, need).is_none()
}

/// Why a node that takes tasks does not take this one.
fn unsuitability(row: &Row<'_>, need: &Need) -> Option<Reason> {
    mismatch(row.node, need)
        .or(need.beside.filter(|node| *node != row.node.id).map(|_| Reason::Apart))
        .or_else(|| processor(row, need))
        .or_else(|| memory(row, need))
        .or_else(|| units(row, need))
        .or_else(|| port(row, need))
        .or_else(|| enough(row, need))
        .or_else(|| task_limit(row, need))
}

/// Why a node is not the right one, however much room it has.
pub(super) fn mismatch(node: &Node, need: &Need) -> Option<Reason> {
    let excluding = need.constraints.iter().find(|constraint| !constraint.allows(node));
    let lacking = || need.volumes.iter().find(|volume| !volume.allows(&node.id));
    excluding.cloned().map(Reason::Constraint).or_else(|| Some(Reason::Data(lacking()?.title()))).or_else(
        || {
            // A task whose data is here already runs, if only without its backups or copies.
            let matters =
                |ability: &ability::Ability| *ability == ability::Ability::Btrfs || need.volumes.is_empty();
            need.abilities
                .iter()
                .copied()
                .filter(matters)
                .find(|ability| ability.is_missing_on(node))
                .map(Reason::Lacks)
        },
    )
}

fn processor(row: &Row<'_>, need: &Need) -> Option<Reason> {
    let wanted = need.reserved.nano_cpus;
    let free = row.free.nano_cpus;
    (wanted > free).then_some(Reason::Processor { wanted, free })
}

fn memory(row: &Row<'_>, need: &Need) -> Option<Reason> {
    let wanted = need.reserved.memory_bytes;
    let free = row.free.memory_bytes;
    (wanted > free).then_some(Reason::Memory { wanted, free })
}

/// Which generic resource a node has too little of.
pub(super) fn units(row: &Row<'_>, need: &Need) -> Option<Reason> {
    let left = need
        .generic
        .keys()
        .map(|key| (key, generic::total(&need.generic, key), generic::count(&row.generic, key)));
    let (kind, wanted, free) = left.into_iter().find(|(_, wanted, free)| wanted > free)?;
    Some(Reason::Generic { kind: kind.clone(), wanted, free })
}

/// Which limit on the number of its tasks a node has reached.
pub(super) fn task_limit(row: &Row<'_>, need: &Need) -> Option<Reason> {
    let limit = row.node.max_tasks();
    if row.tasks >= limit {
        return Some(Reason::TaskLimit(limit));
    }
    let is_on_bridge = need.uses_default_network && row.node.addresses.is_empty();
    (is_on_bridge && row.tasks >= MAX_BRIDGE_TASKS).then_some(Reason::BridgeFull)
}

fn enough(row: &Row<'_>, need: &Need) -> Option<Reason> {
    let most = need.max_per_node;
    (most != 0 && row.service_tasks >= most).then_some(Reason::Enough(most))
}

/// What all nodes say together, most frequent first. Free amounts are left out: they change with every task
/// that ends, and a message that changes has to be written.
pub(crate) fn summary(problem: &Problem<'_>, need: &Need) -> String {
    let total = problem.rows.len();
    if total == 0 {
        return "no suitable node: the cluster has no nodes".into();
    }
    let mut counts: BTreeMap<(String, String), usize> = BTreeMap::new();
    for reason in problem.rows.iter().filter_map(|row| first_reason(row, need)) {
        *counts.entry(reason.phrases()).or_default() += 1;
    }
    let mut parts: Vec<_> = counts.into_iter().collect();
    parts.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    let part = |((one, many), count): ((String, String), usize)| {
        format!("{count} of {total} nodes {}", if count == 1 { one } else { many })
    };
    format!("no suitable node: {}", parts.into_iter().map(part).collect::<Vec<_>>().join("; "))
}

fn port(row: &Row<'_>, need: &Need) -> Option<Reason> {
    let taken = |port: &&PublishedPort| row.ports.iter().any(|held| held.overlaps(port));
    need.ports.iter().find(taken).copied().map(Reason::Port)
}
