//! A container's place on an overlay network: a pair of interfaces whose host end carries nothing but this container. Both
//! sides know the other's hardware address from the start, so neither ever asks for it and nobody can answer falsely.

use std::{
    io,
    net::IpAddr,
    os::fd::{AsFd, AsRawFd, BorrowedFd},
};

use ipnet::IpNet;
use rtnetlink::{
    Handle, LinkMessageBuilder, LinkUnspec, LinkVeth,
    packet_core::{NLM_F_ACK, NLM_F_CREATE, NLM_F_REPLACE, NLM_F_REQUEST, NetlinkMessage},
    packet_route::{
        RouteNetlinkMessage,
        link::{InfoData, InfoKind, InfoVeth},
        route::{RouteAddress, RouteAttribute, RouteMessage, RouteScope, RouteType},
    },
};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use super::{
    device,
    entry::{Family, MAIN},
    kernel::send,
    message::{self, OURS},
};
use crate::{
    error::NetworkError,
    link::{Connection, request},
    netns::on_thread,
    sysctl,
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
}

/// Makes both ends with all that leads over them. Can be repeated.
pub(super) async fn plug(
    host: &Connection,
    name: &str,
    netns: BorrowedFd<'_>,
    plug: &OverlayPlug,
    mtu: u32,
) -> Result<(), NetworkError> {
    if host.find(name).await?.is_none() {
        create(host, name, netns, plug, mtu).await?;
    }
    device::settings(name)?;
    if plug.addresses.iter().any(|address| address.addr().is_ipv6()) {
        let setting = format!("net/ipv6/conf/{}/disable_ipv6", plug.interface);
        within(netns, move || sysctl::ensure(&setting, "0")).await?;
    }
    let inside = within(netns, || Connection::open().map_err(not_entered)).await?;
    let end = plug.host_mac();
    let outer = host.index(name).await?;
    let inner = inside.index(&plug.interface).await?;
    for link in [LinkUnspec::new_with_name("lo"), LinkUnspec::new_with_index(inner)] {
        let up = inside.handle.link().set(link.up().build()).execute();
        request(|| "bring a container's interfaces up".into(), up).await?;
    }
    let mut messages = Vec::new();
    for address in &plug.addresses {
        let own = address.addr();
        let gateway = super::gateway(*address);
        messages.push(RouteNetlinkMessage::NewAddress(message::address(inner, own)));
        messages.push(RouteNetlinkMessage::NewNeighbour(message::static_neighbour(inner, gateway, end)));
        messages.push(route(inner, gateway.into(), None));
        messages.push(route(inner, address.trunc(), Some(gateway)));
    }
    tell(&inside.handle, messages, name).await?;
    let mut messages = Vec::new();
    for address in plug.addresses.iter().map(IpNet::addr) {
        messages.push(RouteNetlinkMessage::NewNeighbour(message::static_neighbour(outer, address, plug.mac)));
        messages.push(route(outer, address.into(), None));
    }
    tell(&host.handle, messages, name).await
}

/// Works in a network namespace.
async fn within<T: Send + 'static>(
    netns: BorrowedFd<'_>,
    work: impl FnOnce() -> Result<T, NetworkError> + Send + 'static,
) -> Result<T, NetworkError> {
    let netns = netns.try_clone_to_owned().map_err(not_entered)?;
    on_thread(move || {
        let kind = Some(LinkNameSpaceType::Network);
        move_into_link_name_space(netns.as_fd(), kind).map_err(|errno| not_entered(errno.into()))?;
        work()
    })
    .await
}

fn not_entered(source: io::Error) -> NetworkError {
    NetworkError::Link { action: "enter a container's network namespace".into(), source }
}

/// In one message: the host end up, the other born in the container's namespace.
async fn create(
    host: &Connection,
    name: &str,
    netns: BorrowedFd<'_>,
    plug: &OverlayPlug,
    mtu: u32,
) -> Result<(), NetworkError> {
    let mtu = plug.mtu.map_or(mtu, |wanted| wanted.min(mtu));
    let peer = LinkUnspec::new_with_name(&plug.interface)
        .address(plug.mac.to_vec())
        .mtu(mtu)
        .setns_by_fd(netns.as_raw_fd())
        .build();
    let pair = LinkMessageBuilder::<LinkVeth>::new_with_info_kind(InfoKind::Veth)
        .name(name)
        .address(plug.host_mac().to_vec())
        .mtu(mtu)
        .up()
        .set_info_data(InfoData::Veth(InfoVeth::Peer(peer)))
        .build();
    request(|| format!("create interface '{name}'"), host.handle.link().add(pair).execute()).await
}

/// One after the other: routes need the addresses before them.
async fn tell(handle: &Handle, messages: Vec<RouteNetlinkMessage>, name: &str) -> Result<(), NetworkError> {
    for inner in messages {
        let mut message = NetlinkMessage::from(inner);
        message.header.flags = NLM_F_REQUEST | NLM_F_ACK | NLM_F_CREATE | NLM_F_REPLACE;
        request(|| format!("set up the routes of interface '{name}'"), send(handle, message)).await?;
    }
    Ok(())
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
