//! The few nf_tables expressions our rules are made of.
//!
//! A rule is a list of expressions that run left to right over sixteen 4-byte registers; a comparison that fails, and
//! a look-up that finds nothing, end the rule. Values on registers are bytes as in the packet; numbers the kernel
//! computes are in host order.

use std::net::{IpAddr, Ipv6Addr};

use ipnet::Ipv4Net;

use super::{attribute::Attributes, set::Set};

/// The first 4-byte register; a concatenation goes on from there.
const REGISTER: u32 = 8;
const VERDICT_REGISTER: u32 = 0;
const VERDICT_DROP: i32 = 0;
const VERDICT_ACCEPT: i32 = 1;
const VERDICT_JUMP: i32 = -3;
const VERDICT_RETURN: i32 = -5;

const META_ETHERNET: u32 = 1;
const META_MARK: u32 = 3;
const META_FAMILY: u32 = 15;
const META_PROTOCOL: u32 = 16;
const TRACK_STATE: u32 = 0;
const TRACK_DIRECTION: u32 = 1;
const TRACK_STATUS: u32 = 2;
const TRACK_MARK: u32 = 3;
const STATUS_DESTINATION_TRANSLATED: u32 = 1 << 5;
const NETWORK_HEADER: u32 = 1;
const TRANSPORT_HEADER: u32 = 2;

/// What connection tracking says of a packet.
#[derive(Debug, Clone, Copy)]
#[repr(u32)]
pub(super) enum Tracked {
    Invalid = 1 << 0,
    /// Part of a connection that was allowed before, or an error about one.
    Known = (1 << 1) | (1 << 2),
    New = 1 << 3,
}

/// What a routing table has for an address.
#[derive(Debug, Clone, Copy)]
#[repr(u32)]
pub(super) enum Route {
    /// It is this host's.
    Local = 2,
}

/// Version of IP.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub(crate) enum Family {
    Ipv4 = 2,
    Ipv6 = 10,
}

impl Family {
    pub(super) const BOTH: [Self; 2] = [Self::Ipv4, Self::Ipv6];

    pub(crate) fn of(address: IpAddr) -> Self {
        if address.is_ipv4() { Self::Ipv4 } else { Self::Ipv6 }
    }

    /// Bytes of an address.
    fn length(self) -> u32 {
        match self {
            Self::Ipv4 => 4,
            Self::Ipv6 => 16,
        }
    }
}

/// Which address of a packet.
#[derive(Debug, Clone, Copy)]
pub(super) enum Address {
    Source,
    Destination,
}

/// Which interface of a packet.
#[derive(Debug, Clone, Copy)]
pub(super) enum Interface {
    In = 6,
    Out = 7,
}

/// A header of a packet.
#[derive(Debug, Clone, Copy)]
pub(super) enum Header {
    Link = 0,
    Network = 1,
    Transport = 2,
}

/// A comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Is {
    Equal,
    NotEqual,
}

/// The expressions of one rule.
#[derive(Debug, Default, Clone)]
pub(super) struct Expressions(Attributes);

impl Expressions {
    pub(super) fn as_attributes(&self) -> &Attributes {
        &self.0
    }

    /// The packet comes in or leaves by this interface, or does not. With `*` at its end the name is a beginning.
    pub(super) fn interface(self, which: Interface, is: Is, name: &str) -> Self {
        let whole = super::entry::interface(name);
        let value = name.strip_suffix('*').map_or(&whole[..], str::as_bytes);
        self.meta(which as u32, REGISTER).compare(is, value)
    }

    /// The interface is in the set, or is not.
    pub(super) fn interface_in(self, which: Interface, is: Is, set: Set) -> Self {
        self.meta(which as u32, REGISTER).member(is, set)
    }

    /// Both interfaces, the incoming one first, are in the set.
    pub(super) fn interfaces_in(self, set: Set) -> Self {
        let both = self.meta(Interface::In as u32, REGISTER).meta(Interface::Out as u32, REGISTER + 4);
        both.member(Is::Equal, set)
    }

