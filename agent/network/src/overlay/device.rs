//! The interfaces of overlay networks on a host: the tunnel to the other nodes and the one that has the gateways' addresses.
//! Those of the last agent are taken over as they are unless they differ from what is wanted.

use std::{io::ErrorKind, net::IpAddr};

use futures::TryStreamExt;
use rtnetlink::{
    LinkBridge, LinkMessageBuilder, LinkUnspec, LinkVxlan,
    packet_route::{
        address::AddressAttribute,
        link::{InfoData, InfoVxlan, LinkAttribute, LinkInfo, LinkMessage},
    },
};

use super::entry::node_mac;
use crate::{connection::Connection, error::NetworkError, link::request, sysctl};

/// The VXLAN device.
pub(super) const TUNNEL: &str = "rsvx0";
/// The device whose packets are encrypted on their way.
pub(super) const ENCRYPTED: &str = "rswg0";
/// A bridge without ports, which every kernel that runs containers has, unlike dummy interfaces.
const GATEWAYS: &str = "rsgw0";
/// The network identifier in VXLAN's header: one for all networks, since they are told apart by their addresses.
const VNI: u32 = 4096;
/// What VXLAN adds to a packet: Ethernet, its own header, UDP and the outer IP header.
const OVERHEAD_V4: u32 = 50;
const OVERHEAD_V6: u32 = 70;
/// Of an interface whose MTU is not known.
const ETHERNET: u32 = 1500;

/// What the tunnel is to be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Tunnel {
    pub(super) own: u16,
    pub(super) data_address: IpAddr,
    pub(super) port: u16,
}

/// The interface with the gateways' addresses: its index.
pub(super) async fn ensure_gateways(connection: &Connection) -> Result<u32, NetworkError> {
    if let Some(link) = connection.find(GATEWAYS).await? {
        return Ok(link.header.index);
    }
    let message = LinkMessageBuilder::<LinkBridge>::new(GATEWAYS).up().build();
    let add = connection.handle.link().add(message).execute();
    request(|| format!("create interface '{GATEWAYS}'"), add).await?;
    connection.index(GATEWAYS).await
}

/// The interface to the other nodes: its index and MTU.
pub(super) async fn ensure_tunnel(
    connection: &Connection,
    wanted: Tunnel,
) -> Result<(u32, u32), NetworkError> {
    let (local, mtu) = underlay(connection, wanted.data_address).await?;
    let mut found = connection.find(TUNNEL).await?;
    if let Some(link) =
        found.take_if(|link| !leads_from(link, local.then_some(wanted.data_address), wanted.port))
    {
        let delete = connection.handle.link().del(link.header.index).execute();
        request(|| format!("remove interface '{TUNNEL}' to recreate it"), delete).await?;
    }
    let mac = LinkAttribute::Address(node_mac(wanted.own).to_vec());
    let has_mac = found.as_ref().is_some_and(|link| link.attributes.contains(&mac));
    let index = match found {
        Some(link) => link.header.index,
        None => {
            let mut message = LinkVxlan::new(TUNNEL, VNI).port(wanted.port).learning(false);
            message = match wanted.data_address {
                IpAddr::V4(address) if local => message.local(address),
                IpAddr::V6(address) if local => message.local6(address),
                _ => message,
            };
            let add = connection.handle.link().add(message.build()).execute();
            let made =
                request(|| format!("create interface '{TUNNEL}' for UDP port {}", wanted.port), add).await;
            if let Err(error) = made {
                return Err(explained(connection, wanted.port, error).await);
            }
            connection.index(TUNNEL).await?
        }
    };
    let mut set = LinkUnspec::new_with_index(index).mtu(mtu).up();
    if !has_mac {
        // Only then: the kernel forgets all next hops, be it the same address.
        set = set.append_extra_attribute(mac);
    }
    let set = set.build();
    request(|| format!("set up interface '{TUNNEL}'"), connection.handle.link().set(set).execute()).await?;
    settings(TUNNEL)?;
    Ok((index, mtu))
}

/// The error, or who is in the way: a host has each identifier once for a port, and others like ours (Calico, Swarm).
async fn explained(connection: &Connection, port: u16, error: NetworkError) -> NetworkError {
    let NetworkError::Link { source, .. } = &error else { return error };
    if source.kind() != ErrorKind::AlreadyExists {
        return error;
    }
    let links: Vec<LinkMessage> =
        connection.handle.link().get().execute().try_collect().await.unwrap_or_default();
    let is_rival = |link: &&LinkMessage| {
        vxlan(link)
            .is_some_and(|data| data.contains(&InfoVxlan::Id(VNI)) && data.contains(&InfoVxlan::Port(port)))
    };
    let rival = links.iter().find(is_rival).and_then(|link| {
        link.attributes.iter().find_map(|attribute| match attribute {
            LinkAttribute::IfName(name) => Some(name.clone()),
            _ => None,
        })
    });
    let action = format!(
        "create interface '{TUNNEL}': interface '{}' has VXLAN identifier {VNI} on UDP port {port}; start \
         the agents of all nodes with another --data-port",
        rival.as_deref().unwrap_or("of another program")
    );
    NetworkError::Link { action, source: ErrorKind::AlreadyExists.into() }
}

