//! The names and numbers of the overlay's VXLAN interfaces, which the packet filter matches too.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

/// All addresses inside WireGuard: a /16 for each route. The range is reserved, and routed nowhere else.
pub(crate) const INNER: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(247, 112, 0, 0), 14);

/// VXLAN between the hosts' own addresses.
pub(crate) const PLAIN: &str = "rsvx0";

/// VXLAN inside WireGuard.
pub(crate) const TUNNELLED: &str = "rsvx1";

/// The network identifier in VXLAN's header: one for all networks, since they are told apart by their addresses.
pub(crate) const PLAIN_VNI: u32 = 4096;

/// Far from those that Swarm and Calico use.
pub(crate) const TUNNELLED_VNI: u32 = 0x72_7376;
