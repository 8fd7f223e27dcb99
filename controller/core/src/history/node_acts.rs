//! The events for what nodes have done to the data of volumes.

use super::Record;
use crate::command::Command;
use crate::command::protection::ProtectionChange;
use crate::object::node_acts::{ActKind, DataAct};
use crate::state::State;

/// To be called with the State before the command, which knows the acts that were recorded already.
pub(super) fn records(before: &State, command: &Command) -> Vec<Record> {
    let Command::ChangeProtection { change, .. } = command else { return Vec::new() };
    let ProtectionChange::Acts { node, acts } = change.as_ref() else { return Vec::new() };
    let Some(name) = before.node(node).map(|node| &node.name) else { return Vec::new() };

    let unseen = before.protection().acts.get(node).map_or(acts.as_slice(), |known| known.unseen(acts));
    unseen.iter().map(|act| record(name, act)).collect()
}

fn record(node: &str, act: &DataAct) -> Record {
    let action = match act.kind {
        ActKind::Deleted => "delete",
        ActKind::Trashed => "trash",
        ActKind::Evicted => "evict",
        ActKind::Frozen => "freeze",
    };
    let record = Record::new("volume", &act.volume, action, &format!("{} on node {node}", act.what))
        .with("node", node)
        .with("stack", &act.stack);
    if act.kind == ActKind::Frozen {
        return record.because(&act.cause);
    }

    let record = record.with("undo", &act.undo);
    let cause = format!("{}; undo: {}", act.cause, act.undo);
    if act.kind == ActKind::Evicted { record.warning(&cause) } else { record.because(&cause) }
}
