//! The network between the hosts: whether it is encrypted, which nodes relay, and what the nodes report of it.
//!
//! Agents choose their paths themselves, by probes. Controllers decide only what all of them must agree on.

use std::collections::BTreeMap;

use crate::command::Command;
use crate::finding::{NodeHealth, PathFault};
use crate::ids::NodeId;
use crate::object::Node;
use crate::object::underlay::{Change, Encryption, Settings};
use crate::spec::SpecError;
use crate::state::State;

/// If any node has it with `true`, only such nodes relay. One with `false` never does.
pub const RELAY_LABEL: &str = "roadstead.relay";
/// Connections prefer tasks on nodes with the same value.
pub const ZONE_LABEL: &str = "zone";
const MAX_RELAYS: usize = 3;

/// What all nodes are told alike.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Underlay {
    /// The cluster's.
    pub settings: Settings,
    /// The numbers of the [`relays`].
    pub relays: Vec<u16>,
}

impl Underlay {
    /// That of this cluster.
    #[must_use]
    pub fn of(state: &State) -> Self {
        let settings = Settings::of(state);
        let relays = if settings.encryption == Encryption::Off { Vec::new() } else { relays(state) };
        Self { settings, relays: relays.iter().map(|node| node.number).collect() }
    }
}

/// The nodes that pass packets on between those that cannot reach each other. One that is down is replaced without moving
/// the others, whose places in this list carry traffic.
#[must_use]
pub fn relays(state: &State) -> Vec<&Node> {
    let are_named = state.nodes().any(|node| node.label(RELAY_LABEL) == "true");
    let may_relay = |node: &&Node| match node.label(RELAY_LABEL) {
        _ if node.description.agent_generation < crate::generation::UNDERLAY
            || node.description.tunnel_key.is_empty() =>
        {
            false
        }
        "true" => true,
        "false" => false,
        _ => !are_named && !node.description.is_outbound_only,
    };
    let mut relays: Vec<&Node> = state.nodes().map(AsRef::as_ref).filter(may_relay).collect();
    relays.sort_by_key(|node| node.number);
    let spares = relays.split_off(relays.len().min(MAX_RELAYS)).into_iter().filter(|node| node.is_ready());
    for (relay, spare) in relays.iter_mut().filter(|node| !node.is_ready()).zip(spares) {
        *relay = spare;
    }
    relays
}

/// The command that ends a switch to encryption, once no path between ready nodes is plain.
#[must_use]
pub fn finish_switch(state: &State, health: &BTreeMap<NodeId, NodeHealth>) -> Option<Command> {
    let is_pending = |(peer, fault): (&NodeId, &PathFault)| {
        matches!(fault, PathFault::NotSwitched(_)) && state.node(peer).is_some_and(|peer| peer.is_ready())
    };
    let has_switched = |health: &NodeHealth| {
        health.encryption == Encryption::Switching && !health.faults.iter().any(is_pending)
    };
    let mut nodes = state
        .nodes()
        .filter(|node| node.is_ready() && node.description.agent_generation >= crate::generation::UNDERLAY)
        .peekable();
    let is_due = Settings::of(state).encryption == Encryption::Switching
        && nodes.peek().is_some()
        && nodes.all(|node| health.get(&node.id).is_some_and(has_switched));
    is_due.then_some(Command::ChangeUnderlay(Change::FinishSwitch))
}

impl Settings {
    /// Those of this cluster.
    #[must_use]
    pub fn of(state: &State) -> Self {
        state.cluster().map(|cluster| cluster.underlay.clone()).unwrap_or_default()
    }
}

const MAX_TRUSTED_NETWORKS: usize = 64;

impl Change {
    /// The settings that it results in.
    pub(crate) fn applied_to(&self, state: &State) -> Result<Settings, SpecError> {
        let mut settings = Settings::of(state);
        if let Self::Set { trusted_networks: Some(networks), .. } = self {
            if networks.len() > MAX_TRUSTED_NETWORKS {
                let rule = format!("at most {MAX_TRUSTED_NETWORKS} are allowed, not {}", networks.len());
                return Err(SpecError { field: "trusted_networks".into(), rule });
            }
            settings.trusted_networks.clone_from(networks);
        }
        settings.encryption = match (self, settings.encryption) {
            (Self::Set { encrypt: Some(false), .. }, _) => Encryption::Off,
            (Self::Set { encrypt: Some(true), .. }, Encryption::Off) if state.nodes().count() > 1 => {
                Encryption::Switching
            }
            (Self::Set { encrypt: Some(true), .. }, Encryption::Off)
            | (Self::FinishSwitch, Encryption::Switching) => Encryption::On,
            (_, unchanged) => unchanged,
        };
        Ok(settings)
    }
}
