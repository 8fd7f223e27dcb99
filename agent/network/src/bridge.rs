//! The interfaces of the host that networks have: a bridge each, or for macvlan the one that containers' interfaces are
//! on. They are told from others' by the interface group they are born in, which is the number of their engine.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Instant;

use futures::TryStreamExt;
use ipnet::IpNet;
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::link::LinkAttribute;
use rtnetlink::packet_route::route::{RouteAddress, RouteAttribute, RouteMessage, RouteType};
use rtnetlink::{LinkBridge, LinkMessageBuilder, LinkUnspec, RouteMessageBuilder};

use super::error::NetworkError;
use super::link::Links;
use super::route_socket::skip_duplicate_detection;
use super::sysctl;
use crate::connection::request;
use crate::link::HostRoute;

/// The routing table of the host's own addresses.
const LOCAL: u32 = 255;
/// Metric of routes for `::1` by bridges, each with a number of its own: the host's own is before them.
const BEHIND_LOOPBACK: u32 = 4096;

/// A bridge as it is to be.
#[derive(Debug, Clone)]
pub(crate) struct Bridge {
    /// Name of the interface.
    pub(super) name: String,
    /// The interface group that says whose it is.
    pub(super) group: u32,
    /// Largest packet, in bytes; the kernel's choice when `None`.
    pub(super) mtu: Option<u32>,
    /// The host's addresses on it, with the prefixes of the networks.
    pub(super) addresses: Vec<(IpAddr, u8)>,
    /// What it is called on the wire.
    pub(super) mac: [u8; 6],
}

impl Links {
    /// Makes the interface of a network, or gives one that is there what it lacks; answers its index.
    pub(super) async fn ensure_network(&self, bridge: &Bridge, is_there: bool) -> Result<u32, NetworkError> {
        let name = &bridge.name;
        if !is_there {
            let mut message = LinkMessageBuilder::<LinkBridge>::new(name)
                .link_group(bridge.group)
                .address(bridge.mac.to_vec())
                .up();
            if let Some(mtu) = bridge.mtu {
                message = message.mtu(mtu);
            }
            let add = self.handle().link().add(message.build()).execute();
            request(|| format!("create bridge '{name}'"), add).await?;
        }
        let index = self.index(name).await?;
        let setting = bridge.clone();
        let has_ipv6 = bridge.addresses.iter().any(|(address, _)| address.is_ipv6());
        let set = tokio::task::spawn_blocking(move || set_up(&setting.name, has_ipv6));
        set.await.map_err(|_| NetworkError::Stopped)??;
        if is_there {
            let up = self.handle().link().set(LinkUnspec::new_with_index(index).up().build());
            request(|| format!("bring bridge '{name}' up"), up.execute()).await?;
        }
        for (address, prefix) in &bridge.addresses {
            self.add_address(index, name, *address, *prefix).await?;
        }
        if has_ipv6 {
            self.route_loopback6(index, name).await?;
        }
        Ok(index)
    }

    /// Takes the host's address on a bridge away; one that it does not have is fine.
    pub(super) async fn remove_address(
        &self,
        index: u32,
        name: &str,
        address: IpAddr,
        prefix: u8,
    ) -> Result<(), NetworkError> {
        let message = self.handle().address().add(index, address, prefix).message_mut().clone();
        let delete = self.handle().address().del(message).execute();
        match request(|| format!("remove address {address} from bridge '{name}'"), delete).await {
            Err(NetworkError::Link { source, .. }) if source.kind() == ErrorKind::AddrNotAvailable => Ok(()),
            other => other,
        }
    }

    /// Gives the host an address on a bridge; one that it has is fine.
    pub(super) async fn add_address(
        &self,
        index: u32,
        name: &str,
        address: IpAddr,
        prefix: u8,
    ) -> Result<(), NetworkError> {
        let mut add = self.handle().address().add(index, address, prefix).replace();
        skip_duplicate_detection(add.message_mut());
        request(|| format!("add address {address} to bridge '{name}'"), add.execute()).await
    }

