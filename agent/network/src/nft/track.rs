//! Makes connection tracking forget flows whose translation is out of date.
//!
//! The kernel decides about translation at the first packet of a flow and remembers it for as long as packets come.
//! A UDP client that keeps its port would talk to nobody for ever, be it a target that left or the host from before the
//! port was published. A TCP client of a target that is gone gets an error and connects anew; but one that asks a target
//! whose host has vanished gets nothing, and would ask it again and again. Its next try is led to another target once the
//! unanswered one is forgotten. What was answered is never touched.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::attribute::{Attributes, NESTED, find};
use super::entry::octets;
use super::expression::Family;
use crate::port::{HostPorts, Protocol};
use crate::relay::Targets;

pub(super) const TCP: u8 = 6;
const UDP: u8 = 17;
pub(super) const TUPLE_ORIGINAL: u16 = 1;
pub(super) const TUPLE_REPLY: u16 = 2;
const STATUS: u16 = 3;
const ZONE: u16 = 18;
const FILTER: u16 = 25;
const STATUS_MASK: u16 = 26;
/// There was an answer.
const SEEN_REPLY: u32 = 1 << 1;
const BY_SOURCE: u32 = 1 << 0;
const BY_PROTOCOL: u32 = 1 << 3;
const BY_SOURCE_PORT: u32 = 1 << 4;
const BY_DESTINATION_PORT: u32 = 1 << 5;

/// Flows to forget.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stale {
    /// All that were sent to this port, of the host as of others.
    Port(Family, u16),
    /// All that are answered by this address, on one port or, for a row of them, on any.
    Target(IpAddr, Option<u16>),
    /// Connections of TCP that were led to this address, in the same way, and are not answered yet.
    Unanswered(IpAddr, Option<u16>),
}

/// What is stale once `now` is published. What was before is not known to an agent that has just started.
pub(crate) fn stale(
    before: Option<&BTreeMap<HostPorts, Targets>>,
    now: &BTreeMap<HostPorts, Targets>,
) -> Vec<Stale> {
    let mut stale = Vec::new();
    let is_udp = |(ports, _): &(&HostPorts, &Targets)| ports.protocol == Protocol::Udp;
    for (ports, targets) in before.into_iter().flatten() {
        let left = |target: &&(IpAddr, u16)| !now.get(ports).is_some_and(|now| now.contains(target));
        let flows = |(address, port): &(IpAddr, u16)| {
            let port = (ports.count == 1).then_some(*port);
            match ports.protocol {
                Protocol::Udp => Some(Stale::Target(*address, port)),
                Protocol::Tcp => Some(Stale::Unanswered(*address, port)),
                Protocol::Sctp => None,
            }
        };
        stale.extend(targets.iter().filter(left).filter_map(flows));
    }
    for (ports, targets) in now.iter().filter(is_udp) {
        let was_served = before.and_then(|before| before.get(ports)).is_some_and(|before| !before.is_empty());
        if !was_served && !targets.is_empty() {
            let families = Family::BOTH.into_iter();
            let served =
                families.filter(|family| targets.iter().any(|(target, _)| Family::of(*target) == *family));
            stale.extend(
                served.flat_map(|family| {
                    (ports.first..=ports.last()).map(move |port| Stale::Port(family, port))
                }),
            );
        }
    }
    stale
}

impl Stale {
    pub(super) fn family(&self) -> Family {
        match self {
            Self::Port(family, _) => *family,
            Self::Target(address, _) | Self::Unanswered(address, _) => Family::of(*address),
        }
    }

    /// The attributes of the request to delete these flows.
    pub(super) fn attributes(&self) -> Attributes {
        let protocol = Attributes::default().bytes(1, &[UDP]);
        match self {
            Self::Unanswered(address, port) => {
                let tcp = Attributes::default().bytes(1, &[TCP]);
                answered_by(*address, *port, &tcp).number(STATUS, 0).number(STATUS_MASK, SEEN_REPLY)
            }
            Self::Port(family, port) => {
                let protocol = protocol.bytes(3, &port.to_be_bytes());
                // The kernel wants an address in every tuple, used or not.
                let tuple = tuple(*family, &[0; 16], &protocol);
                let flags = filter(1, BY_PROTOCOL | BY_DESTINATION_PORT);
                Attributes::default().nest(TUPLE_ORIGINAL, &tuple).nest(FILTER, &flags)
            }
            Self::Target(address, port) => answered_by(*address, *port, &protocol),
        }
    }

