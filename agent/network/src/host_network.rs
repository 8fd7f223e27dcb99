//! The host's network, for a rootless agent. That lives in a network namespace of its own and cannot go back, so one
//! thread stays behind and opens the sockets that belong on the host.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::sync::{OnceLock, mpsc};
use std::time::Duration;

use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::port::sockets::sockets;
use crate::port::{NAMES, Protocol};
use crate::relay::{Relay, Side};

/// How often the host is looked at for servers that have started or stopped.
const MIRROR_EVERY: Duration = Duration::from_secs(1);

type Work = Box<dyn FnOnce() + Send>;

static ON_HOST: OnceLock<mpsc::Sender<Work>> = OnceLock::new();

/// Moves the calling thread, and those that it starts from now on, into this network namespace.
///
/// # Errors
/// When it cannot be entered.
pub fn leave_for(namespace: &Path) -> io::Result<()> {
    let (sender, queue) = mpsc::channel::<Work>();
    std::thread::Builder::new()
        .name("host-network".into())
        .spawn(|| queue.into_iter().for_each(|work| work()))?;
    ON_HOST.get_or_init(|| sender);
    Ok(move_into_link_name_space(std::fs::File::open(namespace)?.as_fd(), Some(LinkNameSpaceType::Network))?)
}

/// Whether this process has left the host's network.
pub(crate) fn has_left() -> bool {
    ON_HOST.get().is_some()
}

/// Does short work in the host's network: on the calling thread, unless this process has left that.
///
/// # Errors
/// Those of the work.
pub fn run<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    let Some(thread) = ON_HOST.get() else { return work() };
    let (sender, answer) = mpsc::channel();
    // If the thread is gone, so is `sender`.
    let _ = thread.send(Box::new(move || drop(sender.send(work()))));
    answer.recv().map_err(io::Error::other)?
}

/// A new socket of the host that does not block.
///
/// # Errors
/// When the kernel refuses.
pub fn socket(family: AddressFamily, kind: SocketType) -> io::Result<OwnedFd> {
    run(move || Ok(socket_with(family, kind, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK, None)?))
}

/// Listens on an address of the host, without blocking.
///
/// # Errors
/// When the address is taken, or not the host's.
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let listener = run(move || TcpListener::bind(address))?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// From now on, what listens on the host's loopback answers on this namespace's too: name servers, registries, proxies
/// and the controller of `ctl dev`. Does nothing unless this process has left the host's network.
pub async fn mirror_loopback() {
    if !has_left() {
        return;
    }
    let mut mirror = Mirror::default();
    mirror.update().await;
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(MIRROR_EVERY).await;
            mirror.update().await;
        }
    });
}

#[derive(Default)]
struct Mirror(BTreeMap<(Protocol, SocketAddr), Relay>);

impl Mirror {
    async fn update(&mut self) {
        let Ok(Ok(wanted)) = tokio::task::spawn_blocking(|| run(|| Ok(loopback_servers()))).await else {
            return;
        };
        self.0.retain(|server, _| wanted.contains(server));
        for (protocol, address) in wanted {
            if self.0.contains_key(&(protocol, address)) {
                continue;
            }
            let socket = match protocol {
                Protocol::Tcp => TcpListener::bind(address).map(OwnedFd::from),
                _ => UdpSocket::bind(address).map(OwnedFd::from),
            };
            // A container with `--network host` may have the port.
            let Ok(socket) = socket else { continue };
            let mut relay = Relay::new(socket, 0, Side::Host);
            relay.lead(&[(address.ip(), address.port())].into());
            self.0.insert((protocol, address), relay);
        }
    }
}

/// All of TCP, and name servers.
fn loopback_servers() -> Vec<(Protocol, SocketAddr)> {
    let mut found = Vec::new();
    for protocol in [Protocol::Tcp, Protocol::Udp] {
        for socket in
            sockets(protocol).iter().filter(|socket| protocol == Protocol::Tcp || socket.port == NAMES)
        {
            let addresses: &[IpAddr] = match socket.address {
                IpAddr::V4(Ipv4Addr::UNSPECIFIED) => &[IpAddr::V4(Ipv4Addr::LOCALHOST)],
                IpAddr::V6(Ipv6Addr::UNSPECIFIED) => {
                    &[IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)]
                }
                address if address.is_loopback() => &[address],
                _ => &[],
            };
            found.extend(addresses.iter().map(|address| (protocol, SocketAddr::new(*address, socket.port))));
        }
    }
    found
}
