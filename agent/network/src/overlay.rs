//! The cluster's networks on one host. They are routed: there is no bridge, each container's host end is an interface of its
//! own with a route to the container, and one VXLAN device leads to the tasks of all other nodes.
//!
//! | part | what it owns |
//! |---|---|
//! | `wanted` | what a host has to know, and which entries of the kernel follow (pure) |
//! | `entry`, `message` | an entry as plain data, and as messages of rtnetlink |
//! | `kernel` | reading entries back, and changing them |
//! | `device` | the interfaces that they belong to |
//! | `plug` | a container's place on a network |
//! | `reset` | ends the connections of tasks that are gone |
//! | `watcher` | puts back what somebody else takes away |
//!
//! Lifecycle: a new handle touches nothing. `set` with the whole wanted set reads the kernel's tables and makes the difference, so
//! that an agent that was restarted changes nothing that carries traffic; `change` goes on from there. Dropping the handle
//! changes nothing on the host either; `remove` does.
//!
//! Deliberately absent: who gets which address (the controller knows), the packet filter, names.

use std::{collections::BTreeMap, net::IpAddr, os::fd::BorrowedFd, path::Path, sync::Arc};

use tokio::sync::Mutex;

use self::{
    device::Tunnel,
    entry::{Family, Key, Value},
    kernel::Kernel,
    message::Interfaces,
    reset::Resetter,
    wanted::Entries,
    watcher::Watcher,
};
use super::{
    connection::Connection,
    error::NetworkError,
    netns::{Netns, on_thread},
    sysctl, tunnel,
};

mod device;
mod entry;
mod kernel;
mod message;
mod plug;
mod reset;
mod wanted;
mod watcher;

pub(crate) use reset::packet::checksum;

pub use entry::{node_mac, return_mark};
pub use plug::OverlayPlug;
pub use wanted::{OverlayChange, OverlaySet, gateway};

/// The port of VXLAN, as registered.
pub const DATA_PORT: u16 = 4789;
/// What fits into packets of containers while there are no other nodes.
const ALONE: u32 = 1450;
/// What WireGuard adds to a packet beyond what VXLAN does.
const ENCRYPTION: u32 = 10;

/// Handle to the cluster's networks on this host; cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Overlay {
    /// Held by whoever changes something. None before the first [`Overlay::set`].
    state: Arc<Mutex<Option<State>>>,
    watcher: Arc<std::sync::OnceLock<Watcher>>,
    resetter: Arc<std::sync::OnceLock<Resetter>>,
}

/// What is wanted, and what the kernel has of it.
#[derive(Debug)]
struct State {
    kernel: Kernel,
    mtu: u32,
    wanted: OverlaySet,
    applied: BTreeMap<Key, Value>,
    /// The way of encrypted networks to other nodes, once there is one.
    encrypted: Option<Arc<tunnel::Tunnel>>,
}

impl Overlay {
    /// Makes the host know exactly this, in the network namespace of the calling thread. What is there already and as it
    /// should be is not touched; answers how many entries were.
    ///
    /// # Errors
    /// The first thing that the kernel refused; all others are done, and the next call tries it again.
    pub async fn set(&self, wanted: OverlaySet) -> Result<usize, NetworkError> {
        if self.watcher.get().is_none() {
            // Of two that come at once the second is dropped.
            let _ = self.watcher.set(Watcher::start(&self.state)?);
        }
        let mut state = self.state.lock().await;
        let before = state.iter().flat_map(|state| &state.wanted.tasks);
        let gone = before.filter(|(address, node)| wanted.tasks.get(address) != Some(node));
        let gone = gone.map(|(address, _)| *address).collect();
        let changed = State::renew(&mut state, wanted).await;
        self.reset_connections(gone);
        changed
    }

    /// Changes what the host knows since [`Overlay::set`], before which it does nothing; answers as that does.
    ///
    /// # Errors
    /// As [`Overlay::set`].
    pub async fn change(&self, change: OverlayChange) -> Result<usize, NetworkError> {
        let mut state = self.state.lock().await;
        let Some(state) = state.as_mut() else { return Ok(0) };
        let gone = change.tasks.iter().filter(|(address, node)| {
            state.wanted.tasks.get(address).is_some_and(|before| Some(*before) != **node)
        });
        let gone = gone.map(|(address, _)| *address).collect();
        let changes = state.wanted.change(change);
        let changed = state.apply(changes).await;
        self.reset_connections(gone);
        changed
    }

    /// Of tasks whose routes have just been removed. Does not wait for it.
    fn reset_connections(&self, gone: Vec<IpAddr>) {
        if !gone.is_empty() {
            self.resetter.get_or_init(Resetter::start).reset(gone);
        }
    }

    /// Puts a container, by its network namespace, on a network with an interface of the host called `name`, which begins
    /// with `rv`. Where everything leads that is not of the network is left to the caller. Can be repeated.
    ///
    /// # Errors
    /// What the kernel refused; the host end may be there then.
    pub async fn plug(
        &self,
        name: &str,
        netns: BorrowedFd<'_>,
        wanted: &OverlayPlug,
    ) -> Result<(), NetworkError> {
        let mtu = self.mtu().await;
        let netns = netns
            .try_clone_to_owned()
            .map_err(|source| NetworkError::Link { action: "open a network namespace".into(), source })?;
        let name = name.to_owned();
        let wanted = wanted.clone();
        on_thread(move || wanted.plug(&name, &Netns::of(netns.into())?, mtu)).await
    }

