//! Encrypted ways to other nodes: WireGuard in this process, behind an interface that routes lead into.
//!
//! | part | what it does |
//! |---|---|
//! | `key` | the node's private key, made once, and the public one that others know it by |
//! | `peers` | who is behind which address, and the sessions with them |
//! | `carrier` | carries packets between the interface and the wire |
//!
//! One thread per tunnel does all of it. What goes into the interface leaves this host encrypted for the node that the
//! address belongs to, or not at all; what comes from the wire gets in when a known node encrypted it, once, and with an
//! address of its own. It fails closed: the interface outlives the thread and the process, and then it carries
//! nothing. The next agent takes it over with the routes that lead into it.
//!
//! Deliberately absent: routes and addresses, which are the overlay's; nodes that change their address on their own.

use std::{
    net::{SocketAddr, UdpSocket},
    panic::AssertUnwindSafe,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    thread::JoinHandle,
};

use agent_runtime::Tun;
use ipnet::IpNet;

use super::error::NetworkError;

mod carrier;
mod key;
mod peers;

pub use key::{PrivateKey, PublicKey};

/// Bytes by which each packet grows on its way, with IPv6 on the wire: what the interface's MTU is smaller by.
pub const OVERHEAD: u32 = 80;

/// Another node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    /// By which it is known; a node that has another one is another node.
    pub key: PublicKey,
    /// Where its tunnel listens.
    pub endpoint: SocketAddr,
    /// The addresses behind it. Packets to them go there, and only they come from there. The longest prefix counts.
    pub allowed: Vec<IpNet>,
}

/// An open tunnel. Dropping it ends all traffic and leaves the interface, which then drops what is sent into it.
#[derive(Debug)]
pub struct Tunnel {
    name: String,
    interface: Arc<Tun>,
    orders: Arc<carrier::Orders>,
    counts: Arc<Counts>,
    thread: Option<JoinHandle<()>>,
}

/// Packets from the wire.
#[derive(Debug, Default)]
struct Counts {
    accepted: AtomicU64,
    refused: AtomicU64,
}

impl Tunnel {
    /// Opens the interface `name` and the UDP port in the network namespace of the calling thread, without any peer.
    ///
    /// # Errors
    /// What the kernel refused: the port or the interface belongs to another process, for example.
    pub fn open(name: &str, port: u16, key: PrivateKey) -> Result<Self, NetworkError> {
        let failed = |action: String| move |source| NetworkError::Link { action, source };
        let interface = Tun::open(name).map_err(failed(format!("open tunnel interface '{name}'")))?;
        let interface = Arc::new(interface);
        let socket = listen(port).map_err(failed(format!("listen on udp port {port} for the tunnel")))?;
        let orders = Arc::new(carrier::Orders::new().map_err(failed("start the tunnel".into()))?);
        let counts = Arc::new(Counts::default());
        let carrier = carrier::Carrier {
            interface: Arc::clone(&interface),
            socket,
            key,
            orders: Arc::clone(&orders),
            counts: Arc::clone(&counts),
        };
        let run = move || {
            // Whatever packet made it panic, the other nodes are to be reached again.
            while std::panic::catch_unwind(AssertUnwindSafe(|| carrier.run())).is_err() {
                tracing::error!("the tunnel to other nodes panicked; restarting it");
            }
        };
        let thread = std::thread::Builder::new().name("tunnel".into()).spawn(run);
        let thread = Some(thread.map_err(failed("start the tunnel".into()))?);
        Ok(Self { name: name.to_owned(), interface, orders, counts, thread })
    }

    /// Whether it carries packets: not any more when somebody took its interface away.
    pub fn is_open(&self) -> bool {
        self.thread.as_ref().is_some_and(|thread| !thread.is_finished())
    }

    /// The interface that routes lead into.
    pub fn interface(&self) -> &str {
        &self.name
    }

    /// Replaces all peers. Sessions with those that stay go on.
    pub fn set_peers(&self, peers: Vec<Peer>) {
        self.orders.set_peers(peers);
    }

    /// Packets that came in for this host, and those that were refused: forged, repeated, or from addresses that are
    /// not the peer's.
    pub fn received(&self) -> (u64, u64) {
        (self.counts.accepted.load(Ordering::Relaxed), self.counts.refused.load(Ordering::Relaxed))
    }

    /// Takes the interface away with all that leads into it.
    ///
    /// # Errors
    /// What the kernel refused.
    pub fn remove(self) -> Result<(), NetworkError> {
        let failed =
            |source| NetworkError::Link { action: format!("remove interface '{}'", self.name), source };
        self.interface.keep(false).map_err(failed)
    }
}

impl Drop for Tunnel {
    fn drop(&mut self) {
        self.orders.end();
        // It waits for nothing but packets; afterwards port and interface are free.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// On all addresses of both families, or of IPv4 where there is no other.
fn listen(port: u16) -> std::io::Result<UdpSocket> {
    use std::net::{Ipv4Addr, Ipv6Addr};
    let socket = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, port)).or_else(|error| {
        match error.raw_os_error() == Some(nix::errno::Errno::EAFNOSUPPORT as i32) {
            true => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)),
            false => Err(error),
        }
    })?;
    socket.set_nonblocking(true)?;
    // A burst of packets waits here while others are being encrypted.
    const ROOM: usize = 4 << 20;
    crate::buffer::set_receive(&socket, ROOM)?;
    crate::buffer::set_send(&socket, ROOM)?;
    Ok(socket)
}
