//! Published ports of SCTP. Few kernels have sockets for it; packets that one side makes by hand are translated all the same.

use std::net::SocketAddrV4;

use agent_network::Protocol;
use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, ipproto, recv, sendto, socket_with, sockopt,
};

use crate::lab::{HOST_ON_LAN, LAN_PEER, id, inside, on_fresh_host, published, within};

/// The checksum of SCTP (Castagnoli's polynomial).
fn crc32c(bytes: &[u8]) -> u32 {
    let step = |crc: u32, _| (crc >> 1) ^ (0x82f6_3b78 & 0_u32.wrapping_sub(crc & 1));
    !bytes.iter().fold(u32::MAX, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), step))
}

/// The first packet of an association.
fn hello(from: u16, to: u16) -> Vec<u8> {
    let chunk = [1, 0, 0, 20, 0, 0, 0, 7, 0, 1, 0, 0, 0, 1, 0, 1, 0, 0, 0, 9];
    let mut packet = [&from.to_be_bytes()[..], &to.to_be_bytes(), &[0; 8], &chunk].concat();
    let sum = crc32c(&packet);
    packet[8..12].copy_from_slice(&sum.to_le_bytes());
    packet
}

#[test]
fn an_association_is_led_to_the_container() {
    assert_eq!(crc32c(b"123456789"), 0xe306_9283);
    on_fresh_host(|lab| async move {
        let network = lab.open().await;
        let peer = lab.lan_peer().await;
        let one = network.attach(&id(1)).await.unwrap();
        let port = published(Protocol::Sctp, 8080, &[(one.address, 80)]);
        assert!(network.set_published(vec![port]).await.unwrap().is_empty());
        let raw = || {
            let kind = SocketType::RAW;
            socket_with(AddressFamily::INET, kind, SocketFlags::CLOEXEC, Some(ipproto::SCTP)).unwrap()
        };
        let sender = within(&peer, raw);
        let receiver = within(&inside(&one), raw);
        sockopt::set_socket_timeout(&receiver, sockopt::Timeout::Recv, Some(crate::lab::TIMEOUT)).unwrap();
        sendto(&sender, &hello(4000, 8080), SendFlags::empty(), &SocketAddrV4::new(HOST_ON_LAN, 0)).unwrap();
        let mut packet = [0; 256];
        let (length, _) = recv(&receiver, &mut packet, RecvFlags::empty()).expect("it arrives");
        assert_eq!(packet[12..16], LAN_PEER.octets(), "from who sent it");
        assert_eq!(packet[16..20], one.address.octets());
        assert_eq!(packet[20..length], hello(4000, 80), "with the container's port and its own checksum");
        network.remove_all().await.unwrap();
    });
}