    /// It is a packet of this version of IP.
    pub(super) fn family(self, family: Family) -> Self {
        self.meta(META_FAMILY, REGISTER).compare(Is::Equal, &[family as u8])
    }

    /// The address lies in the set, or does not.
    pub(super) fn address_in(self, which: Address, is: Is, family: Family, set: Set) -> Self {
        self.family(family).address(which, family, REGISTER).member(is, set)
    }

    /// Both addresses, the source first, are in the set.
    pub(super) fn addresses_in(self, is: Is, family: Family, set: Set) -> Self {
        let source = self.family(family).address(Address::Source, family, REGISTER);
        source.address(Address::Destination, family, REGISTER + family.length() / 4).member(is, set)
    }

    /// A packet of this family from or to 127.0.0.0/8 or `::1`, or from or to elsewhere.
    pub(super) fn loopback(self, family: Family, which: Address, is: Is) -> Self {
        let rule = self.family(family);
        match family {
            Family::Ipv4 => {
                let first = if matches!(which, Address::Source) { 12 } else { 16 };
                rule.payload(NETWORK_HEADER, first, 1, REGISTER).compare(is, &[127])
            }
            Family::Ipv6 => rule.address(which, family, REGISTER).compare(is, &Ipv6Addr::LOCALHOST.octets()),
        }
    }

    /// The address is one of IPv4 in this range.
    pub(super) fn address_within(self, which: Address, range: Ipv4Net) -> Self {
        let address = self.family(Family::Ipv4).address(which, Family::Ipv4, REGISTER);
        address
            .masked(u32::from_ne_bytes(range.netmask().octets()))
            .compare(Is::Equal, &range.network().octets())
    }

    /// The four bytes at this offset from the transport header are `value`, as far as `mask` goes.
    pub(super) fn transport_word(self, offset: u32, mask: u32, value: u32) -> Self {
        self.payload(TRANSPORT_HEADER, offset, 4, REGISTER)
            .masked(mask.to_be())
            .compare(Is::Equal, &value.to_be_bytes())
    }

    /// What the routing tables say of the destination.
    pub(super) fn destination(self, is: Is, route: Route) -> Self {
        self.route(3, 2).compare(is, &(route as u32).to_ne_bytes())
    }

    /// The source is an address of this host.
    pub(super) fn source_is_local(self) -> Self {
        self.route(3, 1).compare(Is::Equal, &(Route::Local as u32).to_ne_bytes())
    }

    /// The same as far as the interface goes that the packet came in by: an address of another one is not local.
    pub(super) fn destination_here(self, is: Is, route: Route) -> Self {
        self.route(3, 2 | 8).compare(is, &(route as u32).to_ne_bytes())
    }

    /// Whether the interface that the packet came in by is the one that leads to this address.
    pub(super) fn leads_back(self, which: Address, does: bool) -> Self {
        let address = if matches!(which, Address::Source) { 1 } else { 2 };
        self.route(1, address | 8 | 32).compare(Is::Equal, &[u8::from(does)])
    }

    /// No route leads to the destination, or one to nowhere. So it is for this host's own addresses, too.
    pub(super) fn leads_nowhere(self) -> Self {
        self.route(1, 2 | 32).compare(Is::Equal, &[0])
    }

    /// The connection's destination was translated: it came through a published port or a virtual address.
    pub(super) fn was_translated(self) -> Self {
        self.track(TRACK_STATUS).any_of(STATUS_DESTINATION_TRANSLATED)
    }

    pub(super) fn tracked(self, state: Tracked) -> Self {
        self.track(TRACK_STATE).any_of(state as u32)
    }

    /// The packet goes to the side that opened its connection.
    pub(super) fn in_reply(self) -> Self {
        self.track(TRACK_DIRECTION).compare(Is::Equal, &[1])
    }

