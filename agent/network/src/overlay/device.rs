//! The interfaces of overlay networks on a host: those of VXLAN to the other nodes, and the one that has the gateways' addresses.
//! Those of the last agent are taken over as they are unless they differ from what is wanted.

use std::io::ErrorKind;
use std::net::IpAddr;

use futures::TryStreamExt;
use rtnetlink::packet_route::address::AddressAttribute;
use rtnetlink::packet_route::link::{InfoData, InfoVxlan, LinkAttribute, LinkInfo, LinkMessage};
use rtnetlink::{LinkBridge, LinkMessageBuilder, LinkUnspec, LinkVxlan};

use super::entry::node_mac;
use super::paths::{ETHERNET_MTU, IPV6_EXTRA, VXLAN_OVERHEAD};
use super::state::MIN_IPV6_MTU;
use super::underlay::Underlay;
use crate::connection::{Connection, request};
use crate::error::NetworkError;
use crate::sysctl;
use crate::vxlan::{PLAIN, PLAIN_VNI, TUNNELLED, TUNNELLED_VNI};

/// They have two names, so that routes can move from one to the other without a gap.
pub(super) const USERSPACE_WIREGUARD: &str = "rswg0";
pub(super) const KERNEL_WIREGUARD: &str = "rswg1";
/// A bridge without ports, which every kernel that runs containers has, unlike dummy interfaces.
pub(super) const GATEWAYS: &str = "rsgw0";

/// What a VXLAN interface is to be.
#[derive(Debug, Clone, Copy)]
pub(super) struct Vxlan {
    name: &'static str,
    id: u32,
    /// The source of its packets; `None`: that of their route.
    local: Option<IpAddr>,
    mtu: u32,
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

impl Vxlan {
    /// `local_mtu` is `None` for an address that is translated on the way to this host.
    pub(super) fn plain(address: IpAddr, local_mtu: Option<u32>) -> Self {
        let overhead = VXLAN_OVERHEAD + if address.is_ipv6() { IPV6_EXTRA } else { 0 };
        let mtu = local_mtu.unwrap_or(ETHERNET_MTU).saturating_sub(overhead).max(MIN_IPV6_MTU);
        Self { name: PLAIN, id: PLAIN_VNI, local: local_mtu.map(|_| address), mtu }
    }

    pub(super) fn tunnelled(outer_mtu: u32) -> Self {
        Self { name: TUNNELLED, id: TUNNELLED_VNI, local: None, mtu: outer_mtu - VXLAN_OVERHEAD }
    }

    /// Makes or adopts it: its index.
    pub(super) async fn ensure(
        self,
        connection: &Connection,
        underlay: &Underlay,
    ) -> Result<u32, NetworkError> {
        let name = self.name;
        let mut found = connection.find(name).await?;
        if found.take_if(|link| !self.matches(link, underlay.port)).is_some() {
            remove(connection, &[name]).await?;
        }
        let mac = LinkAttribute::Address(node_mac(underlay.own).to_vec());
        let has_other_mac = found.as_ref().is_some_and(|link| !link.attributes.contains(&mac));
        let index = match found {
            Some(link) => link.header.index,
            None => self.create(connection, underlay).await?,
        };
        let mut set = LinkUnspec::new_with_index(index).mtu(self.mtu).up();
        if has_other_mac {
            // Only then: the kernel forgets all next hops, be it the same address.
            set = set.append_extra_attribute(mac);
        }
        let set = connection.handle.link().set(set.build()).execute();
        request(|| format!("set up interface '{name}' on UDP port {}", underlay.port), set).await?;
        settings(name)?;
        Ok(index)
    }

    async fn create(self, connection: &Connection, underlay: &Underlay) -> Result<u32, NetworkError> {
        // udev replaces a hardware address that the kernel has chosen.
        let message = LinkVxlan::new(self.name, self.id)
            .port(underlay.port)
            .learning(false)
            .address(node_mac(underlay.own).to_vec());
        let message = match self.local {
            Some(IpAddr::V4(address)) => message.local(address),
            Some(IpAddr::V6(address)) => message.local6(address),
            None => message,
        };
        let add = connection.handle.link().add(message.build()).execute();
        match request(|| format!("create interface '{}' for UDP port {}", self.name, underlay.port), add)
            .await
        {
            Ok(()) => connection.index(self.name).await,
            Err(error) => Err(explained(connection, self, underlay.port, error).await),
        }
    }

    /// Whether it is this link; address and port cannot be changed later.
    fn matches(self, link: &LinkMessage, port: u16) -> bool {
        let Some(data) = vxlan(link) else { return false };
        let local = data.iter().find_map(|info| match info {
            InfoVxlan::Local(address) => Some(IpAddr::V4(*address)),
            InfoVxlan::Local6(address) => Some(IpAddr::V6(*address)),
            _ => None,
        });
        local.filter(|local| !local.is_unspecified()) == self.local
            && data.contains(&InfoVxlan::Port(port))
            && data.contains(&InfoVxlan::Id(self.id))
    }
}

/// The error, or who is in the way: a host has each identifier once for a port, and others like ours (Calico, Swarm).
async fn explained(
    connection: &Connection,
    Vxlan { name, id, .. }: Vxlan,
    port: u16,
    error: NetworkError,
) -> NetworkError {
    let NetworkError::Link { source, .. } = &error else { return error };
    if source.kind() != ErrorKind::AlreadyExists {
        return error;
    }
    let links: Vec<LinkMessage> =
        connection.handle.link().get().execute().try_collect().await.unwrap_or_default();
    let is_rival = |link: &&LinkMessage| {
        vxlan(link)
            .is_some_and(|data| data.contains(&InfoVxlan::Id(id)) && data.contains(&InfoVxlan::Port(port)))
    };
    let rival = links.iter().find(is_rival).and_then(|link| {
        link.attributes.iter().find_map(|attribute| match attribute {
            LinkAttribute::IfName(name) => Some(name.clone()),
            _ => None,
        })
    });
    let action = format!(
        "create interface '{name}': interface '{}' has VXLAN identifier {id} on UDP port {port}; start \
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

/// Removes those of these interfaces that exist, and with them all that leads over them.
pub(super) async fn remove(connection: &Connection, names: &[&str]) -> Result<(), NetworkError> {
    for name in names {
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

/// The MTU of the interface with this address; `None` if it is not this host's.
pub(super) async fn mtu_at(
    connection: &Connection,
    data_address: IpAddr,
) -> Result<Option<u32>, NetworkError> {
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
    Ok(mtu)
}
