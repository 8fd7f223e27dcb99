//! Published ports of a container, both ways.

use container_spec::Invalid;
use container_spec::port::{PortMapping, Protocol};

use super::invalid;
use crate::v1;

impl TryFrom<&v1::PublishedPort> for PortMapping {
    type Error = Invalid;

    fn try_from(port: &v1::PublishedPort) -> Result<Self, Invalid> {
        let number = |field, value: u32| match u16::try_from(value) {
            Ok(number) if number != 0 => Ok(number),
            _ => invalid(field, format!("{value} is not a port from 1 to 65535")),
        };
        let address = match port.address.as_str() {
            "" => None,
            text => match text.parse() {
                Ok(address) => Some(address),
                Err(_) => return invalid("ports.address", format!("{text:?} is not an IP address")),
            },
        };
        Ok(PortMapping {
            protocol: match port.protocol() {
                v1::Protocol::Udp => Protocol::Udp,
                v1::Protocol::Tcp | v1::Protocol::Unspecified => Protocol::Tcp,
                v1::Protocol::Sctp => Protocol::Sctp,
            },
            published: match port.published {
                // Free ones are chosen; a task's are its service's.
                0 => 0,
                published => number("ports.published", published)?,
            },
            target: number("ports.target", port.target)?,
            address,
            count: number("ports.count", port.count.max(1))?,
            among: None,
        })
    }
}

impl From<&PortMapping> for v1::PublishedPort {
    fn from(port: &PortMapping) -> Self {
        v1::PublishedPort {
            protocol: v1::Protocol::from(port.protocol).into(),
            published: u32::from(port.published),
            target: u32::from(port.target),
            address: port.address.map(|address| address.to_string()).unwrap_or_default(),
            count: u32::from(port.count),
            ..v1::PublishedPort::default()
        }
    }
}

impl From<Protocol> for v1::Protocol {
    fn from(given: Protocol) -> Self {
        match given {
            Protocol::Tcp => Self::Tcp,
            Protocol::Udp => Self::Udp,
            Protocol::Sctp => Self::Sctp,
        }
    }
}
