//! Published and exposed ports. `port/notation.rs` reads them.

use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

mod notation;

pub use notation::{exposed, range};

/// Transport protocol of a published port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
    /// SCTP.
    Sctp,
}

impl Protocol {
    /// The number in the IP header.
    pub fn number(self) -> u8 {
        match self {
            Self::Tcp => 6,
            Self::Udp => 17,
            Self::Sctp => 132,
        }
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
            Self::Sctp => "sctp",
        })
    }
}

/// Ports of the host that lead into a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortMapping {
    /// Transport protocol.
    pub protocol: Protocol,
    /// The port on the host, or the first of them; 0 when asked for: free ones are chosen.
    pub published: u16,
    /// The port in the container, or the first of them.
    pub target: u16,
    /// The address of the host that serves it: all of them when `None`, all of a family when it is `0.0.0.0` or `::`.
    #[serde(default)]
    pub address: Option<IpAddr>,
    /// How many ports in a row, at least 1.
    #[serde(default = "one")]
    pub count: u16,
    /// Where a free one is looked for, or was: from the first to the last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub among: Option<(u16, u16)>,
}

fn one() -> u16 {
    1
}

impl PortMapping {
    /// Where a free port is looked for unless the caller says among which, as in Docker.
    pub const ANY: (u16, u16) = (32_768, 60_999);

    /// One port, on every address of the host.
    pub fn new(protocol: Protocol, published: u16, target: u16) -> Self {
        Self { protocol, published, target, address: None, count: 1, among: None }
    }

    /// Whether this port of the container is one of them.
    pub fn serves(&self, port: u16, protocol: Protocol) -> bool {
        let place = port.checked_sub(self.target);
        self.protocol == protocol && place.is_some_and(|place| place < self.count)
    }

    /// Whether the other one is the next of the same row.
    pub fn goes_on_with(&self, other: &Self) -> bool {
        let next = |first: u16| first.checked_add(self.count);
        self.published != 0
            && (self.protocol, self.address) == (other.protocol, other.address)
            && next(self.published) == Some(other.published)
            && next(self.target) == Some(other.target)
    }

    /// What it takes of the host.
    pub fn host_ports(&self) -> HostPorts {
        HostPorts { protocol: self.protocol, address: self.address, first: self.published, count: self.count }
    }
}

/// Ports of one host in a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostPorts {
    /// Transport protocol.
    pub protocol: Protocol,
    /// As in [`PortMapping`].
    pub address: Option<IpAddr>,
    /// The first port.
    pub first: u16,
    /// How many, at least 1.
    pub count: u16,
}

impl HostPorts {
    /// The last port.
    pub fn last(&self) -> u16 {
        self.first.saturating_add(self.count.saturating_sub(1))
    }

    /// Whether both cannot be had: a port of both, on an address of both.
    pub fn conflicts(&self, other: &Self) -> bool {
        let is_same_address = match (self.address, other.address) {
            (Some(one), Some(other)) => {
                let either_is_all = one.is_unspecified() || other.is_unspecified();
                one == other || one.is_ipv4() == other.is_ipv4() && either_is_all
            }
            _ => true,
        };
        let overlaps = self.first <= other.last() && other.first <= self.last();
        self.protocol == other.protocol && is_same_address && overlaps
    }

    /// Whether they can lead to this address of a container: there is no translation from one family to the other.
    pub fn serves(&self, target: IpAddr) -> bool {
        self.address.is_none_or(|host| host.is_ipv4() == target.is_ipv4())
    }
}

impl fmt::Display for HostPorts {
    /// As people write it: `8080/tcp`, `127.0.0.1:8080-8081/tcp`, `[::1]:53/udp`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.address {
            None => {}
            Some(IpAddr::V4(address)) => write!(f, "{address}:")?,
            Some(IpAddr::V6(address)) => write!(f, "[{address}]:")?,
        }
        write!(f, "{}", self.first)?;
        if self.count > 1 {
            write!(f, "-{}", self.last())?;
        }
        write!(f, "/{}", self.protocol)
    }
}
