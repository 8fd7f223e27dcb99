//! Entries to messages of rtnetlink and back. What is written carries a protocol number of ours, so that it is known again
//! and nobody else's is ever touched.

use std::net::IpAddr;

use ipnet::IpNet;
use rtnetlink::{
    packet_core::{
        NLM_F_ACK, NLM_F_CREATE, NLM_F_DUMP, NLM_F_EXCL, NLM_F_REPLACE, NLM_F_REQUEST, NetlinkMessage,
    },
    packet_route::{
        AddressFamily, RouteNetlinkMessage,
        address::{AddressAttribute, AddressHeaderFlags, AddressMessage, AddressScope},
        neighbour::{NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState},
        route::{
            RouteAddress, RouteAttribute, RouteFlags, RouteMessage, RouteMetric, RouteProtocol, RouteScope,
            RouteType,
        },
        rule::{RuleAction, RuleAttribute, RuleFlags, RuleMessage},
    },
};

use super::entry::{
    Device, Family, Key, MAIN, Rule, Value, next_hop, node_mac, node_of_hop, node_of_mac, node_of_mark,
    return_mark,
};
use super::underlay::ROUTE_PREFIX;

/// Who made a route or a rule.
pub(crate) const OURS: RouteProtocol = RouteProtocol::Other(82);
/// Routes to tasks of this host have a smaller one: where a task is counts more than where it is said to be.
const METRIC: u32 = 20;
/// Rules are looked at in this order; ours are neighbours, so that nobody else's are between them.
const SKIP: u32 = 2073;
const NODES: u32 = SKIP + 1;
const END: u32 = NODES + 1;
/// The part of a mark that says that it is one of ours.
const MARK_MASK: u32 = 0xff00_0000;

type Message = NetlinkMessage<RouteNetlinkMessage>;

/// Numbers of our interfaces.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Interfaces {
    pub(super) plain: Option<u32>,
    pub(super) tunnelled: Option<u32>,
    pub(super) wireguard: Option<u32>,
    pub(super) gateways: u32,
}

impl Interfaces {
    /// Which of them has this index.
    pub(super) fn device(self, index: u32) -> Option<Device> {
        [Device::Plain, Device::Tunnelled, Device::WireGuard, Device::Gateways]
            .into_iter()
            .find(|device| self.index(*device) == Some(index))
    }

    pub(super) fn index(self, device: Device) -> Option<u32> {
        match device {
            Device::Plain => self.plain,
            Device::Tunnelled => self.tunnelled,
            Device::WireGuard => self.wireguard,
            Device::Gateways => Some(self.gateways),
        }
    }
}

/// The message that makes an entry, or takes it away if there is no value. `None` when its interface is not there.
pub(super) fn write(key: Key, value: Option<Value>, interfaces: Interfaces) -> Option<Message> {
    use RouteNetlinkMessage as M;
    let is_new = value.is_some();
    let inner = match key {
        Key::Address(Device::WireGuard, at) => {
            either(is_new, M::NewAddress, M::DelAddress, inner_address(interfaces.wireguard?, at))
        }
        Key::Address(device, at) => {
            either(is_new, M::NewAddress, M::DelAddress, address(interfaces.index(device)?, at))
        }
        Key::Forward(device, node) => {
            either(is_new, M::NewNeighbour, M::DelNeighbour, forward(interfaces.index(device)?, node, value))
        }
        Key::Neighbour(device, node, family) => either(
            is_new,
            M::NewNeighbour,
            M::DelNeighbour,
            neighbour(interfaces.index(device)?, node, family),
        ),
        Key::Rule(family, which) => either(is_new, M::NewRule, M::DelRule, rule(family, which)),
        Key::Route(table, destination) => {
            either(is_new, M::NewRoute, M::DelRoute, route(interfaces, table, destination, value)?)
        }
        Key::Encrypted(network) => {
            either(is_new, M::NewRoute, M::DelRoute, encrypted(interfaces.wireguard?, network, value))
        }
    };
    let mut message = Message::from(inner);
    message.header.flags = NLM_F_REQUEST | NLM_F_ACK;
    if is_new {
        // A rule replaces none, it would be there twice.
        let again = if matches!(key, Key::Rule(..)) { NLM_F_EXCL } else { NLM_F_REPLACE };
        message.header.flags |= NLM_F_CREATE | again;
    }
    Some(message)
}

