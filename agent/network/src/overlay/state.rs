//! What is wanted of this host, what its kernel has of that, and the steps from one to the other.

use std::collections::BTreeMap;
use std::net::{IpAddr, UdpSocket};

use agent_base::problems;
use rustix::net::sockopt::{ip_mtu, ipv6_mtu};
use tokio::sync::watch;

use super::entry::{Device, Family, Key, MAIN, Value, node_address};
use super::kernel::Kernel;
use super::message::Interfaces;
use super::paths::{ETHERNET_MTU, Path, Paths, Probe, Replies, VXLAN_OVERHEAD};
use super::underlay::{Encryption, Route};
use super::wanted::Entries;
use super::wireguard::{self, WireGuard};
use super::{Connectivity, OverlaySet, device};
use crate::connection::Connection;
use crate::error::NetworkError;
use crate::{sysctl, vxlan};

/// The subject of this file's problems.
const SUBJECT: &str = "overlay";
/// Rounds of probes between two attempts at what the kernel has refused.
const RETRY_ROUNDS: u8 = 5;
/// An interface with less has no IPv6.
pub(super) const MIN_IPV6_MTU: u32 = 1280;

#[derive(Debug)]
pub(super) struct State {
    pub(super) kernel: Kernel,
    pub(super) wanted: OverlaySet,
    pub(super) applied: BTreeMap<Key, Value>,
    pub(super) paths: Paths,
    /// Of the interface with this node's address.
    link_mtu: u32,
    wireguard: Option<WireGuard>,
    /// Rounds until the next attempt, after a failure.
    retry_in: Option<u8>,
    connectivity: watch::Sender<Connectivity>,
}

impl State {
    /// Touches nothing yet.
    pub(super) fn new(connectivity: watch::Sender<Connectivity>) -> Result<Self, NetworkError> {
        let connection = Connection::open()
            .map_err(|source| NetworkError::Link { action: "open a netlink socket".into(), source })?;
        let has_ipv6 = std::path::Path::new("/proc/sys/net/ipv6").exists();
        let families = if has_ipv6 { &Family::BOTH[..] } else { &Family::BOTH[..1] };
        Ok(Self {
            kernel: Kernel { connection, interfaces: Interfaces::default(), families },
            wanted: OverlaySet::default(),
            applied: BTreeMap::new(),
            paths: Paths::default(),
            link_mtu: ETHERNET_MTU,
            wireguard: None,
            retry_in: None,
            connectivity,
        })
    }

    /// Reads what is there, and makes it as it is wanted; returns how many entries that took.
    pub(super) async fn renew(&mut self) -> Result<usize, NetworkError> {
        let renewed = self.try_renew().await;
        problems::track(SUBJECT, "tasks cannot reach all other nodes", &renewed);
        self.retry_in = renewed.is_err().then_some(RETRY_ROUNDS);
        self.publish();
        renewed
    }

    async fn try_renew(&mut self) -> Result<usize, NetworkError> {
        sysctl::ensure("net/ipv4/ip_forward", "1")?;
        if self.kernel.families.contains(&Family::V6) && self.wanted.has_ipv6() {
            sysctl::forward_ipv6()?;
        }
        let gateways = device::ensure_gateways(&self.kernel.connection).await?;
        self.kernel.interfaces = Interfaces { gateways, ..Interfaces::default() };
        // Without these, tasks of this host reach each other all the same.
        let plain = self.ensure_plain().await;
        let tunnel = self.ensure_tunnel().await;
        self.applied = self.kernel.read().await?;
        self.paths.update(&self.wanted.underlay, |node| found_path(&self.applied, node), &|to| {
            route_mtu(to, self.link_mtu)
        });
        let changed = self.apply_all().await;
        tunnel?;
        wireguard::remove_unused(&self.kernel.connection, &self.wanted, self.wireguard.as_ref()).await?;
        if self.paths.all().any(|path| path.route == Route::Plain) {
            plain?;
        }
        changed
    }

    async fn ensure_plain(&mut self) -> Result<(), NetworkError> {
        let underlay = &self.wanted.underlay;
        // Nobody else reaches a loopback address.
        let Some(own) = underlay.own_node().filter(|own| !own.address.is_loopback()) else { return Ok(()) };
        let local_mtu = device::mtu_at(&self.kernel.connection, own.address).await?;
        self.link_mtu = local_mtu.unwrap_or(ETHERNET_MTU);
        let vxlan = device::Vxlan::plain(own.address, local_mtu);
        self.kernel.interfaces.plain = Some(vxlan.ensure(&self.kernel.connection, underlay).await?);
        Ok(())
    }

    async fn ensure_tunnel(&mut self) -> Result<(), NetworkError> {
        let open = self.wireguard.take();
        if !self.wanted.needs_wireguard() {
            return Ok(());
        }
        let Kernel { connection, interfaces, .. } = &mut self.kernel;
        interfaces.wireguard =
            Some(self.wireguard.insert(WireGuard::ensure(open, connection, &self.wanted).await?).index);
        interfaces.tunnelled =
            Some(device::Vxlan::tunnelled(wireguard::MTU).ensure(connection, &self.wanted.underlay).await?);
        Ok(())
    }

