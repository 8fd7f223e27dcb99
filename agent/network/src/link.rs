//! The host side: the bridge, the host ends of containers' pairs, and their removal in batches. Speaks rtnetlink in
//! the network namespace of the thread that opened it.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::os::fd::{AsRawFd, BorrowedFd};
use std::time::Instant;

use futures::{StreamExt, TryStreamExt, future};
use ipnet::IpNet;
use rtnetlink::packet_route::address::AddressAttribute;
use rtnetlink::packet_route::link::{
    InfoData, InfoKind, InfoPortKind, InfoVeth, LinkAttribute, LinkInfo, LinkMessage,
};
use rtnetlink::{Handle, LinkBridge, LinkBridgePort, LinkMessageBuilder, LinkUnspec, LinkVeth};

use super::connection::Connection;
use super::error::NetworkError;
use super::subnet::{Subnet, address_of_host_mac, container_mac, host_mac};
use crate::connection::{is_gone, request};

/// What was found last, and when.
pub(super) type Uplink = tokio::sync::Mutex<Option<(Instant, Option<u32>)>>;

/// The interface group of links that are about to be deleted. Deleting a group waits for the kernel's readers
/// once, not once per link; only links that are condemned anyway are ever put in it.
const CONDEMNED: u32 = 0x5244_5354;
/// What the host end of every pair of ours is called, before the first twelve characters of the id.
pub(crate) const HOST_PREFIX: &str = "rs";

/// A pair as it is to be: the host end up and on a bridge, the other in a container.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Pair<'a> {
    /// Name of the host end.
    pub(super) name: &'a str,
    /// Index of the bridge.
    pub(super) bridge: u32,
    /// The container's address, which the host end carries in its own hardware address.
    pub(super) address: Option<Ipv4Addr>,
    /// Name of the other end.
    pub(super) peer: &'a str,
    /// Hardware address of the other end.
    pub(super) mac: [u8; 6],
    /// Largest packet, in bytes; the kernel's choice when `None`.
    pub(super) mtu: Option<u32>,
    /// The interface group of the host end, if it is in one.
    pub(super) group: Option<u32>,
}

/// Success when the kernel says that the object is not there.
fn gone_is_fine(result: Result<(), NetworkError>) -> Result<(), NetworkError> {
    match result {
        Err(NetworkError::Link { source, .. }) if is_gone(&source) => Ok(()),
        other => other,
    }
}

/// The links of the host.
#[derive(Debug)]
pub(crate) struct Links {
    connection: Connection,
    /// Held while a table is listed: the kernel lists one at a time for each socket. What was found last, and since when
    /// it was looked for, is for those who waited.
    pub(super) routed: tokio::sync::Mutex<Option<(Instant, Vec<HostRoute>)>>,
    pub(super) uplink: Uplink,
}

impl Links {
    pub(super) fn open() -> Result<Self, NetworkError> {
        let connection = Connection::open()
            .map_err(|source| NetworkError::Link { action: "open a netlink socket".into(), source })?;
        Ok(Self { connection, routed: Default::default(), uplink: Default::default() })
    }

    pub(super) fn handle(&self) -> &Handle {
        &self.connection.handle
    }

    /// The index of the interface of this name.
    pub(super) async fn index(&self, name: &str) -> Result<u32, NetworkError> {
        self.connection.index(name).await
    }

    /// Makes the bridge with its address, or takes over the one that is there; its index.
    pub(super) async fn ensure_bridge(&self, name: &str, subnet: Subnet) -> Result<u32, NetworkError> {
        let found = self.connection.find(name).await?;
        if let Some(link) = &found {
            refuse_unless_bridge(name, link)?;
        }
        let found = found.map(|link| link.header.index);
        self.refuse_overlap(found, subnet).await?;
        let index = match found {
            Some(index) => index,
            None => self.create_bridge(name, subnet).await?,
        };
        let up = self.handle().link().set(LinkUnspec::new_with_index(index).up().build());
        request(|| format!("bring bridge '{name}' up"), up.execute()).await?;
        let gateway = IpAddr::V4(subnet.gateway());
        let address = self.handle().address().add(index, gateway, subnet.prefix()).replace();
        request(|| format!("add address {gateway} to bridge '{name}'"), address.execute()).await?;
        Ok(index)
    }

    async fn create_bridge(&self, name: &str, subnet: Subnet) -> Result<u32, NetworkError> {
        // With an address of its own the bridge does not take over that of a port that comes or goes.
        let mac = container_mac(subnet.gateway()).to_vec();
        let message = LinkMessageBuilder::<LinkBridge>::new(name).address(mac).build();
        request(|| format!("create bridge '{name}'"), self.handle().link().add(message).execute()).await?;
        self.connection.index(name).await
    }

