//! The encrypted way between two hosts, seen from the wire between them.

use std::{
    net::{Ipv4Addr, SocketAddr, UdpSocket},
    num::NonZeroU32,
    os::fd::{AsFd, OwnedFd},
    time::Duration,
};

use agent_network::tunnel::{Peer, PrivateKey, Tunnel, Userspace};
use rustix::net::{AddressFamily, Protocol, RecvFlags, SocketFlags, SocketType, recv, socket_with};
use testkit::wait::{eventually, until_true};

use crate::lab::{HOST_ON_LAN, LAN_PEER, Lab, on_fresh_host, own_namespace, within};

const INTERFACE: &str = "rswg0";
const PORT: u16 = 51820;
const NEAR: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 1);
const FAR: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 2);
/// An address of the near host that the far one was not told of.
const STRAY: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 3);
const CANARY: &[u8] = b"nobody on the wire may read this canary";
/// Before the payload of UDP: Ethernet, IPv4, UDP.
const HEADERS: usize = 14 + 20 + 8;

/// Every frame that the host sends or receives.
pub(crate) struct Wire(OwnedFd);

impl Wire {
    pub(crate) fn tap() -> Self {
        let all = NonZeroU32::new(3_u16.to_be().into()).map(Protocol::from_raw);
        let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
        Self(socket_with(AddressFamily::PACKET, SocketType::RAW, flags, all).unwrap())
    }

    /// What passed since the last call. Packets on the tunnel's own interface have no Ethernet header, and begin with
    /// the 0x45 of IPv4; no frame for one host does.
    pub(crate) fn frames(&self) -> Vec<Vec<u8>> {
        let mut buffer = [0; 4096];
        let mut next = || {
            recv(&self.0, &mut buffer, RecvFlags::empty()).ok().map(|(length, _)| buffer[..length].to_vec())
        };
        std::iter::from_fn(&mut next).filter(|frame| frame[0] != 0x45).collect()
    }
}

/// Payloads of UDP to the far tunnel.
fn to_far(frames: &[Vec<u8>]) -> Vec<&[u8]> {
    let is_to_far = |frame: &&Vec<u8>| {
        frame.len() > HEADERS && frame[30..34] == LAN_PEER.octets() && frame[36..38] == PORT.to_be_bytes()
    };
    frames.iter().filter(is_to_far).map(|frame| &frame[HEADERS..]).collect()
}

fn has_canary(frames: &[Vec<u8>]) -> bool {
    frames.iter().any(|frame| frame.windows(CANARY.len()).any(|part| part == CANARY))
}

fn peer(key: &PrivateKey, endpoint: Ipv4Addr, behind: Ipv4Addr) -> Vec<Peer> {
    let endpoint = SocketAddr::from((endpoint, PORT));
    vec![Peer {
        key: key.public(),
        endpoint,
        keepalive: false,
        allowed: vec![std::net::IpAddr::V4(behind).into()],
    }]
}

fn listen(namespace: &impl AsFd, at: Ipv4Addr) -> UdpSocket {
    let socket = within(namespace, move || UdpSocket::bind((at, 7000)).unwrap());
    socket.set_read_timeout(Some(crate::lab::TIMEOUT)).unwrap();
    socket
}

async fn give_address(namespace: &impl AsFd, address: Ipv4Addr) {
    let runtime = tokio::runtime::Handle::current();
    let ((connection, handle, _), index) = within(namespace, move || {
        let _entered = runtime.enter();
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).unwrap();
        let index = rustix::net::netdevice::name_to_index(&socket, INTERFACE).unwrap();
        (rtnetlink::new_connection().unwrap(), index)
    });
    tokio::spawn(connection);
    handle.address().add(index, address.into(), 24).execute().await.unwrap();
}

/// Says it until it is heard: packets for a session that is gone are lost.
fn tell(from: &UdpSocket, to: &UdpSocket) {
    to.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
    let address = to.local_addr().unwrap();
    let heard = (0..1200).any(|_| {
        from.send_to(CANARY, address).unwrap();
        to.recv(&mut [0; 64]).is_ok()
    });
    assert!(heard, "no packet from {from:?} to {to:?}");
}

