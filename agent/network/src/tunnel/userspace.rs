//! WireGuard on a thread of this process. It fails closed: the interface outlives the thread and the process, and then it
//! carries nothing. The next process takes it over with the routes that lead into it.

use std::{
    io,
    net::UdpSocket,
    panic::AssertUnwindSafe,
    sync::{Arc, atomic::Ordering},
    thread::JoinHandle,
};

use agent_runtime::Tun;
use rustix::net::sockopt::{Ipv4PathMtuDiscovery, set_ip_mtu_discover};

use super::{
    Peer, PrivateKey, Tunnel,
    carrier::{self, Counts},
};
use crate::error::NetworkError;

/// An open tunnel. Dropping it ends all traffic and leaves the interface, which then drops what is sent into it.
#[derive(Debug)]
pub struct Userspace {
    orders: Arc<carrier::Orders>,
    counts: Arc<Counts>,
    thread: Option<JoinHandle<()>>,
}

impl Userspace {
    /// Opens the interface `name` and the UDP port in the network namespace of the calling thread, without any peer.
    ///
    /// # Errors
    /// What the kernel refused: the port or the interface belongs to another process, for example.
    pub fn open(name: &str, port: u16, key: PrivateKey) -> Result<Self, NetworkError> {
        let failed = |action: String| move |source| NetworkError::Link { action, source };
        let interface = Tun::open(name).map_err(failed(format!("open tunnel interface '{name}'")))?;

        let socket = listen(port).map_err(failed(format!("listen on udp port {port} for the tunnel")))?;
        let orders = Arc::new(carrier::Orders::new().map_err(failed("start the tunnel".into()))?);
        let counts = Arc::new(Counts::default());
        let carrier = carrier::Carrier {
            interface,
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
        Ok(Self { orders, counts, thread })
    }

    /// Ends it; returns the peers, each at the endpoint from which it was last heard.
    pub(super) fn close(self) -> Vec<Peer> {
        let orders = Arc::clone(&self.orders);
        drop(self);
        orders.peers()
    }

    /// Packets that came in for this host, and those that were refused: forged, repeated, or from addresses that are
    /// not the peer's.
    pub fn received(&self) -> (u64, u64) {
        (self.counts.accepted.load(Ordering::Relaxed), self.counts.refused.load(Ordering::Relaxed))
    }
}

impl Tunnel for Userspace {
    fn set_peers(&mut self, peers: &[Peer]) -> io::Result<()> {
        self.orders.set_peers(peers.to_vec());
        Ok(())
    }

    fn redial(&mut self, peer: &Peer) -> io::Result<()> {
        self.orders.redial(peer);
        Ok(())
    }

    fn is_open(&self) -> bool {
        self.thread.as_ref().is_some_and(|thread| !thread.is_finished())
    }
}

impl Drop for Userspace {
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
    // Routers may fragment its packets, as those of the kernel's WireGuard.
    set_ip_mtu_discover(&socket, Ipv4PathMtuDiscovery::DONT)?;
    // A burst of packets waits here while others are being encrypted.
    const ROOM: usize = 4 << 20;
    crate::buffer::set_receive(&socket, ROOM)?;
    crate::buffer::set_send(&socket, ROOM)?;
    Ok(socket)
}
