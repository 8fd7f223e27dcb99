//! Probes as ICMP echo requests. The other node's kernel answers them, so a path stays up while its agent restarts.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use rustix::net::sockopt::{Ipv4PathMtuDiscovery, set_ip_mtu_discover};
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use tokio::net::UdpSocket;
use tokio::time::{Instant, timeout_at};

use super::checksum;
use super::entry::{Device, node_address};
use super::paths::{Probe, Replies, SMALL_PROBE};
use crate::vxlan::{self, INNER};

const ECHO_REQUEST: u8 = 8;
const ECHO_REPLY: u8 = 0;
const IP_HEADER: usize = 20;
/// Begins the payload of every probe.
const MAGIC: &[u8; 8] = b"rs-probe";
/// A reply from a busy node counts in the round in which it arrives.
const MAX_ROUND_TRIP: Duration = Duration::from_secs(5);
const RECEIVE_BUFFER: usize = 2 << 20;

/// A raw socket in the network namespace of the thread that opened it.
pub(super) struct Pinger {
    /// Raw, but read like one of UDP.
    socket: UdpSocket,
    /// By a number in the payload that nobody off the path can guess.
    pending: BTreeMap<u64, Pending>,
    buffer: Vec<u8>,
}

struct Pending {
    node: u16,
    probe: Probe,
    sent: Instant,
}

pub(super) fn random() -> u64 {
    RandomState::new().hash_one(())
}

fn raw_socket() -> io::Result<Socket> {
    Socket::new(Domain::IPV4, Type::RAW.nonblocking(), Some(Protocol::ICMPV4))
}

impl Pinger {
    pub(super) fn open() -> io::Result<Self> {
        let socket = raw_socket()?;
        crate::buffer::set_receive(&socket, RECEIVE_BUFFER)?;
        Ok(Self {
            socket: UdpSocket::from_std(socket.into())?,
            pending: BTreeMap::new(),
            buffer: vec![0; u16::MAX.into()],
        })
    }

    /// Sends the probes, and waits until all are answered or the time is up.
    pub(super) async fn exchange(&mut self, probes: &[(u16, Probe)], deadline: Instant) -> Replies {
        self.pending.retain(|_, pending| pending.sent.elapsed() < MAX_ROUND_TRIP);
        for &(node, probe) in probes {
            let nonce = random();
            self.pending.insert(nonce, Pending { node, probe, sent: Instant::now() });
            // One that cannot be sent is one that is lost.
            let _ = send(node, probe, nonce);
        }
        let mut replies = Replies::new();
        while !probes.iter().all(|probe| replies.contains_key(probe))
            && let Some(reply) = self.next_reply(deadline).await
        {
            replies.insert((reply.node, reply.probe), reply.sent.elapsed());
        }
        replies
    }

    /// Until then, only serves other nodes.
    pub(super) async fn idle(&mut self, deadline: Instant) {
        while self.next_reply(deadline).await.is_some() {}
    }

    async fn next_reply(&mut self, deadline: Instant) -> Option<Pending> {
        // What has arrived is read even after the deadline, but a flood of pings must not prolong the round.
        while deadline.elapsed() < MAX_ROUND_TRIP {
            let length = timeout_at(deadline, self.socket.recv(&mut self.buffer)).await.ok()?.ok()?;
            let packet = &mut self.buffer[..length];
            match parse(packet) {
                Some((ECHO_REPLY, _, nonce)) if self.pending.contains_key(&nonce) => {
                    return self.pending.remove(&nonce);
                }
                Some((ECHO_REQUEST, source, _))
                    if (source.is_link_local() || INNER.contains(&source)) && ignores_pings() =>
                {
                    // The other node takes a reply that cannot be sent for a lost one.
                    let _ = transmit(
                        &SockRef::from(&self.socket),
                        ECHO_REPLY,
                        &mut packet[IP_HEADER..],
                        source.into(),
                    );
                }
                _ => {}
            }
        }
        None
    }
}

/// The ICMP type, source and nonce of a probe.
fn parse(packet: &[u8]) -> Option<(u8, Ipv4Addr, u64)> {
    let nonce = packet.get(IP_HEADER + 8..)?.strip_prefix(MAGIC)?.first_chunk()?;
    Some((packet[IP_HEADER], (*packet[12..].first_chunk::<4>()?).into(), u64::from_ne_bytes(*nonce)))
}

/// On such a host the agent answers probes in the kernel's place.
fn ignores_pings() -> bool {
    std::fs::read("/proc/sys/net/ipv4/icmp_echo_ignore_all").is_ok_and(|value| value.starts_with(b"1"))
}

fn send(node: u16, probe: Probe, nonce: u64) -> io::Result<()> {
    let socket = raw_socket()?;
    // Unfragmented, also beyond the MTU that the route has so far.
    set_ip_mtu_discover(&socket, Ipv4PathMtuDiscovery::PROBE)?;
    let (to, size) = match probe {
        Probe::Tunnel(route) => (route.inner_address(node), SMALL_PROBE),
        Probe::Overlay(route, size) => {
            let name = if Device::of(route) == Device::Plain { vxlan::PLAIN } else { vxlan::TUNNELLED };
            socket.bind_device(Some(name.as_bytes()))?;
            (node_address(node), size)
        }
    };
    let mut message = [[0; 8], *MAGIC, nonce.to_ne_bytes()].concat();
    message.resize(size as usize - IP_HEADER, 0);
    transmit(&socket, ECHO_REQUEST, &mut message, to)
}

fn transmit(socket: &Socket, kind: u8, message: &mut [u8], to: IpAddr) -> io::Result<()> {
    message[..4].copy_from_slice(&[kind, 0, 0, 0]);
    let sum = checksum(message);
    message[2..4].copy_from_slice(&sum.to_be_bytes());
    socket.send_to(message, &SocketAddr::new(to, 0).into()).map(drop)
}
