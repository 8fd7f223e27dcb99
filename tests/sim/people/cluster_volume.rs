//! What people do with volumes: they move them, change their minds, and give lost nodes up.

use std::time::Duration;

use controller_core::object::volume::MoveLimits;
use controller_core::volume::cluster::failover;
use controller_core::{NodeId, State};
use itest::rng::Rng;

use super::Call;

/// What is to become of a volume.
#[derive(Clone, Copy, Debug)]
pub(crate) enum VolumeWish {
    Move(NodeId, MoveLimits),
    CancelMove,
    /// To the newest copy, or to that on this node.
    FailOver(Option<NodeId>),
}

/// What somebody may want who sees this state.
pub(super) fn wish(rng: &mut Rng, state: &State) -> Option<Call> {
    let of_stacks = state.locations().map(|record| &record.name);
    let names: Vec<&String> = state.cluster_volumes().map(|volume| &volume.name).chain(of_stacks).collect();
    if names.is_empty() {
        return None;
    }
    let name = (*rng.pick(&names)).clone();
    let wish = match state.cluster_volume(&name) {
        Some(volume) if failover::is_lost(state, volume) => {
            let to = volume.copies.keys().nth(rng.index(volume.copies.len() + 1));
            rng.percent(50).then_some(VolumeWish::FailOver(to.copied()))?
        }
        Some(volume) if volume.moving().is_some() => rng.percent(30).then_some(VolumeWish::CancelMove)?,
        _ => {
            let to = state.nodes().nth(rng.index(state.nodes().count().max(1)))?;
            let max_pause = rng.percent(30).then(|| Duration::from_millis(rng.between(200, 3000)));
            VolumeWish::Move(to.id, MoveLimits { rate: 0, max_pause })
        }
    };
    Some(Call::Volume { name, wish })
}