    /// The attributes of the request to delete one listed flow, if it is one of these. What older kernels filter of a list
    /// cannot be relied on, so everything is compared here.
    pub(super) fn exactly(&self, flow: &[u8]) -> Option<Attributes> {
        let original = find(flow, TUPLE_ORIGINAL)?;
        let reply = find(flow, TUPLE_REPLY)?;
        let has = |tuple, part, kind, value: &[u8]| {
            find(tuple, part).and_then(|part| find(part, kind)) == Some(value)
        };
        let is_from = |address: &IpAddr, port: &Option<u16>| {
            has(reply, 1, if address.is_ipv4() { 1 } else { 3 }, &octets(*address))
                && port.is_none_or(|port| has(reply, 2, 2, &port.to_be_bytes()))
        };
        let is_stale = match self {
            Self::Port(_, port) => has(original, 2, 1, &[UDP]) && has(original, 2, 3, &port.to_be_bytes()),
            Self::Target(address, port) => has(reply, 2, 1, &[UDP]) && is_from(address, port),
            Self::Unanswered(address, port) => {
                let status = u32::from_be_bytes(find(flow, STATUS)?.try_into().ok()?);
                has(reply, 2, 1, &[TCP]) && is_from(address, port) && status & SEEN_REPLY == 0
            }
        };
        if is_stale { only(flow) } else { None }
    }
}

/// The attributes of the request to delete this listed flow and no other.
pub(super) fn only(flow: &[u8]) -> Option<Attributes> {
    let request = Attributes::default().bytes(TUPLE_ORIGINAL | NESTED, find(flow, TUPLE_ORIGINAL)?);
    Some(find(flow, ZONE).into_iter().fold(request, |request, zone| request.bytes(ZONE, zone)))
}

fn answered_by(address: IpAddr, port: Option<u16>, protocol: &Attributes) -> Attributes {
    let protocol = protocol.clone().bytes(2, &port.unwrap_or_default().to_be_bytes());
    let tuple = tuple(Family::of(address), &octets(address), &protocol);
    let by_port = if port.is_some() { BY_SOURCE_PORT } else { 0 };
    let flags = filter(2, BY_SOURCE | BY_PROTOCOL | by_port);
    Attributes::default().nest(TUPLE_REPLY, &tuple).nest(FILTER, &flags)
}

/// A request that fits no flow, and that kernels refuse as senseless if they can tell flows by their status (Linux 5.18);
/// others would forget answered ones too.
pub(super) fn trial() -> Attributes {
    let nobody = answered_by(IpAddr::from([0, 0, 0, 0]), Some(0), &Attributes::default().bytes(1, &[TCP]));
    nobody.number(STATUS, 0).number(STATUS_MASK, 0)
}

fn tuple(family: Family, source: &[u8], protocol: &Attributes) -> Attributes {
    let (first, length) = match family {
        Family::Ipv4 => (1, 4),
        Family::Ipv6 => (3, 16),
    };
    let source = source.get(..length).unwrap_or_default();
    let addresses = Attributes::default().bytes(first, source).bytes(first + 1, &[0; 16][..length]);
    Attributes::default().nest(1, &addresses).nest(2, protocol)
}

/// Which fields of a tuple count; these flags, unlike other numbers, are in host order.
fn filter(direction: u16, flags: u32) -> Attributes {
    Attributes::default().bytes(direction, &flags.to_ne_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    const DNS: HostPorts = HostPorts { protocol: Protocol::Udp, address: None, first: 53, count: 1 };

    fn published(ports: HostPorts, last: &[u8]) -> BTreeMap<HostPorts, Targets> {
        let targets = last.iter().map(|last| (IpAddr::from([10, 213, 0, *last]), 5353));
        BTreeMap::from([(ports, targets.collect())])
    }

    fn target(last: u8) -> Stale {
        Stale::Target(IpAddr::from([10, 213, 0, last]), Some(5353))
    }

    #[test]
    fn flows_of_targets_that_left_are_stale_and_no_others() {
        let before = published(DNS, &[2, 3]);
        assert_eq!(stale(Some(&before), &published(DNS, &[3, 4])), [target(2)]);
        assert_eq!(stale(Some(&before), &BTreeMap::new()).len(), 2);
        assert_eq!(stale(Some(&before), &before), []);
    }

    #[test]
    fn flows_from_before_the_port_was_published_are_stale() {
        let now = published(DNS, &[2]);
        assert_eq!(stale(None, &now), [Stale::Port(Family::Ipv4, 53)]);
        assert_eq!(stale(Some(&published(DNS, &[])), &now), [Stale::Port(Family::Ipv4, 53)]);
        assert_eq!(stale(Some(&BTreeMap::new()), &published(DNS, &[])), []);
    }

    #[test]
    fn of_tcp_only_what_nobody_answered_is_stale() {
        let web = HostPorts { protocol: Protocol::Tcp, ..DNS };
        let unanswered = Stale::Unanswered(IpAddr::from([10, 213, 0, 2]), Some(5353));
        assert_eq!(stale(Some(&published(web, &[2])), &published(web, &[3])), [unanswered]);
        assert_eq!(stale(None, &published(web, &[3])), []);
    }
}