    async fn refuse_overlap(&self, bridge: Option<u32>, subnet: Subnet) -> Result<(), NetworkError> {
        match self.own_address(bridge, |address| subnet.contains(address)).await? {
            Some((address, link)) => {
                Err(NetworkError::SubnetTaken { subnet: subnet.to_string(), address, link })
            }
            None => Ok(()),
        }
    }

    /// The addresses of IPv4 of an interface; none when it is not there.
    pub(super) async fn addresses_of(&self, name: &str) -> Result<Vec<Ipv4Addr>, NetworkError> {
        let Some(link) = self.connection.find(name).await? else { return Ok(Vec::new()) };
        let get = self.handle().address().get().set_link_index_filter(link.header.index).execute();
        let messages: Vec<_> =
            request(|| format!("list the addresses of '{name}'"), get.try_collect()).await?;
        let address = |attribute: &AddressAttribute| match attribute {
            AddressAttribute::Local(IpAddr::V4(address)) => Some(*address),
            _ => None,
        };
        // Kernels before 5.0 list those of all interfaces.
        let own = messages.iter().filter(|message| message.header.index == link.header.index);
        Ok(own.flat_map(|message| &message.attributes).filter_map(address).collect())
    }

    /// An address of IPv4 that this host has, on another interface than this one, and the interface.
    pub(super) async fn own_address(
        &self,
        but: Option<u32>,
        is_wanted: impl Fn(Ipv4Addr) -> bool,
    ) -> Result<Option<(Ipv4Addr, String)>, NetworkError> {
        // The kernel lists one table at a time for each socket.
        let _listing = self.routed.lock().await;
        let mut found = None;
        let mut addresses = self.handle().address().get().execute();
        while let Some(message) = addresses.next().await {
            let message = request(|| "list addresses".into(), future::ready(message)).await?;
            let inside = message.attributes.iter().find_map(|attribute| match attribute {
                AddressAttribute::Local(IpAddr::V4(address)) if is_wanted(*address) => Some(*address),
                _ => None,
            });
            if let Some(address) = inside.filter(|_| Some(message.header.index) != but) {
                let label = message.attributes.iter().find_map(|attribute| match attribute {
                    AddressAttribute::Label(label) => Some(label.clone()),
                    _ => None,
                });
                let link = label.unwrap_or_else(|| format!("index {}", message.header.index));
                found.get_or_insert((address, link));
            }
        }
        Ok(found)
    }

    /// Host ends on the bridge: name, and the address of the container on the other side. Those of this subnet that
    /// are on no bridge, since somebody deleted it, are put on this one.
    pub(super) async fn host_ends(
        &self,
        bridge: u32,
        subnet: Subnet,
    ) -> Result<Vec<(String, Ipv4Addr)>, NetworkError> {
        let dump = self.handle().link().get().execute().try_collect::<Vec<_>>();
        let links = request(|| "list interfaces".into(), dump).await?;
        let mut found = Vec::new();
        for end in links.iter().filter_map(host_end) {
            let is_stray = end.bridge.is_none() && subnet.contains(end.address);
            if is_stray {
                self.put_on_bridge(&end.name, bridge).await?;
            }
            if is_stray || end.bridge == Some(bridge) {
                found.push((end.name, end.address));
            }
        }
        Ok(found)
    }

    /// Whether the bridge is still the one with this index.
    pub(super) async fn has_bridge(&self, name: &str, bridge: u32) -> Result<bool, NetworkError> {
        Ok(self.connection.find(name).await?.is_some_and(|link| link.header.index == bridge))
    }

    pub(super) async fn put_on_bridge(&self, name: &str, bridge: u32) -> Result<(), NetworkError> {
        let set = self.handle().link().set(LinkUnspec::new_with_name(name).controller(bridge).up().build());
        request(|| format!("attach interface '{name}' to the bridge"), set.execute()).await?;
        self.set_up_port(name, false).await
    }

    /// Makes a pair in one message: the host end up and on the bridge, the other born as `eth0` in the
    /// container's namespace (moving it there afterwards would cost 40 times as much).
    pub(super) async fn create_pair(
        &self,
        pair: &Pair<'_>,
        netns: BorrowedFd<'_>,
    ) -> Result<(), NetworkError> {
        let Pair { name, mtu, .. } = *pair;
        let mut peer = LinkUnspec::new_with_name(pair.peer).address(pair.mac.to_vec());
        if let Some(mtu) = mtu {
            peer = peer.mtu(mtu);
        }
        let mut host = veth(name, peer, netns).controller(pair.bridge).up();
        if let Some(address) = pair.address {
            host = host.address(host_mac(address).to_vec());
        }
        if let Some(group) = pair.group {
            host = host.link_group(group);
        }
        if let Some(mtu) = mtu {
            host = host.mtu(mtu);
        }
        let message = host.build();
        request(|| format!("create interface '{name}'"), self.handle().link().add(message).execute()).await
    }

