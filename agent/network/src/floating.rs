//! Floating addresses on this host. [`election`] decides whether it holds them; this file tells the kernel.
//!
//! A floating address has a full-length prefix and is deprecated, so the kernel never picks it as a source address. Its
//! lifetime is a few seconds, so it disappears when the agent stops renewing it.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use futures::TryStreamExt;
use ipnet::IpNet;
use rtnetlink::packet_route::address::{
    AddressAttribute, AddressFlags, AddressHeaderFlags, AddressMessage, AddressScope, CacheInfo,
};
use rtnetlink::packet_route::link::{LinkAttribute, LinkFlags};

use crate::connection::{Connection, request};
use crate::{NetworkError, uplink};

mod announcement;
pub mod election;
mod neighbour;

/// Why this host cannot hold the addresses.
#[derive(Debug, thiserror::Error)]
pub enum FloatingError {
    /// The kernel refused.
    #[error(transparent)]
    Network(#[from] NetworkError),
    /// Somebody else has configured it here.
    #[error("{0} is configured on this host already; remove it from the host's network configuration")]
    Configured(IpAddr),
    /// No interface fits.
    #[error(
        "no interface is on the network of the floating address; name one with agent --floating-interface"
    )]
    NoInterface,
    /// The interface is down, or its cable is out.
    #[error("interface {0} has no link")]
    NoLink(String),
}

/// The interface that carries the addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Interface {
    index: u32,
    /// `None` where there is no ARP, as on a tunnel.
    mac: Option<[u8; 6]>,
}

impl Interface {
    /// Tells the other hosts of the network that `address` is here now.
    pub fn announce(self, address: IpAddr) -> io::Result<()> {
        let Some(mac) = self.mac else { return Ok(()) };
        agent_runtime::send_frame(self.index, &announcement::frame(mac, address))
    }
}

/// An address that the kernel has.
struct Assigned {
    net: IpNet,
    message: AddressMessage,
}

impl Assigned {
    fn of(message: AddressMessage) -> Option<Self> {
        // On a point-to-point link `Address` is the other end's, and `Local` this host's.
        let local = message.attributes.iter().find_map(|attribute| match attribute {
            AddressAttribute::Local(address) => Some(*address),
            _ => None,
        });
        let address = message.attributes.iter().find_map(|attribute| match attribute {
            AddressAttribute::Address(address) => Some(*address),
            _ => None,
        });
        Some(Self { net: IpNet::new(local.or(address)?, message.header.prefix_len).ok()?, message })
    }

    fn is_floating(&self) -> bool {
        let flags = self.message.header.flags;
        self.net.prefix_len() == self.net.max_prefix_len()
            && flags.contains(AddressHeaderFlags::Deprecated)
            && !flags.contains(AddressHeaderFlags::Permanent)
    }
}

/// This host's addresses. One call at a time: the kernel lists one table at a time for each socket.
#[derive(Debug)]
pub struct Addresses(Connection);

impl Addresses {
    /// Connects to the kernel.
    pub fn open() -> Result<Self, NetworkError> {
        let failed = |source| NetworkError::Link { action: "open a netlink socket".into(), source };
        Connection::open().map(Self).map_err(failed)
    }

    async fn list(&self) -> Result<Vec<Assigned>, NetworkError> {
        let dump = self.0.handle.address().get().execute().try_collect::<Vec<_>>();
        Ok(request(|| "list addresses".into(), dump).await?.into_iter().filter_map(Assigned::of).collect())
    }

    /// Those of `addresses` that an earlier agent has left on this host.
    pub async fn held(&self, addresses: &[IpAddr]) -> Result<Vec<IpAddr>, NetworkError> {
        let floating = self.list().await?.into_iter().filter(Assigned::is_floating);
        Ok(floating.map(|one| one.net.addr()).filter(|address| addresses.contains(address)).collect())
    }