    /// The largest packet that reaches all nodes, in bytes.
    pub async fn mtu(&self) -> u32 {
        self.state.lock().await.as_ref().map_or(ALONE, |state| state.mtu)
    }

    /// Takes the interfaces away, and with them all that leads over them; containers stay as they are. Before
    /// [`Overlay::set`] it does nothing.
    ///
    /// # Errors
    /// What the kernel refused.
    pub async fn remove(&self) -> Result<(), NetworkError> {
        let mut state = self.state.lock().await;
        let Some(State { kernel, .. }) = state.take() else { return Ok(()) };
        let rules = kernel.read().await?.into_keys().map(|key| (key, None)).collect();
        let failed = kernel.write(rules).await;
        device::remove(&kernel.connection).await?;
        failed.into_iter().next().map_or(Ok(()), |(_, error)| Err(error))
    }
}

impl State {
    /// Reads what is there, and makes it as it is wanted.
    async fn renew(place: &mut Option<Self>, wanted: OverlaySet) -> Result<usize, NetworkError> {
        // Nobody else reaches a loopback address.
        let own = wanted.nodes.get(&wanted.own).copied();
        let tunnel = own.filter(|data_address| !data_address.is_loopback());
        let tunnel = tunnel.map(|data_address| Tunnel { own: wanted.own, data_address, port: wanted.port });
        let connection = Connection::open()
            .map_err(|source| NetworkError::Link { action: "open a netlink socket".into(), source })?;
        let encrypted = place.as_ref().and_then(|state| state.encrypted.clone());
        let state = place.insert(State::read(connection, tunnel, wanted, encrypted).await?);
        let wanted = state.wanted.entries();
        let gone = state.applied.keys().filter(|key| !wanted.contains_key(key)).map(|key| (*key, None));
        let changes = gone.chain(wanted.iter().map(|(key, value)| (*key, Some(*value)))).collect();
        state.apply(changes).await
    }

    /// The interfaces as they are to be, and what the kernel has already.
    async fn read(
        connection: Connection,
        tunnel: Option<Tunnel>,
        wanted: OverlaySet,
        encrypted: Option<Arc<tunnel::Tunnel>>,
    ) -> Result<Self, NetworkError> {
        sysctl::ensure("net/ipv4/ip_forward", "1")?;
        let has_ipv6 = Path::new("/proc/sys/net/ipv6").exists();
        let families = if has_ipv6 { &Family::BOTH[..] } else { &Family::BOTH[..1] };
        if has_ipv6 && wanted.has_ipv6() {
            sysctl::forward_ipv6()?;
        }
        let gateways = device::ensure_gateways(&connection).await?;
        let mut mtu = ALONE;
        let mut index = None;
        if let Some(tunnel) = tunnel {
            // Tasks of this host reach each other all the same.
            match device::ensure_tunnel(&connection, tunnel).await {
                Ok((made, fits)) => (index, mtu) = (Some(made), fits),
                Err(error) => tracing::error!(
                    error = describe(&error),
                    "cannot set up the VXLAN tunnel; other nodes are unreachable"
                ),
            }
        }
        let encrypted = open_encrypted(&wanted, encrypted);
        let mut encrypted_index = None;
        if encrypted.is_some() {
            mtu = mtu.saturating_sub(ENCRYPTION);
            encrypted_index = Some(device::set_up_encrypted(&connection, mtu).await?);
        }
        let interfaces = Interfaces { tunnel: index, encrypted: encrypted_index, gateways };
        let kernel = Kernel { connection, interfaces, families };
        let applied = kernel.read().await?;
        Ok(Self { kernel, mtu, wanted, applied, encrypted })
    }

    /// Makes the changes that are any.
    async fn apply(&mut self, mut changes: Entries) -> Result<usize, NetworkError> {
        if let Some(encrypted) = &self.encrypted {
            encrypted.set_peers(self.wanted.peers());
        }
        changes.retain(|key, value| self.applied.get(key) != value.as_ref());
        let mut failed = self.kernel.write(changes.clone()).await;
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
        match failed.is_empty() {
            true => Ok(count),
            false => Err(failed.swap_remove(0).1),
        }
    }
}

/// The tunnel that is there, or a new one if there are networks for it. Without one they end at this host.
fn open_encrypted(wanted: &OverlaySet, open: Option<Arc<tunnel::Tunnel>>) -> Option<Arc<tunnel::Tunnel>> {
    let open = open.filter(|tunnel| tunnel.is_open());
    let (None, false, Some(key)) = (&open, wanted.encrypted.is_empty(), &wanted.own_key) else { return open };
    match tunnel::Tunnel::open(device::ENCRYPTED, wanted.encrypted_port(), key.clone()) {
        Ok(tunnel) => Some(Arc::new(tunnel)),
        Err(error) => {
            tracing::error!(
                error = describe(&error),
                "cannot set up the encrypted tunnel; encrypted networks cannot reach other nodes"
            );
            None
        }
    }
}

/// An error with what caused it.
fn describe(error: &NetworkError) -> String {
    let source = std::error::Error::source(error).map(|source| format!(": {source}"));
    format!("{error}{}", source.unwrap_or_default())
}
