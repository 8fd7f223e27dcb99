//! Packets between the interface and the wire. One thread, one packet after the other, nobody waits: what does not fit a
//! queue is lost, as on any wire, and whoever cares sends it again.

use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, SocketAddr, UdpSocket},
    os::fd::OwnedFd,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use agent_runtime::Tun;
use boringtun::noise::{Packet, Tunn, TunnResult};
use parking_lot::Mutex;
use rustix::{
    event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll},
    io::Errno,
};

use super::{KEEPALIVE_SECONDS, Peer, PrivateKey, PublicKey, peers::Peers};

/// Larger than any packet with what encryption adds.
const ROOM: usize = 65_535 + 128;
/// Packets of one direction before the other has its turn.
const TURN: usize = 64;
/// The protocol's own times are whole seconds.
const TICK: Duration = Duration::from_secs(1);

/// Packets from the wire.
#[derive(Debug, Default)]
pub(super) struct Counts {
    pub(super) accepted: AtomicU64,
    pub(super) refused: AtomicU64,
}

/// What the thread is told.
#[derive(Debug)]
pub(super) struct Orders {
    peers: Mutex<Vec<Peer>>,
    redials: Mutex<BTreeMap<PublicKey, SocketAddr>>,
    is_over: AtomicBool,
    /// Readable when there is something new.
    bell: OwnedFd,
}

/// Both ends of a tunnel, and all that belongs to it.
pub(super) struct Carrier {
    pub(super) interface: Tun,
    pub(super) socket: UdpSocket,
    pub(super) key: PrivateKey,
    pub(super) orders: Arc<Orders>,
    pub(super) counts: Arc<Counts>,
}

/// What turns the packets of one end into those of the other.
struct Work<'a> {
    ends: &'a Carrier,
    peers: Peers,
    /// Where packets are read to, and where they are made.
    read: Vec<u8>,
    made: Vec<u8>,
}

impl Orders {
    pub(super) fn new() -> io::Result<Self> {
        let bell = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        Ok(Self { peers: Mutex::default(), redials: Mutex::default(), is_over: AtomicBool::new(false), bell })
    }

    pub(super) fn set_peers(&self, peers: Vec<Peer>) {
        *self.peers.lock() = peers;
        self.ring();
    }

    pub(super) fn redial(&self, peer: &Peer) {
        self.redials.lock().insert(peer.key, peer.endpoint);
        self.peers
            .lock()
            .iter_mut()
            .filter(|known| known.key == peer.key)
            .for_each(|known| known.clone_from(peer));
        self.ring();
    }

    /// Once the thread has ended, they have the endpoints that it learnt.
    pub(super) fn peers(&self) -> Vec<Peer> {
        self.peers.lock().clone()
    }

    /// The thread is to end.
    pub(super) fn end(&self) {
        self.is_over.store(true, Ordering::SeqCst);
        self.ring();
    }

    fn ring(&self) {
        // Fails only when it was rung 2^64 times and nobody looked.
        let _ = rustix::io::write(&self.bell, &1_u64.to_ne_bytes());
    }
}

impl Carrier {
    /// Carries packets until the tunnel is to end.
    pub(super) fn run(&self) {
        let peers = Peers::new(self.key.clone());
        let mut work = Work { ends: self, peers, read: vec![0; ROOM], made: vec![0; ROOM] };
        work.meet();
        let mut due = Instant::now() + TICK;
        while !self.orders.is_over.load(Ordering::SeqCst) {
            let [told, outward, inward] = self.wait(due.saturating_duration_since(Instant::now()));
            if told {
                let _ = rustix::io::read(&self.orders.bell, &mut [0; 8]);
                work.meet();
            }
            if outward && let Err(error) = work.outward() {
                // Whoever took the interface away took the routes into it, too.
                return tracing::error!(%error, "the tunnel's interface is gone");
            }
            if inward {
                work.inward();
            }
            if Instant::now() >= due {
                work.tick();
                due = Instant::now() + TICK;
            }
        }
        for peer in self.orders.peers.lock().iter_mut() {
            peer.endpoint = work.peers.endpoint(&peer.key).unwrap_or(peer.endpoint);
        }
    }

    /// Waits for something to do: orders, packets of the interface, packets of the wire.
    fn wait(&self, time: Duration) -> [bool; 3] {
        let mut sources = [
            PollFd::new(&self.orders.bell, PollFlags::IN),
            PollFd::new(&self.interface, PollFlags::IN),
            PollFd::new(&self.socket, PollFlags::IN),
        ];
        let time = Timespec::try_from(time).ok();
        // Interrupted: nothing is ready, and we come back.
        let _ = poll(&mut sources, time.as_ref());
        sources.map(|source| !source.revents().is_empty())
    }

    fn send(&self, packet: &[u8], to: SocketAddr) {
        // The queue is full, or there is no way: lost.
        let _ = self.socket.send_to(packet, to);
    }
}

