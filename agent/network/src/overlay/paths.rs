//! Which route leads to each node, and how large its packets may be, as probes show it. Pure: each round plans some
//! probes, and is then told which were answered. A round costs the same however many nodes there are.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use super::underlay::{Node, Route, Underlay};

/// Nodes that are probed in a round although nothing is wrong with them, beside the relays.
const ROUTINE_PEERS: usize = 4;
/// The same for those that are new, or have missed a probe.
const URGENT_PEERS: usize = 12;
/// After so many missed probes in a row, a route is given up.
const MAX_MISSES: u32 = 3;
/// After so many, the other routes have had their chance too.
const BROKEN_AFTER: u32 = 6;
/// The same for a path that has never worked, and has several endpoints to try.
const NEW_BROKEN_AFTER: u32 = 12;
/// How many probes each endpoint gets.
const REDIAL_AFTER: u32 = 2;

pub(super) const SMALL_PROBE: u32 = 64;
pub(super) const ETHERNET_MTU: u32 = 1500;
/// Ethernet, VXLAN, UDP and IPv4.
pub(super) const VXLAN_OVERHEAD: u32 = 50;
/// WireGuard, UDP and IPv4.
pub(super) const WIREGUARD_OVERHEAD: u32 = 60;
/// What the header of IPv6 has more than that of IPv4.
pub(super) const IPV6_EXTRA: u32 = 20;
/// WireGuard pads packets to a multiple of this.
const MTU_STEP: u32 = 16;
/// A path that carries less counts as broken.
const MIN_MTU: u32 = 1000;

/// The MTU of this host's route to an address.
pub(super) type LinkMtu<'a> = &'a (dyn Fn(IpAddr) -> u32 + Sync);

/// What the kernel is told about a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Path {
    /// The route in use.
    pub route: Route,
    /// The largest packet of a container, in bytes.
    pub mtu: u32,
}

/// What probes have shown of a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PathState {
    /// Nothing yet.
    Unknown,
    /// Small and full-size packets arrive.
    Up,
    /// Nothing arrives.
    Down,
    /// Only small packets arrive.
    LosesLargePackets,
    /// It works, but not for the encrypted networks that both nodes have tasks on: those need a direct tunnel.
    LacksTunnel,
}

/// The path to one node, for people.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PathStatus {
    /// Route and MTU.
    pub path: Path,
    /// Whether it works.
    pub state: PathState,
    /// The node that relays it.
    pub relay: Option<u16>,
    /// It is to be encrypted, and is not yet.
    pub is_switching: bool,
    /// Of the last probe that was answered.
    pub round_trip: Duration,
}

/// An echo request to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Probe {
    /// Through WireGuard alone.
    Tunnel(Route),
    /// As a container's packet of this size would go on this route.
    Overlay(Route, u32),
}

/// The round trips of the probes that were answered, by node.
pub(super) type Replies = BTreeMap<(u16, Probe), Duration>;

/// The paths to all other nodes.
#[derive(Debug, Default)]
pub(super) struct Paths {
    peers: BTreeMap<u16, Peer>,
    round: u64,
}

#[derive(Debug)]
struct Peer {
    node: Node,
    routes: Vec<Route>,
    path: Path,
    /// What this host's own link allows on the route in use.
    max_mtu: u32,
    needs_tunnel: bool,
    /// The round in which it was last probed, and the routes that were.
    probed_in: u64,
    probed: Vec<Route>,
    route_misses: BTreeMap<Route, u32>,
    small_misses: u32,
    large_misses: u32,
    /// The next round tries all sizes.
    seeks_mtu: bool,
    /// See [`Underlay::endpoint`].
    attempt: usize,
    /// The tunnel has worked since it was last dialled.
    was_connected: bool,
    round_trip: Option<Duration>,
}

impl Paths {
    /// Follows a change of the nodes or settings. `found` has the paths that an earlier agent left in the kernel.
    pub(super) fn update(
        &mut self,
        underlay: &Underlay,
        found: impl Fn(u16) -> Option<Path>,
        link_mtu: LinkMtu<'_>,
    ) {
        let mut before = std::mem::take(&mut self.peers);
        for (number, node) in underlay.peers() {
            let routes = underlay.routes(number, node);
            let known = before.remove(&number);
            let path = known
                .as_ref()
                .map(|peer| peer.path)
                .or_else(|| found(number))
                .filter(|path| routes.contains(&path.route));
            let is_same = |peer: &Peer| {
                peer.node.key == node.key && peer.node.address == node.address && path.is_some()
            };
            let mut peer = known.filter(is_same).unwrap_or_else(|| {
                let guess = Path { route: underlay.likely_route(node, &routes), mtu: u32::MAX };
                let mut peer = Peer::new(node.clone(), path.unwrap_or(guess));
                peer.was_connected = path.is_some_and(|path| path.route == Route::Direct);
                peer
            });
            peer.node = node.clone();
            peer.routes = routes;
            peer.fit_link(underlay, link_mtu);
            self.peers.insert(number, peer);
        }
    }

