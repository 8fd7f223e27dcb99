//! What the kernel is told for the cluster's networks, as plain data: one key for each thing that can be there once, and
//! what is to be there. Nodes are known by their number, from which all else that names them follows: hardware address,
//! next hop, mark and routing table.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};

use super::underlay::Route;

/// First octets of a node's hardware address in the tunnel (locally administered, unicast); its number ends it.
const NODE_MARK: [u8; 4] = [0x02, 0x73, 0, 0];
/// The table and the packet mark of node 0; the packet filter knows marks by the first octet.
const RETURN: u32 = 0x5200_0000;
/// The routing table of the host.
pub(super) const MAIN: u32 = 254;

/// An interface of ours that has addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Device {
    /// VXLAN between the hosts' own addresses.
    Plain,
    /// VXLAN inside WireGuard.
    Tunnelled,
    /// Carries that, and encrypted networks.
    WireGuard,
    /// Has the gateway addresses of all networks.
    Gateways,
}

impl Device {
    pub(super) const VXLAN: [Self; 2] = [Self::Plain, Self::Tunnelled];

    /// The one by which containers' packets leave on a route.
    pub(super) fn of(route: Route) -> Self {
        if route == Route::Plain { Self::Plain } else { Self::Tunnelled }
    }
}

/// A family of addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Family {
    /// IPv4.
    V4,
    /// IPv6.
    V6,
}

/// Rules of which table is looked at. A packet without a mark of ours skips all of them in one step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rule {
    /// Packets without a mark go on behind [`Rule::End`].
    Skip,
    /// Packets with this node's mark go back to it.
    Node(u16),
    /// Where the first one leads.
    End,
}

/// What can be there once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    /// An address of this host.
    Address(Device, IpAddr),
    /// Where packets for the hardware address of a node go.
    Forward(Device, u16),
    /// The hardware address of a next hop.
    Neighbour(Device, u16, Family),
    /// A rule.
    Rule(Family, Rule),
    /// A route: its table and destination.
    Route(u32, IpNet),
    /// The route to a task of an encrypted network, into the tunnel.
    Encrypted(IpNet),
}

impl Key {
    /// The interface that it is a setting of.
    pub(super) fn device(self) -> Option<Device> {
        match self {
            Self::Address(device, _) | Self::Forward(device, _) | Self::Neighbour(device, ..) => Some(device),
            _ => None,
        }
    }

    /// The family that a kernel must know for it.
    pub(super) fn family(self) -> Family {
        match self {
            Self::Address(_, address) => Family::of(address),
            // The device's own affair, whatever family leads to the node.
            Self::Forward(..) => Family::V4,
            Self::Neighbour(.., family) | Self::Rule(family, _) => family,
            Self::Route(_, destination) | Self::Encrypted(destination) => Family::of(destination.addr()),
        }
    }
}

/// What is to be there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Value {
    /// That it is there says all.
    Present,
    /// Of a forwarding entry: the node's data address.
    At(IpAddr),
    /// Of a route: by this node.
    Via { node: u16, device: Device, mtu: u32 },
    /// Of a route into WireGuard.
    Mtu(u32),
    /// Of a route: nowhere.
    Unreachable,
}

impl Family {
    pub(super) const BOTH: [Self; 2] = [Self::V4, Self::V6];

    pub(super) fn of(address: IpAddr) -> Self {
        if address.is_ipv4() { Self::V4 } else { Self::V6 }
    }

    /// All of its addresses.
    pub(super) fn everything(self) -> IpNet {
        match self {
            Self::V4 => Ipv4Net::default().into(),
            Self::V6 => Ipv6Net::default().into(),
        }
    }
}

/// The hardware address of a node in the tunnel.
pub fn node_mac(number: u16) -> [u8; 6] {
    let [a, b, c, d] = NODE_MARK;
    let [high, low] = number.to_be_bytes();
    [a, b, c, d, high, low]
}

/// The node that has this hardware address.
pub(super) fn node_of_mac(mac: &[u8]) -> Option<u16> {
    let (mark, number) = mac.split_first_chunk::<4>()?;
    (*mark == NODE_MARK).then_some(())?;
    Some(u16::from_be_bytes(number.try_into().ok()?))
}

/// The next hop of routes by a node. It is the key of a neighbour entry and on no wire, so nothing else can have it.
pub(super) fn next_hop(number: u16, family: Family) -> IpAddr {
    let [high, low] = number.to_be_bytes();
    match family {
        Family::V4 => Ipv4Addr::new(169, 254, high, low).into(),
        Family::V6 => Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0x73, number).into(),
    }
}

/// What a node sends by to others for itself: of no network, so that it is answered by the same way as its clients are.
pub(super) fn own_address(number: u16, family: Family) -> IpAddr {
    match family {
        Family::V4 => next_hop(number, family),
        Family::V6 => Ipv6Addr::new(0xfd73, 0x7678, 0, 0, 0, 0, 0, number).into(),
    }
}

/// Where other nodes reach a node through the overlay, on whichever route works.
pub fn node_address(number: u16) -> IpAddr {
    own_address(number, Family::V4)
}

/// A node's addresses of both families.
pub(crate) fn own_addresses(number: u16) -> [IpAddr; 2] {
    Family::BOTH.map(|family| own_address(number, family))
}

/// The node that this next hop stands for.
pub(super) fn node_of_hop(hop: IpAddr) -> Option<u16> {
    let number = match hop {
        IpAddr::V4(hop) => u16::from_be_bytes([hop.octets()[2], hop.octets()[3]]),
        IpAddr::V6(hop) => hop.segments()[7],
    };
    (next_hop(number, Family::of(hop)) == hop).then_some(number)
}

/// The mark of packets that are to go back to a node, and the number of the table that leads there.
pub fn return_mark(number: u16) -> u32 {
    RETURN | u32::from(number)
}

/// The node whose mark this is.
pub(super) fn node_of_mark(mark: u32) -> Option<u16> {
    u16::try_from(mark.checked_sub(RETURN)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_read_back_from_all_that_follows_from_its_number() {
        for number in [1, 2, 255, 256, 43_518, u16::MAX] {
            assert_eq!(node_of_mac(&node_mac(number)), Some(number));
            assert_eq!(node_of_mark(return_mark(number)), Some(number));
            for family in Family::BOTH {
                assert_eq!(node_of_hop(next_hop(number, family)), Some(number));
            }
        }
        assert_eq!(node_of_mac(&[2, 0x72, 0, 0, 0, 1]), None);
        assert_eq!(node_of_hop(IpAddr::from([10, 0, 0, 1])), None);
        assert_eq!((node_of_mark(7), node_of_mark(RETURN + 0x1_0000)), (None, None));
    }
}