    /// The packet's mark and its source are in the set.
    pub(super) fn mark_and_source_in(self, family: Family, set: Set) -> Self {
        self.meta(META_MARK, REGISTER).address(Address::Source, family, REGISTER + 1).member(Is::Equal, set)
    }

    /// The transport protocol.
    pub(super) fn protocol(self, number: u8) -> Self {
        self.meta(META_PROTOCOL, REGISTER).compare(Is::Equal, &[number])
    }

    /// The destination port is in the set.
    pub(super) fn port_in(self, set: Set) -> Self {
        self.payload(TRANSPORT_HEADER, 2, 2, REGISTER).member(Is::Equal, set)
    }

    /// The destination port is this one.
    pub(super) fn port_is(self, port: u16) -> Self {
        self.payload(TRANSPORT_HEADER, 2, 2, REGISTER).compare(Is::Equal, &port.to_be_bytes())
    }

    /// Puts protocol and destination port on the registers, after the destination if a family is given.
    pub(super) fn port(self, address: Option<Family>) -> Self {
        let (rule, next) = match address {
            None => (self, REGISTER),
            Some(family) => {
                let rule = self.family(family).address(Address::Destination, family, REGISTER);
                (rule, REGISTER + family.length() / 4)
            }
        };
        rule.meta(META_PROTOCOL, next).payload(TRANSPORT_HEADER, 2, 2, next + 1)
    }

    /// Puts the destination on the registers.
    pub(super) fn destination_address(self, family: Family) -> Self {
        self.family(family).address(Address::Destination, family, REGISTER)
    }

    /// Puts the sender's hardware address on the registers.
    pub(super) fn sender(self) -> Self {
        self.payload(0, 6, 6, REGISTER)
    }

    /// The packet is of this type of Ethernet, or is not.
    pub(super) fn ethernet(self, is: Is, kind: u16) -> Self {
        self.meta(META_ETHERNET, REGISTER).compare(is, &kind.to_be_bytes())
    }

    /// The incoming interface with some bytes of the packet is not in the set.
    pub(super) fn sent_otherwise(self, header: Header, offset: u32, length: u32, set: Set) -> Self {
        let interface = self.meta(Interface::In as u32, REGISTER);
        interface.payload(header as u32, offset, length, REGISTER + 4).member(Is::NotEqual, set)
    }

    /// A message of ICMPv6 of this type.
    pub(super) fn icmpv6(self, kind: u8) -> Self {
        self.protocol(58).payload(TRANSPORT_HEADER, 0, 1, REGISTER).compare(Is::Equal, &[kind])
    }

    /// Puts the next of `count` numbers from `first` on the registers.
    pub(super) fn next_of(self, count: u32, first: u32) -> Self {
        let number = Attributes::default().number(1, REGISTER).number(2, count).number(3, 0).number(4, first);
        self.add("numgen", &number)
    }

    /// Replaces what is on the registers by what the map has for it.
    pub(super) fn look_up(self, map: Set) -> Self {
        self.lookup(map, Some(REGISTER), Is::Equal)
    }

    /// Adds the key that was loaded last to a set.
    pub(super) fn add_to(self, set: Set) -> Self {
        self.add("dynset", &Attributes::default().text(1, set.name()).number(3, 0).number(4, REGISTER))
    }

    /// Goes to the chain that the map has for what is on the registers.
    pub(super) fn dispatch(self, map: Set) -> Self {
        self.lookup(map, Some(VERDICT_REGISTER), Is::Equal)
    }

    /// Translates the destination to the address on the registers, and to the port behind it.
    pub(super) fn translate(self, family: Family, with_port: bool) -> Self {
        let mut nat =
            Attributes::default().number(1, 1).number(2, u32::from(family as u8)).number(3, REGISTER);
        if with_port {
            nat = nat.number(5, REGISTER + family.length() / 4);
        }
        self.add("nat", &nat)
    }

