//! Invariants of generic resources.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    check::{Found, Violation},
    resources::{Units, generic},
    state::State,
};

pub(super) fn check(state: &State, found: &mut Found) {
    for node in state.nodes() {
        let mut given = BTreeSet::new();
        let holders = state.tasks_on_node(&node.id).filter(|task| task.holds_resources());
        for (kind, units) in holders.flat_map(|task| &task.generic) {
            let Units::Named(names) = units else { continue };
            for name in names.iter().filter(|name| !given.insert((kind, *name))) {
                let subject = format!("{kind} {name} on {}", node.name);
                found.push(Violation { rule: "a unit of a generic resource belongs to one task", subject });
            }
        }
    }
    for task in state.tasks().filter(|task| task.holds_resources()) {
        let given = task.generic.iter().map(|(kind, units)| (kind.as_str(), units.count()));
        let wanted = &task.spec.container.generic;
        let kinds = wanted.keys().map(|key| generic::kind_of(key));
        if !given.eq(kinds.map(|kind| (kind, generic::total(wanted, kind))).collect::<BTreeMap<_, _>>()) {
            let subject = format!("task {}: {:?}", task.id, task.generic);
            found.push(Violation { rule: "a task has the generic resources that it reserves", subject });
        }
    }
}