    /// Names the nodes with which this one shares an encrypted network.
    pub(super) fn need_tunnels(&mut self, nodes: &BTreeSet<u16>) {
        self.peers.iter_mut().for_each(|(number, peer)| peer.needs_tunnel = nodes.contains(number));
    }

    pub(super) fn get(&self, number: u16) -> Option<Path> {
        self.peers.get(&number).map(|peer| peer.path)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = Path> {
        self.peers.values().map(|peer| peer.path)
    }

    /// Where a node's WireGuard is to be dialled.
    pub(super) fn endpoint(&self, underlay: &Underlay, number: u16) -> Option<SocketAddr> {
        self.peers.get(&number).map(|peer| underlay.endpoint(&peer.node, peer.attempt))
    }

    /// Begins a round: the probes to send, by node.
    pub(super) fn plan(&mut self, underlay: &Underlay) -> Vec<(u16, Probe)> {
        self.round += 1;
        let mut due: Vec<(&u16, &mut Peer)> =
            self.peers.iter_mut().filter(|(_, peer)| !peer.node.is_outdated).collect();
        // Each node begins behind itself, so that not all probe the same one.
        due.sort_by_key(|(number, peer)| (peer.probed_in, number.wrapping_sub(underlay.own)));
        let mut routine = 0..ROUTINE_PEERS;
        let mut urgent = 0..URGENT_PEERS;
        let mut probes = Vec::new();
        for (number, peer) in due {
            let is_relay = underlay.relays.contains(number);
            if is_relay || peer.is_urgent() && urgent.next().is_some() || routine.next().is_some() {
                peer.probed_in = self.round;
                probes.extend(peer.plan(is_relay).into_iter().map(|probe| (*number, probe)));
            }
        }
        probes
    }

    /// Ends a round; returns the nodes whose tunnels are to be dialled again.
    pub(super) fn conclude(
        &mut self,
        underlay: &Underlay,
        replies: &Replies,
        link_mtu: LinkMtu<'_>,
    ) -> Vec<u16> {
        let mut redial = Vec::new();
        for (number, peer) in self.peers.iter_mut().filter(|(_, peer)| peer.probed_in == self.round) {
            let reply = |probe: Probe| replies.get(&(*number, probe)).copied();
            peer.measure(&reply);
            peer.choose_route(&reply);
            redial.extend(peer.next_attempt().then_some(*number));
            peer.fit_link(underlay, link_mtu);
        }
        self.leave_dead_relays(underlay);
        redial
    }

    /// At once for all nodes behind them, whose own turn may be minutes away.
    fn leave_dead_relays(&mut self, underlay: &Underlay) {
        let misses =
            |route: Route| Some((route, self.peers.get(&underlay.relay(route)?)?.misses(Route::Direct)));
        let relays: BTreeMap<Route, u32> = Route::encrypted().filter_map(misses).collect();
        for peer in self.peers.values_mut().filter(|peer| relays.get(&peer.path.route) >= Some(&MAX_MISSES)) {
            let alive = peer.routes.iter().find(|route| relays.get(route) == Some(&0));
            peer.path.route = alive.copied().unwrap_or(peer.path.route);
        }
    }

    pub(super) fn status(&self, underlay: &Underlay) -> BTreeMap<u16, PathStatus> {
        let status = |peer: &Peer| PathStatus {
            path: peer.path,
            state: peer.state(),
            relay: underlay.relay(peer.path.route),
            is_switching: peer.is_switching(),
            round_trip: peer.round_trip.unwrap_or_default(),
        };
        self.peers
            .iter()
            .filter(|(_, peer)| !peer.node.is_outdated)
            .map(|(number, peer)| (*number, status(peer)))
            .collect()
    }
}

impl Peer {
    fn new(node: Node, path: Path) -> Self {
        Self {
            node,
            routes: Vec::new(),
            path,
            max_mtu: path.mtu,
            needs_tunnel: false,
            probed_in: 0,
            probed: Vec::new(),
            route_misses: BTreeMap::new(),
            small_misses: 0,
            large_misses: 0,
            seeks_mtu: false,
            attempt: 0,
            was_connected: false,
            round_trip: None,
        }
    }

    fn misses(&self, route: Route) -> u32 {
        self.route_misses.get(&route).copied().unwrap_or_default()
    }

    fn is_switching(&self) -> bool {
        self.path.route == Route::Plain && self.routes.first() != Some(&Route::Plain)
    }

    fn is_urgent(&self) -> bool {
        let is_dialling = self.probed.contains(&Route::Direct)
            && (1..NEW_BROKEN_AFTER).contains(&self.misses(Route::Direct));
        self.round_trip.is_none()
            || self.small_misses > 0
            || self.large_misses > 0
            || self.seeks_mtu
            || self.is_switching()
            || is_dialling
    }

    fn state(&self) -> PathState {
        match self.round_trip {
            _ if self.small_misses >= NEW_BROKEN_AFTER => PathState::Down,
            Some(_) if self.small_misses >= BROKEN_AFTER => PathState::Down,
            _ if self.large_misses >= BROKEN_AFTER => PathState::LosesLargePackets,
            None => PathState::Unknown,
            Some(_) if self.needs_tunnel && self.misses(Route::Direct) >= NEW_BROKEN_AFTER => {
                PathState::LacksTunnel
            }
            Some(_) => PathState::Up,
        }
    }

