//! A container's place on the default network. All of it follows from its address, which is why nothing is recorded.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;

use ipnet::Ipv6Net;

use super::{Network, subnet};

/// A container's place in the network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// Address of `eth0`.
    pub address: Ipv4Addr,
    /// Prefix length of the address, in bits.
    pub prefix: u8,
    /// The bridge's address: the default route.
    pub gateway: Ipv4Addr,
    /// Its address of IPv6 with the prefix, where the network has such: the range's prefix and the end of `address`.
    pub ipv6: Option<Ipv6Net>,
    /// The bridge's address of IPv6.
    pub gateway_ipv6: Option<Ipv6Addr>,
    /// Hardware address of `eth0`; follows from the address.
    pub mac: String,
    /// File that keeps the network namespace; open it to enter.
    pub netns: PathBuf,
}

impl Endpoint {
    /// Its addresses, that of IPv4 first.
    pub fn addresses(&self) -> Vec<IpAddr> {
        std::iter::once(self.address.into()).chain(self.ipv6.map(|net| net.addr().into())).collect()
    }
}

impl Network {
    /// The place of the container that has this address; touches nothing.
    pub fn endpoint(&self, id: &str, address: Ipv4Addr) -> Endpoint {
        let subnet = self.inner.config.subnet;
        let twin = |address| {
            let net = self.inner.config.ipv6?;
            Ipv6Net::new(subnet.twin(net, address), net.prefix_len()).ok()
        };
        Endpoint {
            address,
            prefix: subnet.prefix(),
            gateway: subnet.gateway(),
            ipv6: twin(address),
            gateway_ipv6: twin(subnet.gateway()).map(|net| net.addr()),
            mac: subnet::mac_text(subnet::container_mac(address)),
            netns: self.netns_path(id),
        }
    }
}