fn either<T>(
    is_new: bool,
    make: fn(T) -> RouteNetlinkMessage,
    remove: fn(T) -> RouteNetlinkMessage,
    message: T,
) -> RouteNetlinkMessage {
    if is_new { make(message) } else { remove(message) }
}

pub(super) fn wire(family: Family) -> AddressFamily {
    match family {
        Family::V4 => AddressFamily::Inet,
        Family::V6 => AddressFamily::Inet6,
    }
}

pub(super) fn address(index: u32, address: IpAddr) -> AddressMessage {
    let mut message = AddressMessage::default();
    message.header.family = wire(Family::of(address));
    message.header.index = index;
    message.header.prefix_len = IpNet::from(address).prefix_len();
    // Nobody else can have it, so nobody need be asked.
    message.header.flags = AddressHeaderFlags::Nodad;
    message.attributes = vec![AddressAttribute::Local(address), AddressAttribute::Address(address)];
    message
}

/// It brings the route to the other nodes' addresses of its range, with itself as the source.
fn inner_address(index: u32, at: IpAddr) -> AddressMessage {
    let mut message = address(index, at);
    message.header.prefix_len = ROUTE_PREFIX;
    message.header.scope = AddressScope::Link;
    message
}

fn forward(index: u32, node: u16, value: Option<Value>) -> NeighbourMessage {
    let mut message = NeighbourMessage::default();
    message.header.family = AddressFamily::Bridge;
    message.header.ifindex = index;
    message.header.state = NeighbourState::Permanent;
    message.header.flags = NeighbourFlags::Own;
    message.attributes = vec![NeighbourAttribute::LinkLayerAddress(node_mac(node).to_vec())];
    if let Some(Value::At(address)) = value {
        message.attributes.push(NeighbourAttribute::Destination(neighbour_address(address)));
    }
    message
}

fn neighbour(index: u32, node: u16, family: Family) -> NeighbourMessage {
    static_neighbour(index, next_hop(node, family), node_mac(node))
}

/// An entry that is never asked for on the wire.
pub(super) fn static_neighbour(index: u32, address: IpAddr, mac: [u8; 6]) -> NeighbourMessage {
    let mut message = NeighbourMessage::default();
    message.header.family = wire(Family::of(address));
    message.header.ifindex = index;
    message.header.state = NeighbourState::Permanent;
    message.attributes = vec![
        NeighbourAttribute::Destination(neighbour_address(address)),
        NeighbourAttribute::LinkLayerAddress(mac.to_vec()),
    ];
    message
}

fn neighbour_address(address: IpAddr) -> NeighbourAddress {
    match address {
        IpAddr::V4(address) => NeighbourAddress::Inet(address),
        IpAddr::V6(address) => NeighbourAddress::Inet6(address),
    }
}

fn rule(family: Family, which: Rule) -> RuleMessage {
    let mut message = RuleMessage::default();
    message.header.family = wire(family);
    let (priority, action, mut attributes) = match which {
        Rule::Skip => {
            message.header.flags = RuleFlags::Invert;
            let mark = [RuleAttribute::FwMark(return_mark(0)), RuleAttribute::FwMask(MARK_MASK)];
            (SKIP, RuleAction::Goto, [&mark[..], &[RuleAttribute::Goto(END)]].concat())
        }
        Rule::Node(node) => {
            let number = return_mark(node);
            let attributes = [
                RuleAttribute::FwMark(number),
                RuleAttribute::FwMask(u32::MAX),
                RuleAttribute::Table(number),
            ];
            (NODES, RuleAction::ToTable, attributes.to_vec())
        }
        Rule::End => (END, RuleAction::Nop, Vec::new()),
    };
    message.header.action = action;
    attributes.extend([RuleAttribute::Priority(priority), RuleAttribute::Protocol(OURS)]);
    message.attributes = attributes;
    message
}

