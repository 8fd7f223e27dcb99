//! The steps of a failover. When to take them is decided in [`crate::volume::cluster::failover`].

use super::{begin_epoch, change_state, find, moves, refuse, removal};
use crate::ids::NodeId;
use crate::object::volume::{Fence, LastFailover, Permitted, Transition, VolumeCopy};
use crate::refusal::Refusal;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::cluster::failover::is_lost;

/// Ends the renewal of a volume's lease. Nothing is lost by that, and [`unfence`] undoes it.
pub(super) fn fence(
    state: &mut State,
    name: &str,
    from: NodeId,
    to: Option<NodeId>,
    at: Timestamp,
) -> Result<(), Refusal> {
    let volume = find(state, name)?;
    if volume.pinned_node() != from || !is_lost(state, &volume) {
        return refuse(format!(
            "node {} has volume {name} and is up; move the volume instead",
            volume.node_name
        ));
    }

    let mut volume = moves::without_move(state, name, "its node was lost", at)?;
    volume.serial += 1;
    let fence = Fence { number: volume.serial, to };
    change_state(&mut volume, Transition::Fence(fence))?;
    state.put_volume(volume);
    Ok(())
}

pub(super) fn unfence(state: &mut State, name: &str) -> Result<(), Refusal> {
    let mut volume = find(state, name)?;
    change_state(&mut volume, Transition::Unfence)?;
    state.put_volume(volume);
    Ok(())
}

/// Makes the copy on `to` the live data. If the old node returns, it sets its data aside and deletes nothing.
pub(super) fn fail_over(
    state: &mut State,
    name: &str,
    fence: u64,
    to: NodeId,
    permitted: Permitted,
    at: Timestamp,
) -> Result<(), Refusal> {
    let called_off = || refuse(format!("the failover of volume {name} was called off"));
    let mut volume = find(state, name)?;
    let Some(current) = volume.fence().filter(|current| current.number == fence) else {
        return called_off();
    };
    let is_automatic = current.to.is_none();

    if volume.is_known_empty() {
        // The next task makes a new one. What was written since the last check is set aside.
        return removal::retire(state, volume, removal::LiveData::SetAside, permitted);
    }

    let Some(copy) = volume.copies.get(&to).filter(|copy| !copy.snapshot.is_empty()).cloned() else {
        return called_off();
    };
    for newer in volume.copies.values_mut().filter(|other| is_newer(other, &copy)) {
        // What it has beyond the chosen copy is no part of the volume's history any more.
        newer.snapshot.clear();
    }

    let old_node = volume.node().and_then(|node| state.node(&node));
    let lost_at = old_node.and_then(|node| node.lost_at()).unwrap_or(at);
    let loss = lost_at.since(copy.as_of);
    volume.last_failover = Some(LastFailover { at, from: volume.node_name.clone(), loss, is_automatic });

    let VolumeCopy { snapshot, handed_over, .. } = copy;
    let transition = Transition::FailOver { fence, to, snapshot, handed_over, permitted };
    begin_epoch(state, volume, transition, VolumeCopy::default(), at)
}

/// A newer snapshot can have a lower name, if its volume has left a group with a higher epoch.
fn is_newer(one: &VolumeCopy, other: &VolumeCopy) -> bool {
    one.snapshot != other.snapshot && (one.snapshot > other.snapshot || one.as_of > other.as_of)
}