    /// Lets the packet come from the same address, and from a port between the two that the map has for its protocol.
    pub(super) fn turn_port(self, family: Family, map: Set) -> Self {
        let ports = REGISTER;
        let address = REGISTER + 2;
        let nat = Attributes::default().number(1, 0).number(2, u32::from(family as u8));
        let nat = nat.number(3, address).number(5, ports).number(6, ports + 1);
        self.meta(META_PROTOCOL, REGISTER)
            .look_up(map)
            .address(Address::Source, family, address)
            .add("nat", &nat)
    }

    /// Translates the destination port to the one that the map has for it.
    pub(super) fn redirect(self, family: Family, map: Set) -> Self {
        let nat = Attributes::default().number(1, 1).number(2, u32::from(family as u8)).number(5, REGISTER);
        self.family(family).port(None).look_up(map).add("nat", &nat)
    }

    /// The connection's destination port was in the set before it was translated.
    pub(super) fn original_port_in(self, set: Set) -> Self {
        self.add("ct", &Attributes::default().number(1, REGISTER).number(2, 12).bytes(3, &[0]))
            .member(Is::Equal, set)
    }

    /// Lets the packet come from a port of the range.
    pub(super) fn translate_source_port(self, family: Family, first: u16, last: u16) -> Self {
        let nat = Attributes::default().number(1, 0).number(2, u32::from(family as u8));
        self.family(family)
            .load(REGISTER, &first.to_be_bytes())
            .load(REGISTER + 1, &last.to_be_bytes())
            .add("nat", &nat.number(5, REGISTER).number(6, REGISTER + 1))
    }

    /// Gives the packet the source that the map has for the interface it leaves by.
    pub(super) fn translate_source(self, family: Family, map: Set) -> Self {
        let nat = Attributes::default().number(1, 0).number(2, u32::from(family as u8)).number(3, REGISTER);
        self.family(family).meta(Interface::Out as u32, REGISTER).look_up(map).add("nat", &nat)
    }

    /// Lowers the maximum segment size in a SYN of TCP to what its route carries.
    pub(super) fn clamp_mss(self) -> Self {
        const SYN: u32 = 0x0002_0000;
        let of_route = Attributes::default().number(1, REGISTER).number(2, 3);
        let to_network_order = Attributes::default()
            .number(1, REGISTER)
            .number(2, REGISTER)
            .number(3, 1)
            .number(4, 2)
            .number(5, 2);
        let option =
            Attributes::default().bytes(2, &[2]).number(3, 2).number(4, 2).number(6, 1).number(7, REGISTER);
        self.protocol(6)
            .transport_word(12, SYN, SYN)
            .add("rt", &of_route)
            .add("byteorder", &to_network_order)
            .add("exthdr", &option)
    }

    /// Gives the packet the address of the interface it leaves by.
    pub(super) fn masquerade(self) -> Self {
        self.add("masq", &Attributes::default())
    }

    /// The bits of `mask` in the packet's mark are these.
    pub(super) fn marked(self, mark: u32, mask: u32) -> Self {
        self.meta(META_MARK, REGISTER).masked(mask).compare(Is::Equal, &mark.to_ne_bytes())
    }

    /// The same of the connection's mark.
    pub(super) fn connection_marked(self, mark: u32, mask: u32) -> Self {
        self.track(TRACK_MARK).masked(mask).compare(Is::Equal, &mark.to_ne_bytes())
    }

    /// Marks the packet.
    pub(super) fn mark(self, mark: u32) -> Self {
        self.load(REGISTER, &mark.to_ne_bytes()).set_mark()
    }

    /// Marks the packet as its connection is.
    pub(super) fn mark_as_connection(self) -> Self {
        self.track(TRACK_MARK).set_mark()
    }

    /// Marks the connection with what is on the registers.
    pub(super) fn mark_connection(self) -> Self {
        self.add("ct", &Attributes::default().number(2, TRACK_MARK).number(4, REGISTER))
    }

    /// Answers with a reset of TCP.
    pub(super) fn reset(self) -> Self {
        self.protocol(6).add("reject", &Attributes::default().number(1, 1).bytes(2, &[0]))
    }