/// Both ends open, with an address each.
async fn pair(lab: &Lab) -> (OwnedFd, [PrivateKey; 2], [Userspace; 2]) {
    let far = lab.lan_peer().await;
    let key = |name| PrivateKey::kept(&lab.run_dir.path().join(name)).unwrap();
    let keys = [key("near"), key("far")];
    let mut near_tunnel = Userspace::open(INTERFACE, PORT, keys[0].clone()).unwrap();
    let key = keys[1].clone();
    let mut far_tunnel = within(&far, || Userspace::open(INTERFACE, PORT, key).unwrap());
    give_address(&own_namespace(), NEAR).await;
    give_address(&own_namespace(), STRAY).await;
    give_address(&far, FAR).await;
    // The far end first: a handshake that it refused as a stranger's would be new to it, and valid, when replayed.
    far_tunnel.set_peers(&peer(&keys[0], HOST_ON_LAN, NEAR)).unwrap();
    near_tunnel.set_peers(&peer(&keys[1], LAN_PEER, FAR)).unwrap();
    (far, keys, [near_tunnel, far_tunnel])
}

#[test]
fn nobody_between_two_hosts_can_read_repeat_or_forge() {
    on_fresh_host(|lab| async move {
        let wire = Wire::tap();
        let (far, _keys, [_near_tunnel, far_tunnel]) = pair(&lab).await;
        let receiver = listen(&far, FAR);
        let sender = listen(&own_namespace(), NEAR);
        let mut buffer = [0; 4096];
        for _ in 0..100 {
            sender.send_to(CANARY, (FAR, 7000)).unwrap();
            assert_eq!(receiver.recv(&mut buffer).unwrap(), CANARY.len(), "a packet through the tunnel");
        }
        let frames = wire.frames();
        let seen = to_far(&frames);
        assert!(seen.len() >= 100 && !has_canary(&frames), "{} packets seen", seen.len());

        // Counted a moment after it was delivered.
        until_true("every packet is counted", || far_tunnel.received().0 >= 100);
        let before = far_tunnel.received().1;
        let enemy = UdpSocket::bind((HOST_ON_LAN, 0)).unwrap();
        let mut sent = 0;
        while sent < 100_000 {
            for (place, packet) in seen.iter().enumerate() {
                let mut packet = packet.to_vec();
                // Half of them as they were, the others with a bit changed, each time another one.
                if (sent + place) % 2 == 1 {
                    let bit = (sent / 2 + place) % (packet.len() * 8);
                    packet[bit / 8] ^= 1 << (bit % 8);
                }
                enemy.send_to(&packet, (LAN_PEER, PORT)).unwrap();
            }
            sent += seen.len();
            // All of them are looked at: none may be lost in a queue.
            until_true("every packet is counted", || far_tunnel.received().1 >= before + sent as u64);
        }
        assert_eq!(far_tunnel.received(), (100, before + sent as u64));
        receiver.set_nonblocking(true).unwrap();
        receiver.recv(&mut buffer).expect_err("nothing was delivered twice");

        // The near host itself cannot speak for an address that is not its own.
        let stray = listen(&own_namespace(), STRAY);
        stray.send_to(CANARY, (FAR, 7000)).unwrap();
        until_true("every packet is counted", || far_tunnel.received().1 > before + sent as u64);
        assert_eq!(far_tunnel.received().0, 100);
    });
}

#[test]
fn without_its_process_the_interface_carries_nothing_and_the_next_one_takes_it_over() {
    on_fresh_host(|lab| async move {
        let (far, keys, [near_tunnel, _far_tunnel]) = pair(&lab).await;
        let receiver = listen(&far, FAR);
        let sender = listen(&own_namespace(), NEAR);
        tell(&sender, &receiver);
        drop(near_tunnel);

        let wire = Wire::tap();
        // Longer than the message before, of which a repetition may still arrive.
        let late = [CANARY, b"!"].concat();
        for _ in 0..100 {
            // Whether the kernel says so or not, it goes nowhere.
            let _ = sender.send_to(&late, (FAR, 7000));
        }
        let frames = wire.frames();
        assert!(!has_canary(&frames) && to_far(&frames).is_empty());
        receiver.set_nonblocking(true).unwrap();
        while let Ok(length) = receiver.recv(&mut [0; 64]) {
            assert_eq!(length, CANARY.len(), "nothing comes out of a tunnel that is closed");
        }
        receiver.set_nonblocking(false).unwrap();

        // Address and route are still there, and the other side notices by itself that the sessions are new.
        let mut opened = None;
        // A child that another test is spawning has a copy of the descriptor until it executes its program.
        eventually("the interface is free", async || {
            opened = Userspace::open(INTERFACE, PORT, keys[0].clone()).ok();
            opened.is_some()
        })
        .await;
        let mut again = opened.unwrap();
        again.set_peers(&peer(&keys[1], LAN_PEER, FAR)).unwrap();
        tell(&receiver, &sender);
        tell(&sender, &receiver);
    });
}
