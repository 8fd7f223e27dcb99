//! Choosing a free range of addresses for a network: the first one of the pools below that overlaps nothing.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use sha2::{Digest, Sha256};

/// Private addresses, and the prefix of one network in them. A bridge has 1,023 ports, and 1,021 containers fit a /22.
const POOLS: [(Ipv4Net, u8); 2] = [
    (Ipv4Net::new_assert(Ipv4Addr::new(172, 16, 0, 0), 12), 22),
    (Ipv4Net::new_assert(Ipv4Addr::new(192, 168, 0, 0), 16), 24),
];
/// Left to a Docker beside us: its own bridge begins there, be it started later.
const DOCKER: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(172, 16, 0, 0), 15);

/// A range of IPv4 that overlaps none of those `taken`; `None` when all are.
pub(crate) fn free_ipv4(taken: &[IpNet]) -> Option<IpNet> {
    let taken: Vec<IpNet> = taken.iter().copied().chain([DOCKER.into()]).collect();
    POOLS.iter().find_map(|(pool, prefix)| first_free((*pool).into(), *prefix, &taken))
}

/// As [`free_ipv4`], of the host's own range of private addresses (RFC 4193).
pub(crate) fn free_ipv6(own: Ipv6Net, taken: &[IpNet]) -> Option<IpNet> {
    first_free(own.into(), 64, taken)
}

/// The /48 of private addresses that belongs to this engine of this host: no other has the same, so that sites can be
/// joined.
pub fn own_ipv6(instance: &str) -> Ipv6Net {
    let machine = std::fs::read_to_string("/etc/machine-id").unwrap_or_default();
    let digest = Sha256::digest(format!("{}/{instance}", machine.trim()).as_bytes());
    let mut octets = [0; 16];
    octets[0] = 0xfd;
    octets[1..6].copy_from_slice(&digest[..5]);
    Ipv6Net::new_assert(Ipv6Addr::from(octets), 48)
}

/// First and last address, as numbers.
pub(crate) fn bounds(net: IpNet) -> (u128, u128) {
    (number(net.network()), number(net.broadcast()))
}

/// An address as a number.
pub(crate) fn number(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => u32::from(address).into(),
        IpAddr::V6(address) => address.into(),
    }
}

/// The address of this family with that number.
pub(crate) fn address(number: u128, ipv6: bool) -> IpAddr {
    match u32::try_from(number) {
        Ok(number) if !ipv6 => Ipv4Addr::from(number).into(),
        _ => Ipv6Addr::from(number).into(),
    }
}

/// The first address of a range that a host can have.
pub(crate) fn first_host(net: IpNet) -> IpAddr {
    address(bounds(net).0 + 1, matches!(net, IpNet::V6(_)))
}

/// Whether two ranges have an address in common.
pub(crate) fn overlap(one: IpNet, other: IpNet) -> bool {
    one.contains(&other) || other.contains(&one)
}

/// The first part of the pool with this prefix that overlaps none of those `taken`.
fn first_free(pool: IpNet, prefix: u8, taken: &[IpNet]) -> Option<IpNet> {
    let mut taken: Vec<_> = taken.iter().filter(|net| overlap(**net, pool)).map(|net| bounds(*net)).collect();
    taken.sort_unstable();
    let mut taken = taken.into_iter().peekable();
    let mut free_from = 0;
    pool.subnets(prefix).ok()?.find(|part| {
        let (first, last) = bounds(*part);
        // Sorted by where they begin, so what ends last is remembered.
        while let Some((_, end)) = taken.next_if(|(begin, _)| *begin <= last) {
            free_from = free_from.max(end.saturating_add(1));
        }
        free_from <= first
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nets(texts: &[&str]) -> Vec<IpNet> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn the_first_range_that_overlaps_nothing_is_taken() {
        let free = |taken: &[&str]| free_ipv4(&nets(taken)).map(|net| net.to_string());
        assert_eq!(free(&[]).as_deref(), Some("172.18.0.0/22"));
        assert_eq!(free(&["172.18.0.0/22", "10.0.0.0/8"]).as_deref(), Some("172.18.4.0/22"));
        assert_eq!(free(&["172.18.5.7/32", "172.18.0.0/24"]).as_deref(), Some("172.18.8.0/22"));
        assert_eq!(free(&["172.18.9.0/24", "172.18.0.0/21"]).as_deref(), Some("172.18.12.0/22"));
        assert_eq!(free(&["172.16.0.0/12", "192.168.0.0/24"]).as_deref(), Some("192.168.1.0/24"));
        assert_eq!(free(&["172.16.0.0/12", "192.0.0.0/8"]), None);
    }

    #[test]
    fn all_ranges_are_given_before_there_is_none() {
        let mut taken = Vec::new();
        while let Some(net) = free_ipv4(&taken) {
            assert!(!taken.iter().any(|other| overlap(*other, net)), "{net}");
            taken.push(net);
        }
        assert_eq!(taken.len(), 14 * 64 + 256);
    }

    #[test]
    fn each_engine_has_private_addresses_of_its_own() {
        let one = own_ipv6("one");
        let other = own_ipv6("other");
        assert_ne!(one, other);
        assert_eq!((one.prefix_len(), one.addr().octets()[0]), (48, 0xfd));
        let first = free_ipv6(one, &[]).unwrap();
        let second = free_ipv6(one, &[first]).unwrap();
        assert!(one.contains(&one.addr()) && first != second && first.prefix_len() == 64);
    }
}
