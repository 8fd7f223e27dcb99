//! A container's place on an overlay network: a pair of interfaces whose host end carries nothing but this container. Both
//! sides know the other's hardware address from the start, so neither ever asks for it and nobody can answer falsely.

use std::net::IpAddr;

use ipnet::IpNet;
use rtnetlink::{
    LinkUnspec,
    packet_route::{
        RouteNetlinkMessage,
        route::{RouteAddress, RouteAttribute, RouteMessage, RouteScope, RouteType},
    },
};

use super::{
    device,
    entry::{Family, MAIN},
    message::{self, OURS},
};
use crate::{
    error::NetworkError,
    link::veth,
    netns::Netns,
    route_socket::{RouteSocket, Step, up},
};

/// Smaller than that of routes to other nodes.
const METRIC: u32 = 10;
/// First octets of the hardware address of a host end; the last ones are those of the container's.
const HOST_MARK: [u8; 2] = [0x06, 0x74];

/// How a container is to be on an overlay network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OverlayPlug {
    /// Name of the interface in the container.
    pub interface: String,
    /// Its hardware address.
    pub mac: [u8; 6],
    /// Its addresses, at most one of each family, with the ranges of the network that they are in.
    pub addresses: Vec<IpNet>,
    /// Largest packet, in bytes; what fits into the tunnel when `None`.
    pub mtu: Option<u32>,
}

impl OverlayPlug {
    /// The hardware address of the host's end.
    fn host_mac(&self) -> [u8; 6] {
        let [_, _, last @ ..] = self.mac;
        let [a, b] = HOST_MARK;
        let [c, d, e, f] = last;
        [a, b, c, d, e, f]
    }

    /// Makes both ends with all that leads over them; `name` is the host's. Can be repeated. Blocking.
    pub(crate) fn plug(&self, name: &str, netns: &Netns, max_mtu: u32) -> Result<(), NetworkError> {
        let host = RouteSocket::open()?;
        if host.index(name).is_err() {
            let mtu = self.mtu.map_or(max_mtu, |wanted| wanted.min(max_mtu));
            let peer = LinkUnspec::new_with_name(&self.interface).address(self.mac.to_vec()).mtu(mtu);
            let pair = veth(name, peer, netns.descriptor()).address(self.host_mac().to_vec()).mtu(mtu);
            host.tell(vec![Step(
                "create a container's interface",
                RouteNetlinkMessage::NewLink(pair.build()),
            )])?;
        }
        device::settings(name)?;
        if self.addresses.iter().any(|address| address.addr().is_ipv6()) {
            netns.set_ipv6([(self.interface.as_str(), true)])?;
        }
        let outer = host.index(name)?;
        let inner = netns.inside.index(&self.interface)?;
        let step = |message| Step("set up the routes of a container's interface", message);
        let mut on_host = Vec::new();
        let mut inside = vec![up("lo"), up(&self.interface)];
        for address in &self.addresses {
            let own = address.addr();
            let gateway = super::gateway(*address);
            on_host.extend([neighbour(outer, own, self.mac), route(outer, own.into(), None)].map(step));
            inside.extend(
                [
                    RouteNetlinkMessage::NewAddress(message::address(inner, own)),
                    neighbour(inner, gateway, self.host_mac()),
                    route(inner, gateway.into(), None),
                    route(inner, address.trunc(), Some(gateway)),
                ]
                .map(step),
            );
        }
        host.tell(vec![up(name)])?;
        netns.inside.tell(inside)?;
        host.tell(on_host)
    }
}

fn neighbour(index: u32, address: IpAddr, mac: [u8; 6]) -> RouteNetlinkMessage {
    RouteNetlinkMessage::NewNeighbour(message::static_neighbour(index, address, mac))
}

fn route(index: u32, destination: IpNet, gateway: Option<IpAddr>) -> RouteNetlinkMessage {
    let mut message = RouteMessage::default();
    message.header.address_family = message::wire(Family::of(destination.addr()));
    message.header.destination_prefix_length = destination.prefix_len();
    message.header.protocol = OURS;
    message.header.kind = RouteType::Unicast;
    message.header.scope = if gateway.is_some() { RouteScope::Universe } else { RouteScope::Link };
    message.attributes = vec![
        RouteAttribute::Table(MAIN),
        RouteAttribute::Destination(RouteAddress::from(destination.addr())),
        RouteAttribute::Oif(index),
        RouteAttribute::Priority(METRIC),
    ];
    message.attributes.extend(gateway.map(|gateway| RouteAttribute::Gateway(RouteAddress::from(gateway))));
    RouteNetlinkMessage::NewRoute(message)
}
