//! Other nodes: which addresses are behind them, and the sessions with them.

use std::{
    collections::{BTreeSet, HashMap},
    net::{IpAddr, SocketAddr},
    ops::Range,
    sync::Arc,
};

use boringtun::{
    noise::{Packet, Tunn, handshake::parse_handshake_anon, rate_limiter::RateLimiter},
    x25519,
};
use ipnet::IpNet;

use super::{Peer, PrivateKey, PublicKey};

/// Handshakes per second that are worked on before senders have to show that they can be reached. Each is counted twice.
const HANDSHAKES: u64 = 400;

/// Everybody whom this node knows.
pub(super) struct Peers {
    key: PrivateKey,
    public: x25519::PublicKey,
    pub(super) limiter: Arc<RateLimiter>,
    /// By the number that the wire knows them by.
    sessions: HashMap<u32, Session>,
    by_key: HashMap<PublicKey, u32>,
    /// Numbers are not used again: a late packet would meet the wrong session.
    next: u32,
    routes: HashMap<IpNet, u32>,
    /// Lengths of prefixes that occur, the longest first, by family.
    lengths: [Vec<u8>; 2],
}

/// What is between this node and another one.
pub(super) struct Session {
    pub(super) tunn: Tunn,
    pub(super) endpoint: SocketAddr,
    pub(super) keepalive: bool,
    /// Seconds since a keepalive was last due.
    pub(super) ticks: u16,
}

impl Peers {
    pub(super) fn new(key: PrivateKey) -> Self {
        let public = x25519::PublicKey::from(&key.0);
        let limiter = Arc::new(RateLimiter::new(&public, HANDSHAKES));
        let sessions = HashMap::new();
        let by_key = HashMap::new();
        let routes = HashMap::new();
        Self { key, public, limiter, sessions, by_key, next: 1, routes, lengths: [Vec::new(), Vec::new()] }
    }

    /// Replaces everybody; sessions with those who stay go on. Answers the numbers of those who are new.
    pub(super) fn set(&mut self, peers: &[Peer]) -> Range<u32> {
        let first = self.next;
        let wanted: BTreeSet<PublicKey> = peers.iter().map(|peer| peer.key).collect();
        self.by_key.retain(|key, number| {
            let stays = wanted.contains(key);
            if !stays {
                self.sessions.remove(number);
            }
            stays
        });
        self.routes.clear();
        for peer in peers {
            let number = self.number(peer);
            self.routes.extend(peer.allowed.iter().map(|range| (range.trunc(), number)));
        }
        self.lengths = [true, false].map(|is_ipv4| {
            let ranges = self.routes.keys().filter(|range| range.addr().is_ipv4() == is_ipv4);
            let lengths: BTreeSet<u8> = ranges.map(IpNet::prefix_len).collect();
            lengths.into_iter().rev().collect()
        });
        first..self.next
    }

    fn number(&mut self, peer: &Peer) -> u32 {
        if let Some(number) = self.by_key.get(&peer.key) {
            if let Some(session) = self.sessions.get_mut(number) {
                session.keepalive = peer.keepalive;
            }
            return *number;
        }
        // The wire has 24 bits for it: room for as many nodes as ever join while one agent runs.
        let number = self.next;
        self.next += 1;
        let tunn = self.protocol(peer.key, number);
        self.sessions
            .insert(number, Session { tunn, endpoint: peer.endpoint, keepalive: peer.keepalive, ticks: 0 });
        self.by_key.insert(peer.key, number);
        number
    }

    fn protocol(&self, peer: PublicKey, number: u32) -> Tunn {
        Tunn::new(self.key.0.clone(), peer.0.into(), None, None, number, Some(Arc::clone(&self.limiter)))
    }

    /// Forgets the session with a peer, and where it was; returns its number.
    pub(super) fn reset(&mut self, peer: PublicKey, endpoint: SocketAddr) -> Option<u32> {
        let number = *self.by_key.get(&peer)?;
        let tunn = self.protocol(peer, number);
        let session = self.session(number)?;
        session.tunn = tunn;
        session.endpoint = endpoint;
        Some(number)
    }

    pub(super) fn endpoint(&self, peer: &PublicKey) -> Option<SocketAddr> {
        Some(self.sessions.get(self.by_key.get(peer)?)?.endpoint)
    }

    /// Who has the address; the longest prefix decides.
    pub(super) fn behind(&self, address: IpAddr) -> Option<u32> {
        let lengths = &self.lengths[usize::from(address.is_ipv6())];
        let range = |length| IpNet::new(address, length).ok().map(|range| range.trunc());
        lengths.iter().find_map(|length| self.routes.get(&range(*length)?).copied())
    }

    pub(super) fn session(&mut self, number: u32) -> Option<&mut Session> {
        self.sessions.get_mut(&number)
    }

    pub(super) fn sessions(&mut self) -> impl Iterator<Item = &mut Session> {
        self.sessions.values_mut()
    }

    /// Who a packet from the wire claims to come from.
    pub(super) fn sender(&self, packet: &Packet<'_>) -> Option<u32> {
        match packet {
            Packet::HandshakeInit(init) => {
                let half = parse_handshake_anon(&self.key.0, &self.public, init).ok()?;
                self.by_key.get(&PublicKey(half.peer_static_public)).copied()
            }
            Packet::HandshakeResponse(response) => Some(response.receiver_idx >> 8),
            Packet::PacketCookieReply(reply) => Some(reply.receiver_idx >> 8),
            Packet::PacketData(data) => Some(data.receiver_idx >> 8),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_prefix_decides_and_sessions_outlive_changes() {
        let mut peers = Peers::new(PrivateKey([7; 32].into()));
        let peer = |key, allowed: &[&str]| Peer {
            keepalive: false,
            key: PublicKey([key; 32]),
            endpoint: "192.0.2.1:51820".parse().unwrap(),
            allowed: allowed.iter().map(|range| range.parse().unwrap()).collect(),
        };
        let behind = |peers: &Peers, address: &str| peers.behind(address.parse().unwrap());
        let new = peers.set(&[peer(1, &["10.1.0.0/16", "fd00::/64"]), peer(2, &["10.1.2.3/32"])]);
        let first = behind(&peers, "10.1.2.4").unwrap();
        let second = behind(&peers, "10.1.2.3").unwrap();
        assert_eq!((new, first, second), (1..3, 1, 2));
        assert_eq!(behind(&peers, "fd00::9"), Some(first));
        assert_eq!((behind(&peers, "10.2.0.1"), behind(&peers, "fd01::9")), (None, None));
        assert_eq!(peers.set(&[peer(2, &["10.1.2.0/24"]), peer(3, &[])]), 3..4);
        assert_eq!(behind(&peers, "10.1.2.4"), Some(second));
        assert_eq!(behind(&peers, "10.1.9.9"), None);
        assert!(peers.session(first).is_none() && peers.session(second).is_some());
    }
}