    pub(super) fn drop(self) -> Self {
        self.verdict(VERDICT_DROP, None)
    }

    pub(super) fn accept(self) -> Self {
        self.verdict(VERDICT_ACCEPT, None)
    }

    /// Goes on behind the rule that led to this chain.
    pub(super) fn go_back(self) -> Self {
        self.verdict(VERDICT_RETURN, None)
    }

    pub(super) fn jump(self, chain: &str) -> Self {
        self.verdict(VERDICT_JUMP, Some(chain))
    }

    fn verdict(self, code: i32, chain: Option<&str>) -> Self {
        let mut verdict = Attributes::default().bytes(1, &code.to_be_bytes());
        if let Some(chain) = chain {
            verdict = verdict.text(2, chain);
        }
        let data = Attributes::default().nest(2, &verdict);
        self.add("immediate", &Attributes::default().number(1, VERDICT_REGISTER).nest(2, &data))
    }

    fn load(self, register: u32, value: &[u8]) -> Self {
        let data = Attributes::default().bytes(1, value);
        self.add("immediate", &Attributes::default().number(1, register).nest(2, &data))
    }

    /// Marks the packet with what is on the registers.
    pub(super) fn set_mark(self) -> Self {
        self.add("meta", &Attributes::default().number(2, META_MARK).number(3, REGISTER))
    }

    fn meta(self, key: u32, register: u32) -> Self {
        self.add("meta", &Attributes::default().number(1, register).number(2, key))
    }

    fn track(self, key: u32) -> Self {
        self.add("ct", &Attributes::default().number(1, REGISTER).number(2, key))
    }

    fn payload(self, header: u32, offset: u32, length: u32, register: u32) -> Self {
        let place = Attributes::default().number(1, register).number(2, header);
        self.add("payload", &place.number(3, offset).number(4, length))
    }

    fn address(self, which: Address, family: Family, register: u32) -> Self {
        let offset = match (which, family) {
            (Address::Source, Family::Ipv4) => 12,
            (Address::Destination, Family::Ipv4) => 16,
            (Address::Source, Family::Ipv6) => 8,
            (Address::Destination, Family::Ipv6) => 24,
        };
        self.payload(NETWORK_HEADER, offset, family.length(), register)
    }

    fn route(self, result: u32, flags: u32) -> Self {
        self.add("fib", &Attributes::default().number(1, REGISTER).number(2, result).number(3, flags))
    }

    fn member(self, is: Is, set: Set) -> Self {
        self.lookup(set, None, is)
    }

    fn lookup(self, set: Set, result: Option<u32>, is: Is) -> Self {
        let mut lookup = Attributes::default().text(1, set.name()).number(2, REGISTER);
        if let Some(register) = result {
            lookup = lookup.number(3, register);
        }
        if is == Is::NotEqual {
            lookup = lookup.number(5, 1);
        }
        self.add("lookup", &lookup)
    }

    fn masked(self, mask: u32) -> Self {
        let data = |bytes: u32| Attributes::default().bytes(1, &bytes.to_ne_bytes());
        let bitwise = Attributes::default().number(1, REGISTER).number(2, REGISTER).number(3, 4);
        self.add("bitwise", &bitwise.nest(4, &data(mask)).nest(5, &data(0)))
    }

    fn any_of(self, bits: u32) -> Self {
        self.masked(bits).compare(Is::NotEqual, &[0; 4])
    }

    fn compare(self, is: Is, value: &[u8]) -> Self {
        let operator = u32::from(is == Is::NotEqual);
        let data = Attributes::default().bytes(1, value);
        self.add("cmp", &Attributes::default().number(1, REGISTER).number(2, operator).nest(3, &data))
    }

    fn add(self, name: &str, data: &Attributes) -> Self {
        let expression = Attributes::default().text(1, name).nest(2, data);
        Self(self.0.nest(1, &expression))
    }
}
