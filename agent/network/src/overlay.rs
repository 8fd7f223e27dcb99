//! The cluster's networks on one host. They are routed: there is no bridge, each container's host end is an interface of its
//! own with a route to the container, and VXLAN leads to the tasks of other nodes, plain or inside WireGuard.
//!
//! | part | what it owns |
//! |---|---|
//! | `wanted` | what a host has to know, and which entries of the kernel follow (pure) |
//! | `entry`, `message` | an entry as plain data, and as messages of rtnetlink |
//! | `kernel` | reading entries back, and changing them |
//! | `state` | making the difference |
//! | `device`, `wireguard` | the interfaces that they belong to |
//! | `underlay`, `paths` | which routes may lead to a node, and which one does (pure) |
//! | `prober`, `ping` | the probes that show it |
//! | `plug` | a container's place on a network |
//! | `reset` | ends the connections of tasks that are gone |
//! | `watcher` | puts back what somebody else takes away |
//!
//! Lifecycle: a new handle touches nothing. `set` with the whole wanted set reads the kernel's tables and makes the difference, so
//! that an agent that was restarted changes nothing that carries traffic; `change` goes on from there. Dropping the handle
//! changes nothing on the host either; `remove` does.
//!
//! Deliberately absent: who gets which address (the controller knows), the packet filter, names.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::os::fd::BorrowedFd;
use std::sync::Arc;

use tokio::sync::{Mutex, watch};

use self::prober::Prober;
use self::reset::Resetter;
use self::state::State;
use self::watcher::Watcher;
use super::error::NetworkError;
use super::netns::{Netns, on_thread};

mod device;
mod entry;
mod filter;
mod kernel;
mod message;
mod paths;
mod ping;
mod plug;
mod prober;
mod reset;
mod state;
mod underlay;
mod wanted;
mod watcher;
mod wireguard;

pub(crate) use entry::own_addresses;
pub(crate) use message::OURS;
pub(crate) use reset::packet::checksum;

pub use entry::{node_address, node_mac, return_mark};
pub use paths::{Path, PathState, PathStatus};
pub use plug::OverlayPlug;
pub use underlay::{Encryption, Node, Route, Underlay};
pub use wanted::{OverlayChange, OverlaySet, gateway};

/// The port of VXLAN, as registered.
pub const DATA_PORT: u16 = 4789;
/// What fits into packets of containers while there are no other nodes.
const ALONE: u32 = 1450;

/// Handle to the cluster's networks on this host; cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Overlay {
    /// Held by whoever changes something. None before the first [`Overlay::set`].
    state: Arc<Mutex<Option<State>>>,
    watcher: Arc<std::sync::OnceLock<Watcher>>,
    resetter: Arc<std::sync::OnceLock<Resetter>>,
    prober: Arc<std::sync::OnceLock<Prober>>,
    connectivity: watch::Sender<Connectivity>,
}

/// How this host reaches the other nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Connectivity {
    /// The setting that it follows.
    pub encryption: Encryption,
    /// The UDP port of VXLAN; 0 before the host knows its cluster.
    pub port: u16,
    /// That of WireGuard.
    pub tunnel_port: u16,
    /// WireGuard runs in user space, because the kernel has none.
    pub is_userspace: bool,
    /// By the other node's number.
    pub paths: BTreeMap<u16, PathStatus>,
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
        let state = match &mut *state {
            Some(state) => state,
            none => none.insert(State::new(self.connectivity.clone())?),
        };
        let gone =
            state.wanted.tasks.iter().filter(|(address, node)| wanted.tasks.get(address) != Some(node));
        let gone = gone.map(|(address, _)| *address).collect();
        state.wanted = wanted;
        let changed = state.renew().await;
        self.prober.get_or_init(|| Prober::start(&self.state)).wake();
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
        let is_encrypted = change.tasks.keys().any(|address| state.wanted.is_encrypted(*address));
        let changes = state.wanted.change(change, &state.paths);
        let peers = if is_encrypted { state.set_peers() } else { Ok(()) };
        let changed = state.apply(changes).await;
        self.reset_connections(gone);
        peers.and(changed)
    }

    /// What probes show of the paths to other nodes, after each round.
    pub fn connectivity(&self) -> watch::Receiver<Connectivity> {
        self.connectivity.subscribe()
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
        self.state.lock().await.as_ref().map_or(ALONE, State::mtu)
    }

    /// Takes the interfaces away, and with them all that leads over them; containers stay as they are. Before
    /// [`Overlay::set`] it does nothing.
    pub async fn remove(&self) -> Result<(), NetworkError> {
        let mut state = self.state.lock().await;
        let Some(removed) = state.take() else { return Ok(()) };
        removed.remove().await
    }
}
