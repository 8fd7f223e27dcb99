//! Changes of interfaces, addresses and routes inside one network namespace, as many as there are in one message to the kernel,
//! which answers once. Synchronous on purpose: the kernel does it all within the send.

use std::{io, net::IpAddr, os::fd::OwnedFd};

use rtnetlink::{
    AddressMessageBuilder, LinkUnspec, RouteMessageBuilder,
    packet_core::{NLM_F_ACK, NLM_F_CREATE, NLM_F_REPLACE, NLM_F_REQUEST, NetlinkMessage},
    packet_route::{
        RouteNetlinkMessage,
        address::{AddressHeaderFlags, AddressMessage},
        link::LinkMessage,
    },
};
use rustix::{
    io::Errno,
    net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, recv, send, socket_with},
};

use super::error::NetworkError;

const HEADER: usize = 16;
const KIND_ERROR: u16 = 2;
/// An answer repeats at most the message that it is to.
const ANSWER: usize = 8192;

/// A socket in the namespace of the thread that opened it.
#[derive(Debug)]
pub(crate) struct RouteSocket(OwnedFd);

/// What is to be done, and what it is called when it fails.
pub(super) struct Step(pub(super) &'static str, pub(super) RouteNetlinkMessage);

/// The interface is to be up.
pub(crate) fn up(name: &str) -> Step {
    Step(
        "bring a container's interface up",
        RouteNetlinkMessage::SetLink(LinkUnspec::new_with_name(name).up().build()),
    )
}

/// The interface with this index is to have this address.
pub(crate) fn address(index: u32, address: IpAddr, prefix: u8) -> Step {
    let mut message = match address {
        IpAddr::V4(address) => {
            AddressMessageBuilder::<std::net::Ipv4Addr>::new().index(index).address(address, prefix).build()
        }
        IpAddr::V6(address) => {
            AddressMessageBuilder::<std::net::Ipv6Addr>::new().index(index).address(address, prefix).build()
        }
    };
    skip_duplicate_detection(&mut message);
    Step("add an address to a container's interface", RouteNetlinkMessage::NewAddress(message))
}

/// Makes a new IPv6 address usable at once. Otherwise it is tentative until a worker of the kernel has run, even with
/// `accept_dad` off: `bind` fails meanwhile, and a connection gets another source address and keeps it.
pub(crate) fn skip_duplicate_detection(message: &mut AddressMessage) {
    if message.header.family == rtnetlink::packet_route::AddressFamily::Inet6 {
        message.header.flags |= AddressHeaderFlags::Nodad;
    }
}

/// This gateway is to be the way to everything else.
pub(crate) fn way_out(gateway: IpAddr) -> Step {
    let message = match gateway {
        IpAddr::V4(gateway) => RouteMessageBuilder::<std::net::Ipv4Addr>::new().gateway(gateway).build(),
        IpAddr::V6(gateway) => RouteMessageBuilder::<std::net::Ipv6Addr>::new().gateway(gateway).build(),
    };
    Step("set a container's default route", RouteNetlinkMessage::NewRoute(message))
}

impl RouteSocket {
    pub(super) fn open() -> Result<Self, NetworkError> {
        // Protocol 0 is that of links, addresses and routes.
        socket_with(AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, None).map(Self).map_err(
            |errno| NetworkError::Link { action: "open a netlink socket".into(), source: errno.into() },
        )
    }

    /// The index of an interface.
    pub(super) fn index(&self, name: &str) -> Result<u32, NetworkError> {
        rustix::net::netdevice::name_to_index(&self.0, name).map_err(|errno| NetworkError::Link {
            action: format!("find a container's interface '{name}'"),
            source: errno.into(),
        })
    }

    /// Deletes an interface; one that is not there is fine.
    pub(super) fn delete(&self, name: &str) -> Result<(), NetworkError> {
        let Ok(index) = self.index(name) else { return Ok(()) };
        let mut message = LinkMessage::default();
        message.header.index = index;
        self.tell(vec![Step("delete a container's interface", RouteNetlinkMessage::DelLink(message))])
    }

    /// Does these in order; what is so already is fine. After an error the others are done as far as they can be.
    pub(super) fn tell(&self, steps: Vec<Step>) -> Result<(), NetworkError> {
        if steps.is_empty() {
            return Ok(());
        }
        let mut bytes = Vec::new();
        let mut actions = Vec::new();
        let count = steps.len();
        for Step(action, message) in steps {
            actions.push(action);
            let mut message = NetlinkMessage::from(message);
            // Refusals are answered for each, success for the last alone.
            let ack = if actions.len() == count { NLM_F_ACK } else { 0 };
            message.header.flags = NLM_F_REQUEST | NLM_F_CREATE | NLM_F_REPLACE | ack;
            message.header.sequence_number = u32::try_from(actions.len()).unwrap_or_default();
            message.finalize();
            let start = bytes.len();
            bytes.resize(start + message.buffer_len().next_multiple_of(4), 0);
            message.serialize(&mut bytes[start..]);
        }
        let failed = |(at, source): (usize, io::Error)| {
            let action = actions.get(at).copied().unwrap_or("set up a container's network").to_owned();
            NetworkError::Link { action, source }
        };
        self.exchange(&bytes, count).map_err(failed)
    }

    /// Sends so many messages, numbered from 1; answers the first that was refused, counted from 0.
    fn exchange(&self, bytes: &[u8], count: usize) -> Result<(), (usize, io::Error)> {
        let other = |errno: Errno| (count, errno.into());
        send(&self.0, bytes, SendFlags::empty()).map_err(other)?;
        let mut refused = None;
        let mut buffer = [0; ANSWER];
        loop {
            // Everything was answered within the send.
            let (length, _) = recv(&self.0, &mut buffer[..], RecvFlags::DONTWAIT).map_err(other)?;
            let mut rest = &buffer[..length.min(ANSWER)];
            while let Some((number, code, next)) = answer(rest) {
                rest = next;
                if code != 0 {
                    refused.get_or_insert((number - 1, io::Error::from_raw_os_error(-code)));
                }
                if number == count {
                    return refused.map_or(Ok(()), Err);
                }
            }
        }
    }
}

/// The first answer: to which message, and its error or 0; and what comes after it.
fn answer(bytes: &[u8]) -> Option<(usize, i32, &[u8])> {
    let number = |at: usize| Some(u32::from_ne_bytes(bytes.get(at..at + 4)?.try_into().ok()?));
    let length = usize::try_from(number(0)?).ok().filter(|length| *length >= HEADER + 4)?;
    let kind = u16::from_ne_bytes(bytes.get(4..6)?.try_into().ok()?);
    let message = usize::try_from(number(8)?).ok().filter(|number| *number > 0 && kind == KIND_ERROR)?;
    let rest = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
    Some((message, number(HEADER)?.cast_signed(), rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_read_one_after_the_other_and_nothing_else() {
        let one = |number: u32, code: i32| {
            let parts = [36, 2, number, 0, code.cast_unsigned(), 0, 0, 0, 0];
            parts.iter().flat_map(|part: &u32| part.to_ne_bytes()).collect::<Vec<u8>>()
        };
        let both = [one(2, -17), one(3, 0)].concat();
        let (number, code, rest) = answer(&both).unwrap();
        assert_eq!((number, code, answer(rest).map(|found| found.0)), (2, -17, Some(3)));
        for bytes in [&[][..], &[0; 40], &both[..12]] {
            assert!(answer(bytes).is_none());
        }
    }
}