    async fn apply_all(&mut self) -> Result<usize, NetworkError> {
        let mut wanted = self.wanted.entries(&self.paths);
        wanted.retain(|key, _| {
            key.device().is_none_or(|device| self.kernel.interfaces.index(device).is_some())
        });
        let gone = self.applied.keys().filter(|key| !wanted.contains_key(key)).map(|key| (*key, None));
        let changes = gone.chain(wanted.iter().map(|(key, value)| (*key, Some(*value)))).collect();
        let peers = self.set_peers();
        let changed = self.apply(changes).await;
        peers.and(changed)
    }

    pub(super) fn set_peers(&mut self) -> Result<(), NetworkError> {
        self.paths.need_tunnels(&self.wanted.encrypted_neighbours());
        self.wireguard
            .as_mut()
            .map_or(Ok(()), |wireguard| wireguard.set_peers(self.wanted.peers(&self.paths)))
    }

    /// Makes the changes that are any.
    pub(super) async fn apply(&mut self, mut changes: Entries) -> Result<usize, NetworkError> {
        changes.retain(|key, value| self.applied.get(key) != value.as_ref());
        let failed = self.kernel.write(changes.clone()).await;
        for (key, _) in &failed {
            changes.remove(key);
        }
        let count = changes.len();
        for (key, value) in changes {
            match value {
                Some(value) => self.applied.insert(key, value),
                None => self.applied.remove(&key),
            };
        }
        failed.into_iter().next().map_or(Ok(count), |(_, error)| Err(error))
    }

    /// `None` without other nodes.
    pub(super) fn plan_probes(&mut self) -> Option<Vec<(u16, Probe)>> {
        self.paths.all().next()?;
        Some(self.paths.plan(&self.wanted.underlay))
    }

    /// Moves traffic to the routes that work.
    pub(super) async fn follow_probes(&mut self, replies: &Replies) {
        let before: Vec<Path> = self.paths.all().collect();
        let redial = self.paths.conclude(&self.wanted.underlay, replies, &|to| route_mtu(to, self.link_mtu));
        let mut is_in_order = self.paths.all().eq(before) || self.apply_all().await.is_ok();
        if let Some(wireguard) = &mut self.wireguard {
            let mut peers = redial.into_iter().filter_map(|node| self.wanted.peer(&self.paths, node));
            is_in_order &= wireguard.is_open() && peers.all(|peer| wireguard.redial(&peer).is_ok());
        }
        self.retry_in = self.retry_in.map(|rounds| rounds.saturating_sub(1));
        if !is_in_order || self.retry_in == Some(0) {
            // It reports its own failure.
            let _ = self.renew().await;
        }
        self.publish();
    }

    fn publish(&self) {
        let underlay = &self.wanted.underlay;
        self.connectivity.send_replace(Connectivity {
            encryption: underlay.encryption,
            port: underlay.port,
            tunnel_port: underlay.tunnel_port(),
            is_userspace: self
                .wireguard
                .as_ref()
                .is_some_and(|open| open.name == device::USERSPACE_WIREGUARD),
            paths: self.paths.status(underlay),
        });
    }

    /// The MTU for new containers: what fits all paths. Routes see to those that shrink later.
    pub(super) fn mtu(&self) -> u32 {
        let alone = match self.wanted.underlay.encryption {
            Encryption::Off => self.link_mtu,
            _ if !self.wanted.underlay.trusted.is_empty() => self.link_mtu,
            _ => wireguard::MTU.min(self.link_mtu),
        };
        let fits =
            self.paths.all().map(|path| path.mtu).min().unwrap_or(alone.saturating_sub(VXLAN_OVERHEAD));
        fits.clamp(
            MIN_IPV6_MTU,
            if self.wanted.encrypted.is_empty() { u16::MAX.into() } else { wireguard::MTU },
        )
    }

    /// Takes the interfaces away, and with them all that leads over them.
    pub(super) async fn remove(mut self) -> Result<(), NetworkError> {
        problems::clear(SUBJECT);
        self.connectivity.send_replace(Connectivity::default());
        self.wireguard = None;
        let entries = self.kernel.read().await?.into_keys().map(|key| (key, None)).collect();
        let failed = self.kernel.write(entries).await;
        wireguard::remove_unused(&self.kernel.connection, &self.wanted, None).await?;
        device::remove(&self.kernel.connection, &[vxlan::PLAIN, device::GATEWAYS]).await?;
        failed.into_iter().next().map_or(Ok(()), |(_, error)| Err(error))
    }
}

/// The path to a node as the kernel has it.
fn found_path(applied: &BTreeMap<Key, Value>, node: u16) -> Option<Path> {
    let Value::Via { device, mtu, .. } = *applied.get(&Key::Route(MAIN, node_address(node).into()))? else {
        return None;
    };
    let leads_there = |route: &Route| {
        applied.get(&Key::Forward(device, node)) == Some(&Value::At(route.inner_address(node)))
    };
    let route = if device == Device::Plain { Route::Plain } else { Route::encrypted().find(leads_there)? };
    Some(Path { route, mtu })
}

/// The MTU of the route to an address, with what the kernel has learnt from ICMP, up to `limit`. Nothing is sent.
fn route_mtu(to: IpAddr, limit: u32) -> u32 {
    let ask = || {
        let socket = UdpSocket::bind((Family::of(to).everything().addr(), 0)).ok()?;
        socket.connect((to, super::DATA_PORT)).ok()?;
        if to.is_ipv4() { ip_mtu(&socket).ok() } else { ipv6_mtu(&socket).ok() }
    };
    ask().map_or(limit, |mtu| mtu.min(limit))
}