impl Work<'_> {
    /// Learns who the peers are.
    fn meet(&mut self) {
        let new = self.peers.set(&self.ends.orders.peers());
        self.greet(new);
        let redials = std::mem::take(&mut *self.ends.orders.redials.lock());
        for (key, endpoint) in redials {
            let number = self.peers.reset(key, endpoint);
            self.greet(number);
        }
    }

    /// Begins a session with those who are new to us. They may still have one with the process that ran here before, and
    /// would go on sending what nobody can read.
    fn greet(&mut self, new: impl IntoIterator<Item = u32>) {
        for number in new {
            let Some(session) = self.peers.session(number) else { continue };
            if let TunnResult::WriteToNetwork(hello) =
                session.tunn.format_handshake_initiation(&mut self.made, false)
            {
                self.ends.send(hello, session.endpoint);
            }
        }
    }

    /// What is due by time alone: new keys, signs of life, handshakes once more.
    fn tick(&mut self) {
        self.peers.limiter.reset_count();
        for session in self.peers.sessions() {
            if let TunnResult::WriteToNetwork(packet) = session.tunn.update_timers(&mut self.made) {
                self.ends.send(packet, session.endpoint);
            }
            session.ticks = (session.ticks + 1) % KEEPALIVE_SECONDS;
            if session.keepalive
                && session.ticks == 0
                && let TunnResult::WriteToNetwork(packet) = session.tunn.encapsulate(&[], &mut self.made)
            {
                self.ends.send(packet, session.endpoint);
            }
        }
    }

    /// Encrypts what the kernel sent into the interface. An error when that is gone.
    fn outward(&mut self) -> io::Result<()> {
        for _ in 0..TURN {
            let length = match rustix::io::read(&self.ends.interface, &mut self.read) {
                Ok(length) => length,
                Err(Errno::AGAIN | Errno::INTR) => break,
                Err(errno) => return Err(errno.into()),
            };
            let packet = &self.read[..length];
            let peer = Tunn::dst_address(packet).and_then(|address| self.peers.behind(address));
            let Some(session) = peer.and_then(|number| self.peers.session(number)) else { continue };
            // Without a session the packet waits, and this is the first word to the other node.
            if let TunnResult::WriteToNetwork(packet) = session.tunn.encapsulate(packet, &mut self.made) {
                self.ends.send(packet, session.endpoint);
            }
        }
        Ok(())
    }

    fn inward(&mut self) {
        for _ in 0..TURN {
            let Ok((length, from)) = self.ends.socket.recv_from(&mut self.read) else { return };
            match self.receive(length, from) {
                Some(true) => self.ends.counts.accepted.fetch_add(1, Ordering::Relaxed),
                Some(false) => continue,
                None => self.ends.counts.refused.fetch_add(1, Ordering::Relaxed),
            };
        }
    }

    /// One packet from the wire: whether it had one for this host in it, which is delivered then, or was between the two
    /// ends alone. `None` when it is from nobody we know, or was here before.
    fn receive(&mut self, length: usize, from: SocketAddr) -> Option<bool> {
        let packet = &self.read[..length];
        let checked = match self.peers.limiter.verify_packet(Some(from.ip()), packet, &mut self.made) {
            Ok(checked) => checked,
            Err(TunnResult::WriteToNetwork(cookie)) => {
                self.ends.send(cookie, from);
                return None;
            }
            Err(_) => return None,
        };
        let number = self.peers.sender(&checked)?;
        let session = self.peers.session(number)?;
        let result = session.tunn.decapsulate(Some(from.ip()), packet, &mut self.made);
        if is_authentic(&checked, &result) {
            session.endpoint = from;
        }
        let (inner, source) = match result {
            TunnResult::Done => return Some(false),
            TunnResult::Err(_) => return None,
            TunnResult::WriteToNetwork(reply) => {
                self.ends.send(reply, from);
                // What waited for this.
                while let TunnResult::WriteToNetwork(packet) =
                    session.tunn.decapsulate(None, &[], &mut self.made)
                {
                    self.ends.send(packet, session.endpoint);
                }
                return Some(false);
            }
            TunnResult::WriteToTunnelV4(inner, source) => (inner, IpAddr::V4(source)),
            TunnResult::WriteToTunnelV6(inner, source) => (inner, IpAddr::V6(source)),
        };
        // A node speaks for its own addresses only.
        if self.peers.behind(source) != Some(number) {
            return None;
        }
        // Full queues lose packets here as well.
        let _ = rustix::io::write(&self.ends.interface, inner);
        Some(true)
    }
}

/// Whether only the peer can have sent the packet. Cookies, received or demanded, prove nothing.
fn is_authentic(packet: &Packet<'_>, result: &TunnResult<'_>) -> bool {
    let is_cookie = |packet: &Packet<'_>| matches!(packet, Packet::PacketCookieReply(_));
    match result {
        TunnResult::Err(_) => false,
        TunnResult::WriteToNetwork(reply) => {
            Tunn::parse_incoming_packet(reply).is_ok_and(|reply| !is_cookie(&reply))
        }
        _ => !is_cookie(packet),
    }
}
