//! The Ethernet frames that tell a network where an address is now. Pure.

use std::net::{IpAddr, Ipv6Addr};

use crate::overlay::checksum;

const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
const ICMPV6: u8 = 58;
/// Bytes of an advertisement with one option.
const ADVERTISEMENT: u8 = 32;

/// An ARP announcement (RFC 5227, 2.3), or an unsolicited neighbour advertisement (RFC 4861, 7.2.6).
pub(super) fn frame(mac: [u8; 6], address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => {
            let ethernet = [&[0xff; 6][..], &mac, &[0x08, 0x06]].concat();
            // Ethernet, IPv4, the lengths of their addresses, a request.
            let header = [0, 1, 0x08, 0, 6, 4, 0, 1];
            [&ethernet[..], &header, &mac, &address.octets(), &[0; 6], &address.octets()].concat()
        }
        IpAddr::V6(address) => {
            let ethernet = [&[0x33, 0x33, 0, 0, 0, 1][..], &mac, &[0x86, 0xdd]].concat();
            // Receivers accept only a hop limit of 255.
            let header = [0x60, 0, 0, 0, 0, ADVERTISEMENT, ICMPV6, 255];
            let addresses = [address.octets(), ALL_NODES.octets()].concat();
            // The flag "override", the target, and the option "target link-layer address".
            let mut message = [&[136, 0, 0, 0, 0x20, 0, 0, 0][..], &address.octets(), &[2, 1], &mac].concat();
            let sum = checksum(&[&addresses[..], &[0, ICMPV6, 0, ADVERTISEMENT], &message].concat());
            message[2..4].copy_from_slice(&sum.to_be_bytes());
            [&ethernet[..], &header, &addresses, &message].concat()
        }
    }
}