fn route(
    interfaces: Interfaces,
    table: u32,
    destination: IpNet,
    value: Option<Value>,
) -> Option<RouteMessage> {
    let mut message = RouteMessage::default();
    message.header.address_family = wire(Family::of(destination.addr()));
    message.header.destination_prefix_length = destination.prefix_len();
    message.header.protocol = OURS;
    message.attributes = vec![
        RouteAttribute::Table(table),
        RouteAttribute::Destination(RouteAddress::from(destination.addr())),
        RouteAttribute::Priority(METRIC),
    ];
    match value {
        Some(Value::Via { node, device, mtu }) => {
            message.attributes.push(RouteAttribute::Metrics(vec![RouteMetric::Mtu(mtu)]));
            message.header.kind = RouteType::Unicast;
            message.header.flags = RouteFlags::Onlink;
            let hop = next_hop(node, Family::of(destination.addr()));
            message.attributes.push(RouteAttribute::Gateway(RouteAddress::from(hop)));
            message.attributes.push(RouteAttribute::Oif(interfaces.index(device)?));
        }
        Some(_) => message.header.kind = RouteType::Unreachable,
        // Whatever it is.
        None => message.header.scope = RouteScope::NoWhere,
    }
    Some(message)
}

fn encrypted(interface: u32, network: IpNet, value: Option<Value>) -> RouteMessage {
    let mut message = RouteMessage::default();
    message.header.address_family = wire(Family::of(network.addr()));
    message.header.destination_prefix_length = network.prefix_len();
    message.header.protocol = OURS;
    message.header.kind = RouteType::Unicast;
    message.header.scope = RouteScope::Link;
    message.attributes = vec![
        RouteAttribute::Table(MAIN),
        RouteAttribute::Destination(RouteAddress::from(network.addr())),
        RouteAttribute::Oif(interface),
    ];
    // One that goes may be from an agent that gave it another.
    if let Some(Value::Mtu(mtu)) = value {
        message
            .attributes
            .extend([RouteAttribute::Priority(METRIC), RouteAttribute::Metrics(vec![RouteMetric::Mtu(mtu)])]);
    }
    message
}

/// What to ask to be told of all entries.
pub(super) fn questions(families: &[Family]) -> Vec<Message> {
    let mut questions = Vec::new();
    let mut ask = |inner| {
        let mut message = Message::from(inner);
        message.header.flags = NLM_F_REQUEST | NLM_F_DUMP;
        questions.push(message);
    };
    for family in families {
        let mut addresses = AddressMessage::default();
        let mut routes = RouteMessage::default();
        let mut neighbours = NeighbourMessage::default();
        let mut rules = RuleMessage::default();
        addresses.header.family = wire(*family);
        routes.header.address_family = wire(*family);
        neighbours.header.family = wire(*family);
        rules.header.family = wire(*family);
        ask(RouteNetlinkMessage::GetAddress(addresses));
        ask(RouteNetlinkMessage::GetRoute(routes));
        ask(RouteNetlinkMessage::GetNeighbour(neighbours));
        ask(RouteNetlinkMessage::GetRule(rules));
    }
    let mut forward = NeighbourMessage::default();
    forward.header.family = AddressFamily::Bridge;
    ask(RouteNetlinkMessage::GetNeighbour(forward));
    questions
}

/// The entry that an answer tells of, or the news that it is gone, if it is ours.
pub(super) fn read(answer: &RouteNetlinkMessage, interfaces: Interfaces) -> Option<(Key, Value)> {
    use RouteNetlinkMessage as M;
    match answer {
        M::NewAddress(message) | M::DelAddress(message) => read_address(message, interfaces),
        M::NewNeighbour(message) | M::DelNeighbour(message) => read_neighbour(message, interfaces),
        M::NewRule(message) | M::DelRule(message) => read_rule(message),
        M::NewRoute(message) | M::DelRoute(message) => read_route(message, interfaces),
        _ => None,
    }
}

fn read_address(message: &AddressMessage, interfaces: Interfaces) -> Option<(Key, Value)> {
    let device = interfaces.device(message.header.index)?;
    let address = message.attributes.iter().find_map(|attribute| match attribute {
        AddressAttribute::Address(address) => Some(*address),
        _ => None,
    })?;
    let is_given = !matches!(address, IpAddr::V6(address) if address.is_unicast_link_local());
    is_given.then_some((Key::Address(device, address), Value::Present))
}