    fn fit_link(&mut self, underlay: &Underlay, link_mtu: LinkMtu<'_>) {
        let room = |address: IpAddr, limit: u32| {
            link_mtu(address).min(limit).saturating_sub(if address.is_ipv6() { IPV6_EXTRA } else { 0 })
        };
        let next_hop = underlay
            .relay(self.path.route)
            .and_then(|relay| underlay.nodes.get(&relay))
            .unwrap_or(&self.node);
        let outer = match self.path.route {
            Route::Plain => room(self.node.address, u16::MAX.into()),
            _ => {
                room(underlay.endpoint(next_hop, self.attempt).ip(), ETHERNET_MTU)
                    .saturating_sub(WIREGUARD_OVERHEAD)
                    / MTU_STEP
                    * MTU_STEP
            }
        };
        self.max_mtu = outer.saturating_sub(VXLAN_OVERHEAD).max(MIN_MTU);
        self.path.mtu = self.path.mtu.min(self.max_mtu);
    }

    fn probe_of(&self, route: Route) -> Probe {
        // A plain path that works is left only for one that is known to carry containers' packets too.
        let is_overlay =
            route == Route::Plain || route == Route::Direct && self.is_switching() && self.small_misses == 0;
        if is_overlay { Probe::Overlay(route, SMALL_PROBE) } else { Probe::Tunnel(route) }
    }

    /// The sizes of this round's large probes: the MTU and the next step up, or all of them.
    fn sizes(&self) -> BTreeSet<u32> {
        let mut sizes = BTreeSet::from([self.path.mtu, self.max_mtu.min(self.path.mtu + MTU_STEP)]);
        if self.seeks_mtu {
            sizes.insert(self.max_mtu);
            sizes.extend(
                (MIN_MTU..=self.max_mtu.min(ETHERNET_MTU - VXLAN_OVERHEAD)).rev().step_by(MTU_STEP as usize),
            );
        }
        sizes
    }

    fn plan(&mut self, is_relay: bool) -> BTreeSet<Probe> {
        let current = self.path.route;
        let is_in_doubt = self.round_trip.is_none() || self.misses(current) > 0;
        self.probed =
            self.routes.iter().copied().take_while(|route| is_in_doubt || *route != current).collect();
        for route in
            [Some(current), (self.needs_tunnel || is_relay).then_some(Route::Direct)].into_iter().flatten()
        {
            if !self.probed.contains(&route) {
                self.probed.push(route);
            }
        }
        let sized = self.sizes().into_iter().chain([SMALL_PROBE]).map(|size| Probe::Overlay(current, size));
        self.probed.iter().map(|route| self.probe_of(*route)).chain(sized).collect()
    }

    fn measure(&mut self, reply: &impl Fn(Probe) -> Option<Duration>) {
        let route = self.path.route;
        let Some(round_trip) = reply(Probe::Overlay(route, SMALL_PROBE)) else {
            self.small_misses = self.small_misses.saturating_add(1);
            self.seeks_mtu = false;
            return;
        };
        self.small_misses = 0;
        match self.sizes().into_iter().rfind(|size| reply(Probe::Overlay(route, *size)).is_some()) {
            Some(size) => {
                self.seeks_mtu = !self.seeks_mtu && size > self.path.mtu && size < self.max_mtu;
                self.path.mtu = size;
                self.large_misses = 0;
                self.round_trip = Some(round_trip);
            }
            None => {
                self.large_misses = self.large_misses.saturating_add(1);
                self.seeks_mtu = true;
            }
        }
    }

    fn choose_route(&mut self, reply: &impl Fn(Probe) -> Option<Duration>) {
        let works = |route: Route| {
            reply(Probe::Tunnel(route)).or(reply(Probe::Overlay(route, SMALL_PROBE))).is_some()
        };
        for route in &self.probed {
            let misses = self.route_misses.entry(*route).or_default();
            *misses = if works(*route) { 0 } else { misses.saturating_add(1) };
        }
        let current = self.path.route;
        let is_kept = self.round_trip.is_some() && self.misses(current) < MAX_MISSES;
        let best = self.routes.iter().copied().find(|route| works(*route) || *route == current && is_kept);
        self.path.route = best.unwrap_or(current);
    }

    /// Whether the tunnel is to be dialled again: first where it last worked, then at each endpoint in turn.
    fn next_attempt(&mut self) -> bool {
        if !self.probed.contains(&Route::Direct) {
            return false;
        }
        let misses = self.misses(Route::Direct);
        self.was_connected |= misses == 0;
        let is_due = misses.is_multiple_of(REDIAL_AFTER) && (misses >= MAX_MISSES || !self.was_connected);
        if is_due && !std::mem::take(&mut self.was_connected) {
            self.attempt += 1;
        }
        is_due
    }
}

#[cfg(test)]
mod tests;
