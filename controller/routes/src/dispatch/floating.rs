//! A node's part in the floating addresses, as its agent is told.

use controller_core::object::Availability;
use controller_core::{NodeId, State};
use proto::v1;

/// The node's plan, if it differs from the one that it was `told` last.
pub fn next(told: &mut v1::FloatingPlan, state: &State, node: &NodeId) -> Option<v1::FloatingPlan> {
    let plan = plan(state, node).unwrap_or_default();
    (plan != *told).then(|| {
        told.clone_from(&plan);
        plan
    })
}

fn plan(state: &State, node: &NodeId) -> Option<v1::FloatingPlan> {
    if !state.is_router(node) {
        return None;
    }
    let own = state.floating_candidates().find(|candidate| candidate.id == *node)?;
    let candidates = state.floating_candidates().map(|candidate| v1::FloatingPeer {
        node_id: candidate.id.to_string(),
        address: candidate.description.address.clone(),
    });
    Some(v1::FloatingPlan {
        addresses: state.floating_addresses().iter().map(ToString::to_string).collect(),
        candidates: candidates.collect(),
        drained: own.availability == Availability::Drain,
    })
}