fn read_neighbour(message: &NeighbourMessage, interfaces: Interfaces) -> Option<(Key, Value)> {
    let device = interfaces.device(message.header.ifindex)?;
    let node = message.attributes.iter().find_map(|attribute| match attribute {
        NeighbourAttribute::LinkLayerAddress(mac) => node_of_mac(mac),
        _ => None,
    })?;
    let destination = message.attributes.iter().find_map(|attribute| match attribute {
        NeighbourAttribute::Destination(address) => read_neighbour_address(address),
        _ => None,
    })?;
    if message.header.family == AddressFamily::Bridge {
        return Some((Key::Forward(device, node), Value::At(destination)));
    }
    let is_ours = message.header.state == NeighbourState::Permanent && node_of_hop(destination) == Some(node);
    is_ours.then_some((Key::Neighbour(device, node, Family::of(destination)), Value::Present))
}

fn read_neighbour_address(address: &NeighbourAddress) -> Option<IpAddr> {
    match address {
        NeighbourAddress::Inet(address) => Some(IpAddr::V4(*address)),
        NeighbourAddress::Inet6(address) => Some(IpAddr::V6(*address)),
        // Of a forwarding entry, whose family says nothing of this address.
        NeighbourAddress::Other(bytes) => match bytes.len() {
            4 => <[u8; 4]>::try_from(bytes.as_slice()).ok().map(IpAddr::from),
            _ => <[u8; 16]>::try_from(bytes.as_slice()).ok().map(IpAddr::from),
        },
        _ => None,
    }
}

fn read_rule(message: &RuleMessage) -> Option<(Key, Value)> {
    message.attributes.contains(&RuleAttribute::Protocol(OURS)).then_some(())?;
    let family = if message.header.family == AddressFamily::Inet { Family::V4 } else { Family::V6 };
    let rule = match message.header.action {
        RuleAction::Goto => Rule::Skip,
        RuleAction::Nop => Rule::End,
        _ => Rule::Node(message.attributes.iter().find_map(|attribute| match attribute {
            RuleAttribute::FwMark(mark) => node_of_mark(*mark),
            _ => None,
        })?),
    };
    Some((Key::Rule(family, rule), Value::Present))
}

fn read_route(message: &RouteMessage, interfaces: Interfaces) -> Option<(Key, Value)> {
    (message.header.protocol == OURS).then_some(())?;
    let mut table = u32::from(message.header.table);
    let family = if message.header.address_family == AddressFamily::Inet { Family::V4 } else { Family::V6 };
    let mut destination = family.everything().addr();
    let mut hop = None;
    let mut device = None;
    let mut mtu = u32::MAX;
    for attribute in &message.attributes {
        match attribute {
            RouteAttribute::Table(number) => table = *number,
            RouteAttribute::Destination(RouteAddress::Inet(address)) => destination = IpAddr::V4(*address),
            RouteAttribute::Destination(RouteAddress::Inet6(address)) => destination = IpAddr::V6(*address),
            RouteAttribute::Gateway(RouteAddress::Inet(address)) => hop = node_of_hop(IpAddr::V4(*address)),
            RouteAttribute::Gateway(RouteAddress::Inet6(address)) => hop = node_of_hop(IpAddr::V6(*address)),
            RouteAttribute::Oif(index) => device = interfaces.device(*index),
            RouteAttribute::Metrics(metrics) => {
                if let [RouteMetric::Mtu(bytes)] = metrics[..] {
                    mtu = bytes;
                }
            }
            _ => {}
        }
    }
    let destination = IpNet::new(destination, message.header.destination_prefix_length).ok()?;
    let value = match message.header.kind {
        RouteType::Unreachable => Value::Unreachable,
        _ if device == Some(Device::WireGuard) => {
            return Some((Key::Encrypted(destination), Value::Mtu(mtu)));
        }
        // Those to tasks of this host go with their interfaces.
        _ => Value::Via { node: hop?, device: device?, mtu },
    };
    Some((Key::Route(table, destination), value))
}

/// An entry in words.
pub(super) fn describe(key: Key) -> String {
    match key {
        Key::Address(_, address) => format!("address {address} of this host on overlay networks"),
        Key::Forward(_, node) | Key::Neighbour(_, node, _) => format!("the forwarding entry for node {node}"),
        Key::Rule(_, Rule::Node(node)) => format!("the routing rule for replies via node {node}"),
        Key::Rule(..) => "the routing rules for replies via other nodes".to_owned(),
        Key::Encrypted(network) => format!("the encrypted route to {network}"),
        Key::Route(MAIN, destination) => format!("the route to {destination}"),
        Key::Route(_, _) => "a route for replies via another node".to_owned(),
    }
}
