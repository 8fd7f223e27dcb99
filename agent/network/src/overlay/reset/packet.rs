//! The bytes that end a connection: a TCP segment for its peer, and a request to the kernel. Pure.

use std::net::IpAddr;

use crate::nft::{Tuple, octets};

const TCP: u8 = 6;
const TCP_HEADER: u8 = 20;
const SYN: u8 = 0x02;
const ACK: u8 = 0x10;
const HOP_LIMIT: u8 = 64;
const SOCK_DESTROY: u16 = 21;
const NLM_F_REQUEST: u16 = 1;
/// A netlink header and `struct inet_diag_req_v2`.
const DESTROY_LENGTH: u32 = 72;

/// An IP packet with the SYN of a client, or the SYN-ACK of a server. On an open connection, connection tracking lets
/// these pass whatever their sequence numbers, as it does late duplicates.
pub(super) fn syn(Tuple { source, destination }: Tuple, from_server: bool) -> Vec<u8> {
    let addresses = [octets(source.ip()), octets(destination.ip())].concat();
    let mut segment = [source.port().to_be_bytes(), destination.port().to_be_bytes()].concat();
    segment.resize(TCP_HEADER.into(), 0);
    segment[12] = (TCP_HEADER / 4) << 4;
    segment[13] = if from_server { SYN | ACK } else { SYN };
    let sum = checksum(&[&addresses[..], &[0, TCP, 0, TCP_HEADER], &segment].concat());
    segment[16..18].copy_from_slice(&sum.to_be_bytes());
    let header: &[u8] = match source.ip() {
        // The kernel fills in the identification and the checksum.
        IpAddr::V4(_) => &[0x45, 0, 0, 20 + TCP_HEADER, 0, 0, 0, 0, HOP_LIMIT, TCP, 0, 0],
        IpAddr::V6(_) => &[0x60, 0, 0, 0, 0, TCP_HEADER, TCP, HOP_LIMIT],
    };
    [header, &addresses, &segment].concat()
}

/// RFC 1071, of an even number of bytes.
pub(crate) fn checksum(bytes: &[u8]) -> u16 {
    let words = bytes.as_chunks().0.iter().map(|word| u16::from_be_bytes(*word));
    !words.fold(0, |sum: u16, word| {
        let (sum, carry) = sum.overflowing_add(word);
        sum + u16::from(carry)
    })
}

/// The netlink request to abort the socket that sends with these addresses.
pub(super) fn destroy(Tuple { source, destination }: Tuple) -> Vec<u8> {
    let family = if source.is_ipv4() { 2 } else { 10 };
    let mut bytes = DESTROY_LENGTH.to_ne_bytes().to_vec();
    bytes.extend(SOCK_DESTROY.to_ne_bytes());
    bytes.extend(NLM_F_REQUEST.to_ne_bytes());
    // Sequence number and sender.
    bytes.extend([0; 8]);
    bytes.extend([family, TCP, 0, 0]);
    // In any state.
    bytes.extend([0xff; 4]);
    bytes.extend(source.port().to_be_bytes());
    bytes.extend(destination.port().to_be_bytes());
    for end in [source, destination] {
        let mut address = octets(end.ip());
        address.resize(16, 0);
        bytes.extend(address);
    }
    // On any interface, with any cookie.
    bytes.extend([0; 4]);
    bytes.extend([0xff; 8]);
    bytes
}