    /// Lets answers to connections from `::1` come back over a bridge, as `route_localnet` does for 127.0.0.1: the kernel takes
    /// them in only by an interface that a route for this address names.
    pub(super) async fn route_loopback6(&self, index: u32, name: &str) -> Result<(), NetworkError> {
        let mut route = RouteMessageBuilder::<Ipv6Addr>::new()
            .destination_prefix(Ipv6Addr::LOCALHOST, 128)
            .output_interface(index)
            .table_id(LOCAL)
            .priority(BEHIND_LOOPBACK.saturating_add(index))
            .build();
        route.header.kind = RouteType::Local;
        let add = self.handle().route().add(route).replace().execute();
        request(|| format!("add the route for replies to ::1 on bridge '{name}'"), add).await
    }

    /// Names of the interfaces in this group.
    pub(super) async fn group(&self, group: u32) -> Result<Vec<String>, NetworkError> {
        let _listing = self.routed.lock().await;
        let dump = self.handle().link().get().execute().try_collect::<Vec<_>>();
        let links = request(|| "list interfaces".into(), dump).await?;
        let ours = links.iter().filter(|link| link.attributes.contains(&LinkAttribute::Group(group)));
        let name = |attribute: &LinkAttribute| match attribute {
            LinkAttribute::IfName(name) => Some(name.clone()),
            _ => None,
        };
        Ok(ours.filter_map(|link| link.attributes.iter().find_map(name)).collect())
    }

    /// The ranges that this host has addresses in or routes to, but for the default routes.
    pub(super) async fn routed(&self) -> Result<Vec<IpNet>, NetworkError> {
        Ok(self.routes().await?.into_iter().map(|route| route.destination).collect())
    }

    /// Without the routes of the cluster's own networks, which may be left from a network that had the same range.
    pub(super) async fn routed_outside_cluster(&self) -> Result<Vec<IpNet>, NetworkError> {
        Ok(self
            .routes()
            .await?
            .into_iter()
            .filter(|route| !route.is_overlay)
            .map(|route| route.destination)
            .collect())
    }

    async fn routes(&self) -> Result<Vec<HostRoute>, NetworkError> {
        let asked = Instant::now();
        let mut last = self.routed.lock().await;
        if let Some((_, found)) = last.as_ref().filter(|(since, _)| *since >= asked) {
            return Ok(found.clone());
        }
        let since = Instant::now();
        let mut found = Vec::new();
        for family in [AddressFamily::Inet, AddressFamily::Inet6] {
            let mut message = RouteMessage::default();
            message.header.address_family = family;
            let dump = self.handle().route().get(message).execute().try_collect::<Vec<_>>();
            let routes = request(|| "list routes".into(), dump).await?;
            found.extend(routes.iter().filter_map(|route| {
                Some(HostRoute {
                    destination: destination(route)?,
                    is_overlay: route.header.protocol == crate::overlay::OURS,
                })
            }));
        }
        *last = Some((since, found.clone()));
        Ok(found)
    }
}

/// Where a route of our own kind leads: not to everything, to nobody, or to all of a network.
fn destination(route: &RouteMessage) -> Option<IpNet> {
    let prefix = route.header.destination_prefix_length;
    if prefix == 0 || matches!(route.header.kind, RouteType::Broadcast | RouteType::Multicast) {
        return None;
    }
    let address = route.attributes.iter().find_map(|attribute| match attribute {
        RouteAttribute::Destination(RouteAddress::Inet(address)) => Some(IpAddr::V4(*address)),
        RouteAttribute::Destination(RouteAddress::Inet6(address)) => Some(IpAddr::V6(*address)),
        _ => None,
    })?;
    IpNet::new(address, prefix).ok()
}

/// Configures a bridge that was just created.
pub(crate) fn set_up(name: &str, has_ipv6: bool) -> Result<(), NetworkError> {
    // Lets answers to connections from 127.0.0.1 come back over the bridge.
    sysctl::ensure(&format!("net/ipv4/conf/{name}/route_localnet"), "1")?;
    if !has_ipv6 {
        return sysctl::Private::open()?.set_if_there(&format!("net/ipv6/conf/{name}/disable_ipv6"), "1");
    }
    sysctl::forward_ipv6()?;
    sysctl::ensure(&format!("net/ipv6/conf/{name}/disable_ipv6"), "0")?;
    // Containers do not tell the host its routes.
    sysctl::ensure(&format!("net/ipv6/conf/{name}/accept_ra"), "0")?;
    // No other host can have the address, and waiting for an answer would keep it from being used.
    sysctl::ensure(&format!("net/ipv6/conf/{name}/accept_dad"), "0")
}