/// What the kernel says of a VXLAN interface.
fn vxlan(link: &LinkMessage) -> Option<&Vec<InfoVxlan>> {
    let infos = link.attributes.iter().find_map(|attribute| match attribute {
        LinkAttribute::LinkInfo(infos) => Some(infos),
        _ => None,
    });
    infos.into_iter().flatten().find_map(|info| match info {
        LinkInfo::Data(InfoData::Vxlan(data)) => Some(data),
        _ => None,
    })
}

/// Sets up the device of an open tunnel: its index.
pub(super) async fn set_up_encrypted(connection: &Connection, mtu: u32) -> Result<u32, NetworkError> {
    let index = connection.index(ENCRYPTED).await?;
    let set = LinkUnspec::new_with_index(index).mtu(mtu).up().build();
    request(|| format!("set up interface '{ENCRYPTED}'"), connection.handle.link().set(set).execute())
        .await?;
    Ok(index)
}

/// Removes all of them, and with them all that leads over them.
pub(super) async fn remove(connection: &Connection) -> Result<(), NetworkError> {
    for name in [TUNNEL, ENCRYPTED, GATEWAYS] {
        if let Some(link) = connection.find(name).await? {
            let delete = connection.handle.link().del(link.header.index).execute();
            request(|| format!("remove interface '{name}'"), delete).await?;
        }
    }
    Ok(())
}

/// What an interface needs that tasks or other nodes are behind.
pub(super) fn settings(interface: &str) -> Result<(), NetworkError> {
    // Answers to what the host itself sent from 127.0.0.1 to a published port come back by it.
    sysctl::ensure(&format!("net/ipv4/conf/{interface}/route_localnet"), "1")?;
    // Clients of published ports are behind other nodes, though the route to them is another one, or none. A host that
    // filters by the way back does so on each interface: then any way will do.
    let filters = std::fs::read_to_string("/proc/sys/net/ipv4/conf/all/rp_filter");
    let filters = filters.is_ok_and(|value| value.trim() != "0");
    sysctl::ensure(&format!("net/ipv4/conf/{interface}/rp_filter"), if filters { "2" } else { "0" })
}

/// Whether the address is this host's, and what fits into a packet of the tunnel.
async fn underlay(connection: &Connection, data_address: IpAddr) -> Result<(bool, u32), NetworkError> {
    let addresses = connection.handle.address().get().set_address_filter(data_address).execute();
    let addresses: Vec<_> = request(|| "list addresses".to_owned(), addresses.try_collect()).await?;
    let has = |attribute: &AddressAttribute| {
        matches!(attribute, AddressAttribute::Local(address) | AddressAttribute::Address(address)
            if *address == data_address)
    };
    let owner = addresses.iter().find(|message| message.attributes.iter().any(has));
    let mtu = match owner {
        Some(message) => {
            let get = connection.handle.link().get().match_index(message.header.index).execute();
            let links: Vec<_> = request(|| "look up an interface".to_owned(), get.try_collect()).await?;
            links.iter().flat_map(|link| &link.attributes).find_map(|attribute| match attribute {
                LinkAttribute::Mtu(mtu) => Some(*mtu),
                _ => None,
            })
        }
        // Translated on the way to this host.
        None => None,
    };
    let overhead = if data_address.is_ipv4() { OVERHEAD_V4 } else { OVERHEAD_V6 };
    Ok((owner.is_some(), mtu.unwrap_or(ETHERNET).saturating_sub(overhead)))
}

/// Whether it is the tunnel that is wanted; address and port can not be changed later.
fn leads_from(link: &LinkMessage, address: Option<IpAddr>, port: u16) -> bool {
    let Some(data) = vxlan(link) else { return false };
    let local = data.iter().find_map(|info| match info {
        InfoVxlan::Local(address) => Some(IpAddr::V4(*address)),
        InfoVxlan::Local6(address) => Some(IpAddr::V6(*address)),
        _ => None,
    });
    local.filter(|local| !local.is_unspecified()) == address
        && data.contains(&InfoVxlan::Port(port))
        && data.contains(&InfoVxlan::Id(VNI))
}
