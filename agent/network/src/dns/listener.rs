//! Sockets on the addresses where questions are answered; they come and go with the networks.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::{IpAddr, SocketAddr},
    os::fd::OwnedFd,
    panic::AssertUnwindSafe,
    sync::Arc,
    time::Duration,
};

use agent_base::problems;
use futures::FutureExt;
use tokio::{
    net::{TcpListener, TcpSocket, UdpSocket},
    task::AbortHandle,
    time::sleep,
};

use super::{PORT, custody::Custody, datagram, directory::Directory, forward::Forwarder, stream};

/// How long a port that belongs to another program is left alone.
const TRY_AGAIN: Duration = Duration::from_secs(1);

/// Keeps a pair of tasks, one for UDP and one for TCP, on every gateway of the directory. Ends never.
pub(super) async fn run(directory: &Directory, forwarder: &Arc<Forwarder>, custody: &Arc<Custody>) {
    let mut gateways = directory.gateways();
    let mut served: BTreeMap<IpAddr, [AbortHandle; 2]> = BTreeMap::new();
    loop {
        let wanted: BTreeSet<IpAddr> = gateways.borrow_and_update().clone();
        served.retain(|address, tasks| {
            let is_wanted = wanted.contains(address);
            if !is_wanted {
                tasks.iter().for_each(AbortHandle::abort);
                custody.forget(vec![name("udp", *address), name("tcp", *address)]);
            }
            is_wanted
        });
        for address in wanted {
            served.entry(address).or_insert_with(|| {
                let directory = directory.clone();
                let forwarder = Arc::clone(forwarder);
                let udp = serve_udp(address, directory.clone(), Arc::clone(&forwarder), Arc::clone(custody));
                let udp = tokio::spawn(udp);
                let tcp = tokio::spawn(serve_tcp(address, directory, forwarder, Arc::clone(custody)));
                [udp.abort_handle(), tcp.abort_handle()]
            });
        }
        // The directory is a part of this very call: its end is ours.
        if gateways.changed().await.is_err() {
            return;
        }
    }
}

async fn serve_udp(address: IpAddr, directory: Directory, forwarder: Arc<Forwarder>, custody: Arc<Custody>) {
    let socket = bound(address, "udp", &custody, || {
        let socket = rustix::net::socket_with(
            family(address),
            rustix::net::SocketType::DGRAM,
            rustix::net::SocketFlags::CLOEXEC | rustix::net::SocketFlags::NONBLOCK,
            None,
        )?;
        // Somebody's server on all addresses does not keep us from this one, if it allows that.
        rustix::net::sockopt::set_socket_reuseaddr(&socket, true)?;
        rustix::net::sockopt::set_ip_freebind(&socket, true)?;
        rustix::net::bind(&socket, &SocketAddr::new(address, PORT))?;
        Ok(socket)
    });
    let Some(socket) = registered(address, UdpSocket::from_std(socket.await.into())) else { return };
    let socket = Arc::new(socket);
    loop {
        // Whatever packet made it panic, the others are to be answered.
        let served = datagram::serve(&socket, &directory, &forwarder);
        if AssertUnwindSafe(served).catch_unwind().await.is_err() {
            tracing::error!(%address, "the DNS server panicked; restarting it");
        }
    }
}

async fn serve_tcp(address: IpAddr, directory: Directory, forwarder: Arc<Forwarder>, custody: Arc<Custody>) {
    let socket = bound(address, "tcp", &custody, || {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.set_reuseaddr(true)?;
        rustix::net::sockopt::set_ip_freebind(&socket, true)?;
        socket.bind(SocketAddr::new(address, PORT))?;
        Ok(socket.listen(128)?.into_std()?.into())
    });
    let Some(socket) = registered(address, TcpListener::from_std(socket.await.into())) else { return };
    stream::serve(socket, directory, forwarder).await;
}

/// What the keeper knows a socket by.
fn name(protocol: &str, address: IpAddr) -> String {
    format!("dns {protocol} {address}")
}

/// The runtime takes every socket, unless the host has nothing left.
fn registered<T>(address: IpAddr, socket: io::Result<T>) -> Option<T> {
    socket
        .inspect_err(|error| {
            problems::failed("dns", &format!("cannot serve DNS on {address}; restart the agent"), error);
        })
        .ok()
}

fn family(address: IpAddr) -> rustix::net::AddressFamily {
    match address {
        IpAddr::V4(_) => rustix::net::AddressFamily::INET,
        IpAddr::V6(_) => rustix::net::AddressFamily::INET6,
    }
}

/// The socket of the agent before, or a new one as soon as the port is free.
async fn bound(
    address: IpAddr,
    protocol: &str,
    custody: &Custody,
    bind: impl Fn() -> io::Result<OwnedFd>,
) -> OwnedFd {
    let name = name(protocol, address);
    if let Some(socket) = custody.take(&name) {
        return socket;
    }

    loop {
        match bind() {
            Ok(socket) => {
                problems::clear(&name);
                custody.keep(name, &socket);
                return socket;
            }
            Err(error) => problems::failed(
                &name,
                &format!(
                    "containers cannot resolve names: cannot serve DNS on {address}, port {PORT}/{protocol}"
                ),
                &error,
            ),
        }
        sleep(TRY_AGAIN).await;
    }
}
