//! A node, as the other nodes have to know it.

use core::net::IpAddr;

use crate::generation;
use crate::ids::NodeId;
use crate::network::underlay;
use crate::object::{NetworkAddress, Node};

/// Where packets for the tasks of a node go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FabricNode {
    /// The node.
    pub id: NodeId,
    /// 1 to 65535, of no other node.
    pub number: u16,
    /// IP address at which other nodes reach it with packets of containers.
    pub data_address: String,
    /// Its own on the network `ingress`.
    pub addresses: Vec<NetworkAddress>,
    /// X25519 public key.
    pub tunnel_key: Vec<u8>,
    /// Where controllers see it, if a NAT is in between.
    pub public_address: Option<IpAddr>,
    /// Of its agent.
    pub api_port: u16,
    /// Its agent can encrypt all traffic.
    pub is_current: bool,
    /// Controllers cannot connect to it directly.
    pub is_outbound_only: bool,
    /// A controller runs on its host.
    pub is_manager: bool,
    /// See [`underlay::ZONE_LABEL`].
    pub zone: String,
}

impl FabricNode {
    pub(super) fn of(node: &Node) -> Self {
        Self {
            id: node.id,
            number: node.number,
            data_address: node.description.data_address.clone(),
            addresses: node.addresses.clone(),
            tunnel_key: node.description.tunnel_key.clone(),
            public_address: node.description.public_address,
            api_port: node
                .description
                .address
                .rsplit(':')
                .next()
                .and_then(|port| port.parse().ok())
                .unwrap_or_default(),
            is_current: node.description.agent_generation >= generation::UNDERLAY,
            is_outbound_only: node.description.is_outbound_only,
            is_manager: node.is_manager,
            zone: node.label(underlay::ZONE_LABEL).to_owned(),
        }
    }
}