    /// The interface for `addresses`: the `named` one, else the one whose subnet contains one of them, else that of the
    /// default route if they are `routed` to this host.
    ///
    /// # Errors
    /// Why this host cannot hold them now.
    pub async fn interface(
        &self,
        addresses: &[IpAddr],
        named: Option<&str>,
        routed: bool,
    ) -> Result<Interface, FloatingError> {
        let mut own = self.list().await?;
        own.retain(|one| !one.is_floating());
        if let Some(taken) = own.iter().find(|one| addresses.contains(&one.net.addr())) {
            return Err(FloatingError::Configured(taken.net.addr()));
        }
        let on_link = own.iter().filter(|one| addresses.iter().any(|address| one.net.contains(address)));
        let index = match (named, on_link.max_by_key(|one| one.net.prefix_len())) {
            (Some(name), _) => self.0.index(name).await?,
            (None, Some(neighbour)) => neighbour.message.header.index,
            (None, None) if routed => {
                uplink::default_routes(&self.0.handle).await.first().ok_or(FloatingError::NoInterface)?.0
            }
            (None, None) => return Err(FloatingError::NoInterface),
        };
        let get = self.0.handle.link().get().match_index(index).execute().try_collect::<Vec<_>>();
        let link =
            request(|| "look up an interface".into(), get).await?.pop().ok_or(FloatingError::NoInterface)?;
        let mut name = String::new();
        let mut mac = None;
        for attribute in link.attributes {
            match attribute {
                LinkAttribute::IfName(found) => name = found,
                LinkAttribute::Address(found) => mac = found.try_into().ok(),
                _ => {}
            }
        }
        if !link.header.flags.contains(LinkFlags::LowerUp) {
            return Err(FloatingError::NoLink(name));
        }
        Ok(Interface { index, mac: mac.filter(|_| !link.header.flags.contains(LinkFlags::Noarp)) })
    }

    /// Adds an address, or renews it. The kernel removes it after `lifetime`.
    pub async fn hold(
        &self,
        interface: Interface,
        address: IpAddr,
        lifetime: Duration,
    ) -> Result<(), NetworkError> {
        let prefix = IpNet::from(address).prefix_len();
        let mut add = self.0.handle.address().add(interface.index, address, prefix).replace();
        let mut lifetimes = CacheInfo::default();
        lifetimes.ifa_valid = u32::try_from(lifetime.as_secs()).unwrap_or(u32::MAX);
        // Duplicate address detection would fail while the last holder still has it.
        let flags = if address.is_ipv6() { AddressFlags::Nodad } else { AddressFlags::empty() };
        add.message_mut().attributes.extend([
            AddressAttribute::CacheInfo(lifetimes),
            AddressAttribute::Flags(flags | AddressFlags::Noprefixroute),
        ]);
        request(|| format!("add address {address}"), add.execute()).await
    }

    /// Removes those of `addresses` that are here as floating addresses.
    pub async fn release(&self, addresses: &[IpAddr]) -> Result<(), NetworkError> {
        for one in self.list().await? {
            let address = one.net.addr();
            if one.is_floating() && addresses.contains(&address) {
                let delete = self.0.handle.address().del(one.message).execute();
                request(|| format!("remove address {address}"), delete).await?;
            }
        }
        Ok(())
    }
}

/// `local`, or the host's own address on the same interface if `local` is a floating one. A connection to a floating
/// address that this host holds also comes from it.
pub async fn own_address(local: IpAddr) -> IpAddr {
    let own = async {
        let all = Addresses::open().ok()?.list().await.ok()?;
        let floating = all.iter().find(|one| one.is_floating() && one.net.addr() == local.to_canonical())?;
        let is_own = |one: &&Assigned| {
            let header = &one.message.header;
            header.index == floating.message.header.index
                && header.scope == AddressScope::Universe
                && !one.is_floating()
        };
        let own = all.iter().filter(is_own).map(|one| one.net.addr());
        own.min_by_key(|address| address.is_ipv4() != floating.net.addr().is_ipv4())
    };
    own.await.unwrap_or(local)
}
