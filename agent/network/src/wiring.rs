//! Making a container's namespace and its interfaces. Every container gets them here: on the default network or on others, at
//! its start, in advance, or when a new agent takes it over.

use std::net::{IpAddr, Ipv4Addr};

use futures::executor::block_on;
use ipnet::IpNet;

use super::interface::{Interface, way_out};
use super::link::Pair;
use super::netns::{Netns, on_thread};
use super::overlay::OverlayPlug;
use super::subnet::container_mac;
use super::{Network, NetworkError, host_end};

/// One interface, and what it is to be connected to.
#[derive(Debug)]
pub(crate) struct Wire {
    pub(super) interface: Interface,
    pub(super) medium: Medium,
    /// That of the host's way out when `None`.
    pub(super) mtu: Option<u32>,
}

#[derive(Debug)]
pub(crate) enum Medium {
    /// A bridge by its index. An `isolated` port reaches no other isolated one.
    Bridge { index: u32, group: Option<u32>, isolated: bool },
    /// A network of the cluster.
    Overlay,
    /// The wire of this interface of the host.
    Macvlan(String),
}

impl Network {
    /// Makes what is missing of the namespace and of these interfaces, and brings them up. The caller holds the container's lock.
    pub(super) async fn wire(&self, container: &str, wires: Vec<Wire>) -> Result<(), NetworkError> {
        let network = self.clone();
        let container = container.to_owned();
        on_thread(move || block_on(network.wire_on_this_thread(&container, &wires))).await
    }

    async fn wire_on_this_thread(&self, container: &str, wires: &[Wire]) -> Result<(), NetworkError> {
        let interfaces: Vec<Interface> = wires.iter().map(|wire| wire.interface.clone()).collect();
        let has_ipv6 = interfaces.iter().any(|one| one.ipv6.is_some());
        let (netns, is_new) = Netns::ensure(&self.netns_path(container), has_ipv6)?;
        for wire in wires {
            self.make_interface(wire, &netns, is_new).await?;
        }
        set_up(&netns, &interfaces)
    }

    /// The interface of a container that has this address on the default network, whose id is `network`, and asks for nothing.
    pub(super) fn default_interface(&self, container: &str, address: Ipv4Addr, network: &str) -> Interface {
        let endpoint = self.endpoint(container, address);
        Interface {
            network: network.to_owned(),
            name: "eth0".to_owned(),
            host_end: Some(host_end(container)),
            mac: container_mac(address),
            ipv4: ipnet::Ipv4Net::new(address, endpoint.prefix).ok(),
            ipv6: endpoint.ipv6,
            gateway_ipv4: Some(endpoint.gateway),
            gateway_ipv6: endpoint.gateway_ipv6,
            link_local: Vec::new(),
            priority: 0,
        }
    }

    /// The default network's bridge, which is made again if somebody deleted it.
    pub(super) async fn default_medium(&self) -> Result<Medium, NetworkError> {
        Ok(Medium::Bridge { index: self.default_bridge().await?, group: None, isolated: false })
    }

    async fn make_interface(&self, wire: &Wire, netns: &Netns, is_new: bool) -> Result<(), NetworkError> {
        let Wire { interface, medium, mtu } = wire;
        let links = &self.inner.links;
        if let Medium::Macvlan(parent) = medium {
            return links.create_macvlan(interface, parent, *mtu, netns.descriptor()).await;
        }
        let name = &interface.host_end.clone().unwrap_or_default();
        let mut is_there = self.link_index(name).is_some();
        if is_there && is_new {
            // The other end is in a namespace that nobody can enter any more. Its address stays with the container.
            links.delete(std::slice::from_ref(name)).await?;
            is_there = false;
        }
        let mtu = if mtu.is_none() && !is_there { links.mtu().await } else { *mtu };
        match *medium {
            Medium::Bridge { index, group, isolated } => {
                if !is_there {
                    let address = interface.ipv4.map(|net| net.addr());
                    let peer = &interface.name;
                    let pair = Pair { name, bridge: index, address, peer, mac: interface.mac, mtu, group };
                    links.create_pair(&pair, netns.descriptor()).await?;
                }
                links.set_up_port(name, isolated).await
            }
            Medium::Overlay if !is_there => {
                let addresses = interface
                    .addresses()
                    .filter_map(|(address, prefix)| IpNet::new(address, prefix).ok())
                    .collect();
                let wanted =
                    OverlayPlug { interface: interface.name.clone(), mac: interface.mac, addresses, mtu };
                wanted.plug(name, netns, self.overlay().mtu().await)
            }
            _ => Ok(()),
        }
    }
}

/// Brings the interfaces up inside, with their addresses and the way out.
fn set_up(netns: &Netns, interfaces: &[Interface]) -> Result<(), NetworkError> {
    if interfaces.iter().any(|one| one.ipv6.is_some()) {
        netns.set_ipv6(interfaces.iter().map(|one| (one.name.as_str(), one.ipv6.is_some())))?;
    }
    netns.set_up("lo", [])?;
    for interface in interfaces.iter().filter(|one| !one.is_routed()) {
        netns.set_up(&interface.name, interface.all_addresses())?;
    }
    let ways = [
        way_out(interfaces, |one| one.gateway_ipv4.map(IpAddr::from)),
        way_out(interfaces, |one| one.gateway_ipv6.map(IpAddr::from)),
    ];
    for gateway in ways.into_iter().flatten() {
        netns.route_by(gateway)?;
    }
    Ok(())
}
