//! The cluster as a whole: which one it is, who leads it, and how large it is.

use controller_api::convert::underlay;
use controller_core::Cluster;
use controller_core::network::underlay::Underlay;
use controller_core::object::ABSENCE;
use controller_core::object::cluster::LEASE;
use proto::v1;

use crate::Context;

/// Handles `Control/GetCluster`.
pub fn get(context: &Context) -> v1::GetClusterResponse {
    let state = context.store.state();
    let raft = context.store.status();
    let lease = state.cluster().map_or(LEASE, Cluster::lease);
    let absence = state.cluster().map_or(ABSENCE, Cluster::absence);
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    v1::GetClusterResponse {
        id: context.ca.cluster_id().to_owned(),
        controller_id: raft.id.to_string(),
        leader_id: raft.leader.map(|id| id.to_string()).unwrap_or_default(),
        applied_index: raft.applied,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        nodes_ready: count(state.nodes().filter(|node| node.is_ready()).count()),
        nodes: count(state.nodes().count()),
        services: count(state.services().count()),
        lost_after_seconds: u32::try_from(lease.as_secs()).unwrap_or(u32::MAX),
        certificate_expiry_hours: u32::try_from(absence.as_secs() / 3600).unwrap_or(u32::MAX),
        strict_defaults: state.cluster().is_some_and(|cluster| cluster.strict_defaults),
        underlay: Some(underlay::to_wire(&Underlay::of(&state))),
    }
}
