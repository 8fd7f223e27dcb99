//! Elements of sets and maps as plain data that can be compared, and as the kernel wants and shows them.

use std::net::IpAddr;

use ipnet::IpNet;

use super::{
    attribute::{Attributes, find, text},
    set::Set,
};
use crate::port::Protocol;

const INTERVAL_END: u32 = 1;
const VERDICT_GOTO: i32 = -4;

/// What identifies an element.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    /// Where it is.
    pub(super) set: Set,
    /// The value, or the first of a range.
    pub(super) first: Vec<u8>,
    /// The last of a range over several fields; else empty.
    pub(super) last: Vec<u8>,
    /// False where a range over one field has ended. The next may begin at the same value, and the kernel wants to hear of
    /// the end first: so it comes first in the order of keys.
    pub(super) is_start: bool,
}

/// What it leads to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Value {
    /// It is there, that is all.
    Nothing,
    /// Bytes as on registers.
    Data(Vec<u8>),
    /// The chain of this name.
    Chain(String),
}

impl Key {
    pub(crate) fn new(set: Set, value: Vec<u8>) -> Self {
        Self { set, first: value, last: Vec::new(), is_start: true }
    }

    pub(super) fn range(set: Set, first: Vec<u8>, last: Vec<u8>) -> Self {
        Self { set, first, last, is_start: true }
    }

    /// The elements that make an address range one of a set's.
    pub(super) fn subnet(set: Set, subnet: IpNet) -> impl Iterator<Item = Self> {
        let start = Self::new(set, octets(subnet.network()));
        let next = match subnet.broadcast() {
            IpAddr::V4(last) => u32::from(last).checked_add(1).map(|next| next.to_be_bytes().to_vec()),
            IpAddr::V6(last) => u128::from(last).checked_add(1).map(|next| next.to_be_bytes().to_vec()),
        };
        let end = next.map(|next| Self { is_start: false, ..Self::new(set, next) });
        std::iter::once(start).chain(end)
    }

    /// The element by its key alone, for removal.
    pub(super) fn encode(&self) -> Attributes {
        let value = |bytes: &[u8]| Attributes::default().bytes(1, bytes);
        let mut element = Attributes::default().nest(1, &value(&self.first));
        if !self.last.is_empty() {
            element = element.nest(10, &value(&self.last));
        }
        if !self.is_start {
            element = element.number(3, INTERVAL_END);
        }
        element
    }
}

/// The element with what it leads to.
pub(super) fn encode(key: &Key, value: &Value) -> Attributes {
    let element = key.encode();
    match value {
        Value::Nothing => element,
        Value::Data(bytes) => element.nest(2, &Attributes::default().bytes(1, bytes)),
        Value::Chain(chain) => {
            let verdict = Attributes::default().bytes(1, &VERDICT_GOTO.to_be_bytes()).text(2, chain);
            element.nest(2, &Attributes::default().nest(2, &verdict))
        }
    }
}

/// An element as the kernel lists it; `None` for what cannot be one of ours.
pub(super) fn decode(set: Set, element: &[u8]) -> Option<(Key, Value)> {
    let bytes = |attribute| find(element, attribute).and_then(|key| find(key, 1)).map(<[u8]>::to_vec);
    let flags = find(element, 3).and_then(|flags| flags.try_into().ok()).map_or(0, u32::from_be_bytes);
    let is_start = flags & INTERVAL_END == 0;
    let key = Key { set, first: bytes(1)?, last: bytes(10).unwrap_or_default(), is_start };
    let value = match find(element, 2) {
        None => Value::Nothing,
        Some(data) => match find(data, 2) {
            None => Value::Data(find(data, 1)?.to_vec()),
            Some(verdict) => Value::Chain(find(verdict, 2).and_then(text)?.to_owned()),
        },
    };
    Some((key, value))
}

/// An address as in a packet.
pub(crate) fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    }
}

/// An interface's name as the kernel keeps it: 16 bytes, padded with NUL.
pub(crate) fn interface(name: &str) -> Vec<u8> {
    let mut padded: Vec<u8> = name.bytes().take(15).collect();
    padded.resize(16, 0);
    padded
}

/// Address, if any, protocol and port, each at a register of its own.
pub(crate) fn port(address: Option<IpAddr>, protocol: Protocol, port: u16) -> Vec<u8> {
    let mut bytes = address.map(octets).unwrap_or_default();
    let [high, low] = port.to_be_bytes();
    bytes.extend_from_slice(&[protocol.number(), 0, 0, 0, high, low, 0, 0]);
    bytes
}

/// Address and port of a target.
pub(super) fn target(address: IpAddr, port: u16) -> Vec<u8> {
    let mut bytes = octets(address);
    let [high, low] = port.to_be_bytes();
    bytes.extend_from_slice(&[high, low, 0, 0]);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read_back() {
        let entries = [
            (Key::new(Set::Bridges, interface("br0")), Value::Nothing),
            (Key::new(Set::Balanced, port(None, Protocol::Tcp, 80)), Value::Chain("turns-1".into())),
            (Key::range(Set::Ranges4, vec![1; 12], vec![2; 12]), Value::Data(vec![10, 0, 0, 2])),
        ];
        for (key, value) in entries {
            let bytes = encode(&key, &value);
            assert_eq!(decode(key.set, bytes.as_slice()), Some((key, value)));
        }
        assert_eq!(decode(Set::Bridges, &[1, 2, 3]), None);
    }

    #[test]
    fn a_subnet_is_where_it_starts_and_where_it_has_ended() {
        let keys = |subnet: &str| Key::subnet(Set::Bridged4, subnet.parse().unwrap()).collect::<Vec<_>>();
        let [start, end] = &keys("10.213.0.5/16")[..] else { panic!("two elements") };
        assert_eq!((&start.first[..], start.is_start), (&[10, 213, 0, 0][..], true));
        assert_eq!((&end.first[..], end.is_start), (&[10, 214, 0, 0][..], false));
        assert!(*end < keys("10.214.0.0/16")[0], "a neighbour begins after it");
        assert_eq!(keys("255.0.0.0/8").len(), 1, "nothing is behind the last address");
    }
}