    /// Lets the bridge send a packet back out of the port it came from. Where bridged packets pass the packet
    /// filter (Docker turns that on for the whole host) a container needs it to reach its own published port.
    /// An `isolated` port of the bridge reaches no other isolated one.
    pub(super) async fn set_up_port(&self, name: &str, isolated: bool) -> Result<(), NetworkError> {
        let port = LinkMessageBuilder::<LinkBridgePort>::default()
            .name(name)
            .set_port_kind(InfoPortKind::Bridge)
            .hairpin(true)
            .isolated(isolated)
            .build();
        let set = self.handle().link().set_port(port);
        request(|| format!("set up bridge port '{name}'"), set.execute()).await
    }

    /// Deletes these links, and with them their other ends, in one operation of the kernel. Links that are gone
    /// already count as deleted. With no names it deletes what an agent that died had condemned.
    pub(super) async fn delete(&self, names: &[String]) -> Result<(), NetworkError> {
        let condemn = names.iter().map(|name| async move {
            let message = LinkUnspec::new_with_name(name).link_group(CONDEMNED).build();
            let set = self.handle().link().set(message).execute();
            gone_is_fine(request(|| format!("mark interface '{name}' for deletion"), set).await)
        });
        future::try_join_all(condemn).await?;
        let message = LinkMessageBuilder::<LinkUnspec>::default().link_group(CONDEMNED).build();
        let delete = self.handle().link().del_with_message(message).execute();
        gone_is_fine(request(|| format!("delete {} interfaces", names.len()), delete).await)
    }

    /// Deletes the bridge.
    pub(super) async fn delete_bridge(&self, name: &str, index: u32) -> Result<(), NetworkError> {
        let delete = self.handle().link().del(index).execute();
        gone_is_fine(request(|| format!("delete bridge '{name}'"), delete).await)
    }
}

/// A veth pair whose `peer` is born in a container's namespace.
pub(super) fn veth(
    name: &str,
    peer: LinkMessageBuilder<LinkUnspec>,
    netns: BorrowedFd<'_>,
) -> LinkMessageBuilder<LinkVeth> {
    // Otherwise the kernel makes a queue for each processor, and takes all but one away again.
    let peer = peer
        .setns_by_fd(netns.as_raw_fd())
        .append_extra_attribute(LinkAttribute::NumTxQueues(1))
        .append_extra_attribute(LinkAttribute::NumRxQueues(1));
    LinkMessageBuilder::<LinkVeth>::new_with_info_kind(InfoKind::Veth)
        .name(name)
        .append_extra_attribute(LinkAttribute::NumTxQueues(1))
        .append_extra_attribute(LinkAttribute::NumRxQueues(1))
        .set_info_data(InfoData::Veth(InfoVeth::Peer(peer.build())))
}

fn refuse_unless_bridge(name: &str, link: &LinkMessage) -> Result<(), NetworkError> {
    let is_bridge = link.attributes.iter().any(|attribute| match attribute {
        LinkAttribute::LinkInfo(info) => info.contains(&LinkInfo::Kind(InfoKind::Bridge)),
        _ => false,
    });
    if is_bridge {
        return Ok(());
    }
    let action = format!("use interface '{name}' as the bridge: it is not a bridge");
    Err(NetworkError::Link { action, source: io::ErrorKind::AlreadyExists.into() })
}

/// The host end of a container's pair.
struct HostEnd {
    name: String,
    /// Of the container on the other side.
    address: Ipv4Addr,
    bridge: Option<u32>,
}

fn host_end(link: &LinkMessage) -> Option<HostEnd> {
    let bridge = link.attributes.iter().find_map(|attribute| match attribute {
        LinkAttribute::Controller(index) => Some(*index),
        _ => None,
    });
    let name = link.attributes.iter().find_map(|attribute| match attribute {
        LinkAttribute::IfName(name) if name.starts_with(HOST_PREFIX) => Some(name.clone()),
        _ => None,
    })?;
    let address = link.attributes.iter().find_map(|attribute| match attribute {
        LinkAttribute::Address(mac) => address_of_host_mac(mac),
        _ => None,
    })?;
    Some(HostEnd { name, address, bridge })
}

#[derive(Debug, Clone)]
pub(crate) struct HostRoute {
    pub(crate) destination: IpNet,
    pub(crate) is_overlay: bool,
}
