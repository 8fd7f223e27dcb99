//! Services that must run on one node because they share volumes or are colocated, directly or through a third service.

use std::collections::BTreeSet;

use super::{Source, sources};
use crate::spec::ServiceSpec;

/// What all slots of a service mount. One that is scaled to 0 counts as having its first slot.
pub fn all_sources(spec: &ServiceSpec) -> impl Iterator<Item = Source<'_>> {
    slots(spec).flat_map(|slot| sources(&spec.name, &spec.options, slot))
}

/// The slots of a service whose mounts differ from each other.
pub(super) fn slots(spec: &ServiceSpec) -> impl Iterator<Item = u32> + use<> {
    let differ = spec.options.mounts.iter().any(|mount| mount.source.contains("{{"));
    1..=if differ { spec.replicas.max(1) } else { 1 }
}

/// Services that share volumes, and those volumes.
#[derive(Debug, Default)]
pub struct Group<'a> {
    /// The services.
    pub services: Vec<&'a ServiceSpec>,
    /// Names of all volumes and paths that pin their tasks.
    pub volumes: BTreeSet<String>,
}

/// The group of a slot of `first`, among the services of its stack. `ties` says which volumes are on one node only, or
/// will be. `is_colocated` says whether a service of a colocated group runs with the others.
pub fn of<'a>(
    first: &'a ServiceSpec,
    slot: u32,
    stack: &[&'a ServiceSpec],
    ties: impl Fn(&Source<'_>) -> bool,
    is_colocated: impl Fn(&ServiceSpec) -> bool,
) -> Group<'a> {
    let pinning = |spec: &'a ServiceSpec| sources(&spec.name, &spec.options, slot).filter(Source::pins);
    let mut others: Vec<&ServiceSpec> =
        stack.iter().copied().filter(|spec| spec.name != first.name && !spec.mode.is_global()).collect();
    let mut group = Group::default();
    let mut found = vec![first];
    while let Some(spec) = found.pop() {
        let is_member = |other: &ServiceSpec| other.affinity.group == spec.affinity.group;
        if !spec.affinity.group.is_empty()
            && others.iter().any(|other| is_member(other))
            && is_colocated(spec)
        {
            found.extend(others.extract_if(.., |other| is_member(other)));
        }
        for source in pinning(spec) {
            if group.volumes.insert(source.name.clone()) && ties(&source) {
                found.extend(
                    others.extract_if(.., |other| pinning(other).any(|theirs| theirs.name == source.name)),
                );
            }
        }
        group.services.push(spec);
    }
    group
}
