//! The message with which a node begins its session.

use std::fs;
use std::path::Path;

use agent_identity::store;
use agent_node::host::{capacity, disk_percent, kernel, os};
use proto::v1::Register;

use super::Node;
use super::abilities::Abilities;
use super::address::Addresses;

/// The newest generation of specifications that this agent runs as they are meant.
const GENERATION: u32 = 23;

/// How this node introduces itself.
pub(crate) fn register(node: &Node, addresses: &Addresses, abilities: Abilities) -> Register {
    Register {
        name: node.name.clone(),
        address: addresses.api.clone(),
        data_address: addresses.data.map(|address| address.to_string()).unwrap_or_default(),
        local_address: addresses.source.map(|address| address.to_string()).unwrap_or_default(),
        instance_id: agent_node::link::instance_id().to_owned(),
        host_secret: secret(&node.data_dir),
        metrics_address: node.metrics_address.map(|address| address.to_string()).unwrap_or_default(),
        labels: node.labels.clone().into_iter().collect(),
        capacity: Some(capacity()),
        generic_resources: node.generic_resources.clone(),
        agent_version: env!("CARGO_PKG_VERSION").to_owned(),
        os: os(),
        architecture: std::env::consts::ARCH.to_owned(),
        kernel: kernel(),
        disk_percent: disk_percent(&node.data_dir),
        clock_ms: agent_base::now_ms(),
        generation: GENERATION,
        max_tasks: node.max_tasks,
        runs_32_bit: agent_engine::image::Platform::compat().is_some(),
        lacks_btrfs: !abilities.btrfs && !abilities.xfs,
        lacks_xfs: !abilities.xfs,
        cannot_copy_volumes: !abilities.rsync,
        cannot_back_up: !abilities.restic,
        ..Register::default()
    }
}

/// The secret that identifies this host when it joins again; empty if it cannot be stored.
fn secret(data_dir: &Path) -> String {
    let path = data_dir.join(agent_membership::HOST_SECRET);
    let create =
        || agent_engine::new_id().ok().filter(|secret| store::write(&path, secret.as_bytes()).is_ok());
    fs::read_to_string(&path).ok().or_else(create).unwrap_or_default()
}
