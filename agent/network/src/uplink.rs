//! The host's way out, and how large its packets are. Containers' interfaces take no larger ones: those would have to be refused
//! on the way by a message that many firewalls drop, and connections would hang.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::{Duration, Instant};

use futures::TryStreamExt;
use rtnetlink::packet_route::link::LinkAttribute;
use rtnetlink::packet_route::route::{RouteAddress, RouteAttribute, RouteMessage, RouteMetric};
use rtnetlink::{Handle, RouteMessageBuilder};

use super::link::Links;

/// Addresses that nobody has (RFC 5737 and 3849). Nothing is sent there: the kernel is asked which way it would go.
const ANYWHERE: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(203, 0, 113, 1)), IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1))];
/// The way out may change at any time, and many containers start at once.
const LOOK_AGAIN: Duration = Duration::from_secs(1);
/// What an interface of a container can have. The loopback interface has more.
const MAX_MTU: u32 = 65_535;

impl crate::Network {
    /// The MTU of containers on bridges that name none; `None` for a host without a default route.
    pub async fn default_mtu(&self) -> Option<u32> {
        self.inner.links.mtu().await
    }
}

impl Links {
    /// Bytes of the largest packet that the way out takes; `None` for a host that has none.
    pub(super) async fn mtu(&self) -> Option<u32> {
        let mut last = self.uplink.lock().await;
        if let Some((since, mtu)) = *last
            && since.elapsed() < LOOK_AGAIN
        {
            return mtu;
        }
        let mut mtu = None;
        for address in ANYWHERE {
            if mtu.is_none() {
                mtu = self.mtu_towards(address).await;
            }
        }
        *last = Some((Instant::now(), mtu));
        mtu
    }

    async fn mtu_towards(&self, address: IpAddr) -> Option<u32> {
        let routes = routes_towards(self.handle(), address).await?;
        let attributes = || routes.iter().flat_map(|route| &route.attributes);
        let index = attributes().find_map(|attribute| match attribute {
            RouteAttribute::Oif(index) => Some(*index),
            _ => None,
        })?;
        let of_route = attributes().find_map(|attribute| match attribute {
            RouteAttribute::Metrics(metrics) => metrics.iter().find_map(|metric| match metric {
                RouteMetric::Mtu(mtu) => Some(*mtu),
                _ => None,
            }),
            _ => None,
        });
        let links: Vec<_> =
            self.handle().link().get().match_index(index).execute().try_collect().await.ok()?;
        let of_link = links.iter().flat_map(|link| &link.attributes).find_map(|attribute| match attribute {
            LinkAttribute::Mtu(mtu) => Some(*mtu),
            _ => None,
        });
        [of_link, of_route].into_iter().flatten().min().filter(|mtu| *mtu <= MAX_MTU)
    }
}

/// `None` if there is no route, or no such version of IP.
async fn routes_towards(handle: &Handle, address: IpAddr) -> Option<Vec<RouteMessage>> {
    let message = match address {
        IpAddr::V4(address) => RouteMessageBuilder::<Ipv4Addr>::new().destination_prefix(address, 32).build(),
        IpAddr::V6(address) => {
            RouteMessageBuilder::<Ipv6Addr>::new().destination_prefix(address, 128).build()
        }
    };
    handle.route().get(message).execute().try_collect().await.ok()
}

/// The interface and the gateway of the default route, for IPv4 and then for IPv6.
pub(crate) async fn default_routes(handle: &Handle) -> Vec<(u32, Option<IpAddr>)> {
    let mut found = Vec::new();
    for address in ANYWHERE {
        let mut index = None;
        let mut gateway = None;
        let routes = routes_towards(handle, address).await.unwrap_or_default();
        for attribute in routes.into_iter().flat_map(|route| route.attributes) {
            match attribute {
                RouteAttribute::Oif(interface) => index = Some(interface),
                RouteAttribute::Gateway(RouteAddress::Inet(address)) => gateway = Some(address.into()),
                RouteAttribute::Gateway(RouteAddress::Inet6(address)) => gateway = Some(address.into()),
                _ => {}
            }
        }
        found.extend(index.map(|index| (index, gateway)));
    }
    found
}
