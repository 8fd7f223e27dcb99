//! The addresses of this host's interfaces.

use std::net::IpAddr;

use futures::TryStreamExt;
use rtnetlink::packet_route::address::{AddressAttribute, AddressMessage, AddressScope};
use rtnetlink::packet_route::link::{LinkAttribute, LinkMessage};

use crate::connection::{Connection, request};
use crate::error::NetworkError;

/// One address of one interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostAddress {
    /// The interface's name.
    pub interface: String,
    /// The address.
    pub address: IpAddr,
}

/// All but the link-local ones: IPv4 first, and of each interface its primary address first.
pub async fn all() -> Result<Vec<HostAddress>, NetworkError> {
    let connection = Connection::open()
        .map_err(|source| NetworkError::Link { action: "open a netlink socket".into(), source })?;
    let links = connection.handle.link().get().execute().try_collect();
    let links: Vec<LinkMessage> = request(|| "list interfaces".into(), links).await?;
    let addresses = connection.handle.address().get().execute().try_collect();
    let addresses: Vec<AddressMessage> = request(|| "list addresses".into(), addresses).await?;
    let read = |message: &AddressMessage| {
        let link = links.iter().find(|link| link.header.index == message.header.index)?;
        let interface = link.attributes.iter().find_map(|attribute| match attribute {
            LinkAttribute::IfName(name) => Some(name.clone()),
            _ => None,
        })?;
        // On a point-to-point link `Address` is the peer's.
        let address = message.attributes.iter().find_map(|attribute| match attribute {
            AddressAttribute::Local(address) => Some(*address),
            _ => None,
        });
        let address = address.or_else(|| {
            message.attributes.iter().find_map(|attribute| match attribute {
                AddressAttribute::Address(address) => Some(*address),
                _ => None,
            })
        })?;
        Some(HostAddress { interface, address })
    };
    let mut found: Vec<_> = addresses
        .iter()
        .filter(|message| message.header.scope != AddressScope::Link)
        .filter_map(read)
        .collect();
    found.sort_by_key(|one| one.address.is_ipv6());
    Ok(found)
}
