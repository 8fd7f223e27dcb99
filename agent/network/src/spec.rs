//! Networks as callers of the engine ask for them and see them: plain data, without any work. What may be asked for is
//! judged where a network is made.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use serde::{Deserialize, Serialize};

/// What a network is made of.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Driver {
    /// A bridge on this host; the world is reached through the host's addresses.
    #[default]
    Bridge,
    /// Interfaces of their own on a network of the host.
    Macvlan,
    /// The host's own network. One such network is always there.
    Host,
    /// Nothing but loopback. One such network is always there.
    None,
    /// A network of the cluster, over all its hosts.
    Overlay,
}

impl Driver {
    /// Docker's word for it.
    pub fn name(self) -> &'static str {
        match self {
            Driver::Bridge => "bridge",
            Driver::Macvlan => "macvlan",
            Driver::Host => "host",
            Driver::None => "null",
            Driver::Overlay => "overlay",
        }
    }
}

/// What is asked for. `Default` with a name is a bridge with addresses that are free.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkSpec {
    /// Unique on its host.
    pub name: String,
    /// What it is made of.
    pub driver: Driver,
    /// Without addresses of IPv4.
    pub no_ipv4: bool,
    /// With addresses of IPv6.
    pub ipv6: bool,
    /// Its addresses; of a family without a pool a free range is chosen.
    pub pools: Vec<AddressPool>,
    /// Nothing outside of it can be reached from it, names included.
    pub internal: bool,
    /// Of a cluster's network: containers outside of services may join.
    pub attachable: bool,
    /// Free text by key.
    pub labels: BTreeMap<String, String>,
    /// Options by the names that Docker has for them, such as `com.docker.network.driver.mtu`.
    pub options: BTreeMap<String, String>,
}

/// A range of addresses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressPool {
    /// All of them.
    pub subnet: IpNet,
    /// The host's on this network; the first address when `None`.
    pub gateway: Option<IpAddr>,
    /// Where containers' addresses are taken from; the whole subnet when `None`.
    pub range: Option<IpNet>,
    /// Addresses that no container gets, by what has them.
    #[serde(default)]
    pub reserved: BTreeMap<String, IpAddr>,
}

/// Whether an option is outside the namespace of Docker's own network drivers, which keep such options and ignore them.
pub fn is_foreign_option(name: &str) -> bool {
    !name.starts_with("com.docker.network.")
}

/// How a container is to be on a network.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EndpointSpec {
    /// Name, id or unique beginning of the id; the id once the container is made.
    pub network: String,
    /// Further names of the container on it.
    pub aliases: Vec<String>,
    /// Other containers, which need not exist yet, and what this one calls them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<(String, String)>,
    /// A fixed address; one that is free when `None`.
    pub ipv4: Option<Ipv4Addr>,
    /// A fixed address; one that is free when `None`.
    pub ipv6: Option<Ipv6Addr>,
    /// Further addresses, in 169.254.0.0/16 or fe80::/10; whoever asks for them keeps them apart.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub link_local: Vec<IpAddr>,
    /// A fixed hardware address.
    pub mac: Option<[u8; 6]>,
    /// The default route is by the network with the highest; among equals by the first.
    pub gateway_priority: i32,
    /// Options by the names that Docker has for them.
    pub options: BTreeMap<String, String>,
}

/// How a container is on a network; addresses, gateways and `mac` are there while it runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndpointInfo {
    /// 64 hexadecimal digits.
    pub id: String,
    /// Id of the network.
    pub network: String,
    /// Its name.
    pub network_name: String,
    /// Id of the container.
    pub container: String,
    /// Its name.
    pub container_name: String,
    /// Name of the interface in the container.
    pub interface: String,
    /// Its hardware address, as people write it.
    pub mac: String,
    /// Its address and the network's prefix.
    pub ipv4: Option<Ipv4Net>,
    /// Its address and the network's prefix.
    pub ipv6: Option<Ipv6Net>,
    /// The host's address on the network.
    pub gateway_ipv4: Option<Ipv4Addr>,
    /// The host's address on the network.
    pub gateway_ipv6: Option<Ipv6Addr>,
    /// By which others on the network find it.
    pub names: Vec<String>,
}

impl EndpointInfo {
    /// Whether the container has an address on it, because it runs.
    pub fn is_live(&self) -> bool {
        self.ipv4.is_some() || self.ipv6.is_some()
    }
}

/// A network as it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworkInfo {
    /// 64 hexadecimal digits.
    pub id: String,
    /// What was asked for, with the ranges that were chosen.
    pub spec: NetworkSpec,
    /// Milliseconds since 1970; 0 for those that are always there.
    pub created_at_ms: u64,
    /// The containers on it that run.
    pub endpoints: Vec<EndpointInfo>,
    /// Its interface on the host, if it has one.
    pub interface: Option<String>,
}
