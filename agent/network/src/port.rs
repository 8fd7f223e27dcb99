//! Published ports: what to publish, and holding the port on the host so that a conflict is found.
//!
//! A held port is a bound socket that does not listen: translation happens in the kernel before any socket sees a
//! packet, so the socket carries no traffic; it only makes `bind` fail for everybody else, as a proxy would. The exception is
//! `[::1]`, see `relay`, a laptop's virtual machine and a rootless agent, see [`Held::listen`].

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::OwnedFd;

use ipnet::IpNet;
use rustix::io::Errno;
use rustix::net::{
    AddressFamily, Shutdown, SocketFlags, SocketType, bind, ipproto, shutdown, socket_with, sockopt,
};

use self::sockets::{Socket, sockets};
use super::error::NetworkError;
use super::host_network;
use super::relay::{Relay, Side};
use crate::relay::Targets;

pub use container_spec::port::{HostPorts, Protocol};

mod released;
pub(crate) mod sockets;

/// Ports of the host in a row and the container addresses that answer them, in turn.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublishedPort {
    /// Transport protocol.
    pub protocol: Protocol,
    /// The address of the host that serves it: all of them when `None`, all of a family when it is `0.0.0.0` or `::`.
    pub address: Option<IpAddr>,
    /// The port on the host, or the first of them.
    pub port: u16,
    /// How many ports in a row, at least 1.
    pub count: u16,
    /// Address and first port of each container that answers. While there are none the ports are held and connections
    /// are refused.
    pub targets: Vec<(IpAddr, u16)>,
}

impl PublishedPort {
    /// What it takes of the host.
    pub fn host_ports(&self) -> HostPorts {
        HostPorts { protocol: self.protocol, address: self.address, first: self.port, count: self.count }
    }
}

/// The targets of each port; those of entries for the same ports are merged.
pub(crate) fn merge(ports: Vec<PublishedPort>) -> BTreeMap<HostPorts, Targets> {
    let mut merged: BTreeMap<_, Targets> = BTreeMap::new();
    for port in ports {
        merged.entry(port.host_ports()).or_default().extend(port.targets);
    }
    merged
}

/// Sockets that hold ports. Dropping it gives them back.
#[derive(Debug, Default)]
pub(crate) struct Held {
    sockets: Vec<OwnedFd>,
    relays: Vec<Relay>,
    /// What the sockets hold, once they are complete.
    ports: Option<HostPorts>,
}

impl Drop for Held {
    fn drop(&mut self) {
        self.ports.into_iter().for_each(released::note);
    }
}

impl Held {
    /// Makes the sockets of TCP ports listen, because the port forwarders of Lima and WSL look for listening sockets. A
    /// connection gets this far only while the port has no target, and is reset. With a rootless agent everything
    /// does, also of UDP: the host's packet filter is not its own.
    pub(super) fn listen(&mut self) -> Result<(), NetworkError> {
        let Some(ports) =
            self.ports.filter(|ports| ports.protocol == Protocol::Tcp || host_network::has_left())
        else {
            return Ok(());
        };
        for socket in self.sockets.drain(..) {
            let listen = || {
                if ports.protocol == Protocol::Tcp {
                    sockopt::set_socket_reuseaddr(&socket, true)?;
                    rustix::net::listen(&socket, BACKLOG)?;
                }
                SocketAddr::try_from(rustix::net::getsockname(&socket)?)
            };
            let address = listen().map_err(|errno| NetworkError::PortHold { ports, source: errno.into() })?;
            self.relays.push(Relay::new(socket, address.port() - ports.first, Side::Agent));
        }
        Ok(())
    }

    /// Leads connections to `[::1]` to these from now on.
    pub(super) fn lead(&mut self, targets: &Targets) {
        self.relays.iter_mut().for_each(|relay| relay.lead(targets));
    }
}

/// More ports in a row than this are looked for in the kernel's tables of sockets and not held: each would cost descriptors and
/// some KiB.
const MAX_HELD_PORTS: u16 = 256;

/// Connections that wait for the relay.
const BACKLOG: i32 = 128;

/// The port of names, which the engine itself answers on this host's addresses on networks of containers.
pub(crate) const NAMES: u16 = 53;

/// Binds the ports without listening. Our own name server, on addresses in `own`, keeps nobody from having the others.
///
/// # Errors
/// [`NetworkError::PortInUse`] when any other socket has one of them, [`NetworkError::PortHold`] for anything else.
pub(crate) fn hold(ports: HostPorts, own: &[IpNet]) -> Result<Held, NetworkError> {
    if !host_network::has_left() {
        return hold_here(ports, own);
    }
    let needs_root = |what| Err(NetworkError::PortHold { ports, source: std::io::Error::other(what) });
    if ports.count > MAX_HELD_PORTS || ports.protocol == Protocol::Sctp {
        return needs_root("SCTP and ranges of more than 256 ports need an agent that runs as root");
    }
    match host_network::run(move || Ok(hold_here(ports, &[])))
        .map_err(|source| NetworkError::PortHold { ports, source })?
    {
        Err(NetworkError::PortHold { source, .. })
            if source.kind() == std::io::ErrorKind::PermissionDenied =>
        {
            needs_root(
                "it needs root; publish a port from 1024 on, or lower the sysctl net.ipv4.ip_unprivileged_port_start",
            )
        }
        held => held,
    }
}

/// In the network namespace of the calling thread.
fn hold_here(ports: HostPorts, own: &[IpNet]) -> Result<Held, NetworkError> {
    if ports.count > MAX_HELD_PORTS && ports.first > 0 && ports.protocol != Protocol::Sctp {
        let taken = sockets(ports.protocol).into_iter().find(|socket| socket.conflicts(ports));
        return taken.map_or(Ok(Held::default()), |socket| {
            Err(NetworkError::PortInUse { ports: HostPorts { first: socket.port, count: 1, ..ports } })
        });
    }
    let mut all = Held::default();
    for port in ports.first..=ports.last() {
        let one = HostPorts { first: port, count: 1, ..ports };
        let held = released::retrying(one, || match hold_one(one) {
            Err(Errno::ADDRINUSE) if port == NAMES && only_ours(one, own) => Ok((None, None)),
            held => held,
        });
        let (socket, loopback) = held.map_err(|errno| match errno {
            Errno::ADDRINUSE => NetworkError::PortInUse { ports: one },
            errno => NetworkError::PortHold { ports: one, source: errno.into() },
        })?;
        all.sockets.extend(socket);
        all.relays.extend(loopback.map(|listener| Relay::new(listener, port - ports.first, Side::Agent)));
    }
    released::forget(ports);
    all.ports = Some(ports);
    Ok(all)
}

/// Whether all sockets that have this port of the host are on these ranges. It is not held then: a socket for all other
/// addresses there is not.
fn only_ours(port: HostPorts, own: &[IpNet]) -> bool {
    let is_ours = |socket: &Socket| own.iter().any(|range| range.contains(&socket.address));
    let is_for_all = port.address.is_none_or(|address| address.is_unspecified());
    is_for_all && sockets(port.protocol).iter().filter(|socket| socket.conflicts(port)).all(is_ours)
}

/// The socket that holds a port, and the one that listens on `[::1]`. None for a protocol that this host's kernel does not
/// speak: no process can have its ports.
fn hold_one(port: HostPorts) -> Result<(Option<OwnedFd>, Option<OwnedFd>), Errno> {
    // Port 0 would bind some free port and prove nothing.
    if port.first == 0 {
        return Err(Errno::INVAL);
    }
    let listen_if_there = || match listen(port.first) {
        // This host has no IPv6, or none there.
        Err(Errno::AFNOSUPPORT | Errno::ADDRNOTAVAIL) => Ok(None),
        listener => listener.map(Some),
    };
    let loopback = match (port.protocol, port.address) {
        (Protocol::Tcp, None) => listen_if_there()?,
        (Protocol::Tcp, Some(address)) if address == Ipv6Addr::LOCALHOST => {
            return Ok((None, listen_if_there()?));
        }
        _ => None,
    };
    let (kind, protocol) = match port.protocol {
        Protocol::Tcp => (SocketType::STREAM, None),
        Protocol::Udp => (SocketType::DGRAM, None),
        Protocol::Sctp => (SocketType::STREAM, Some(ipproto::SCTP)),
    };
    let open = |family| socket_with(family, kind, SocketFlags::CLOEXEC, protocol);
    let (address, socket) = match port.address {
        None if loopback.is_some() => (Ipv4Addr::UNSPECIFIED.into(), open(AddressFamily::INET)),
        // One socket for both families, where there are both.
        None => match open(AddressFamily::INET6) {
            Err(Errno::AFNOSUPPORT) => (Ipv4Addr::UNSPECIFIED.into(), open(AddressFamily::INET)),
            socket => (Ipv6Addr::UNSPECIFIED.into(), socket),
        },
        Some(address @ IpAddr::V4(_)) => (address, open(AddressFamily::INET)),
        Some(address @ IpAddr::V6(_)) => (address, open(AddressFamily::INET6)),
    };
    let socket = match socket {
        Err(Errno::PROTONOSUPPORT | Errno::AFNOSUPPORT) => return Ok((None, None)),
        socket => socket?,
    };
    if address.is_ipv6() {
        sockopt::set_ipv6_v6only(&socket, port.address.is_some())?;
    }
    // A service's address may be another node's, or move between nodes. The packet filter serves it while it is this host's.
    match address {
        IpAddr::V4(_) => sockopt::set_ip_freebind(&socket, true)?,
        IpAddr::V6(_) => sockopt::set_ipv6_freebind(&socket, true)?,
    }
    // No SO_REUSEADDR: with it a server that sets it too could bind beside a socket that does not listen.
    let address = SocketAddr::new(address, port.first);
    match bind(&socket, &address) {
        Err(Errno::ADDRINUSE) if port.protocol == Protocol::Tcp => bind_like_a_server(&socket, address)?,
        bound => bound?,
    }
    // Datagrams can arrive here while there are no targets; nobody reads them, so keep next to none.
    if !host_network::has_left() {
        sockopt::set_socket_recv_buffer_size(&socket, 1)?;
    }
    Ok((Some(socket), loopback))
}

/// Takes a port on which only the connections of a stopped server remain, as they do for a minute in `TIME_WAIT`.
///
/// With `SO_REUSEADDR`, only `listen` compares the socket with all others, and it also makes the kernel compare later ones
/// with this one. The socket stays bound when it stops listening.
fn bind_like_a_server(socket: &OwnedFd, address: SocketAddr) -> Result<(), Errno> {
    sockopt::set_socket_reuseaddr(socket, true)?;
    bind(socket, &address)?;
    rustix::net::listen(socket, 0)?;
    sockopt::set_socket_reuseaddr(socket, false)?;
    shutdown(socket, Shutdown::Read)
}

/// A socket that listens on `[::1]`, so that nobody can have the port of all addresses of IPv6 either.
fn listen(port: u16) -> Result<OwnedFd, Errno> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = socket_with(AddressFamily::INET6, SocketType::STREAM, flags, None)?;
    // Connections that ended just now would keep the port.
    sockopt::set_socket_reuseaddr(&socket, true)?;
    sockopt::set_ipv6_v6only(&socket, true)?;
    bind(&socket, &SocketAddr::from((Ipv6Addr::LOCALHOST, port)))?;
    rustix::net::listen(&socket, BACKLOG)?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use std::io::{ErrorKind, Read};
    use std::net::{TcpListener, TcpStream};

    use nix::sched::{CloneFlags, unshare};

    use super::*;
    use crate::route_socket::{RouteSocket, up};

    /// In a network namespace of its own, where no other test or program has a port.
    fn on_an_empty_host(test: impl FnOnce() + Send + 'static) {
        let thread = std::thread::spawn(|| {
            unshare(CloneFlags::CLONE_NEWNET).unwrap();
            RouteSocket::open().unwrap().tell(vec![up("lo")]).unwrap();
            test();
        });
        thread.join().unwrap();
    }

    /// A child that another test is spawning may keep the port for a moment.
    fn stop(listener: TcpListener) {
        let port = listener.local_addr().unwrap().port();
        drop(listener);
        released::note(ports(None, port, 1));
    }

    fn ports(address: Option<&str>, first: u16, count: u16) -> HostPorts {
        let address = address.map(|address| address.parse().unwrap());
        HostPorts { protocol: Protocol::Tcp, address, first, count }
    }

    #[test]
    fn entries_of_one_port_are_merged_and_duplicates_removed() {
        let a = (IpAddr::from([10, 0, 0, 2]), 80);
        let b = (IpAddr::from([10, 0, 0, 3]), 80);
        let port =
            |targets| PublishedPort { protocol: Protocol::Tcp, address: None, port: 80, count: 1, targets };
        let merged = merge(vec![port(vec![b, a]), port(vec![a])]);
        assert_eq!(merged, BTreeMap::from([(ports(None, 80, 1), Targets::from([a, b]))]));
    }

    #[test]
    fn a_held_port_is_in_use_for_everyone_until_it_is_dropped() {
        on_an_empty_host(|| {
            let listener = TcpListener::bind("127.0.0.1:80").unwrap();
            let error = hold(ports(None, 80, 1), &[]).unwrap_err();
            assert_eq!(error.to_string(), "port 80/tcp is already in use on this host by another process");
            stop(listener);
            let held = hold(ports(None, 80, 1), &[]).unwrap();
            assert!(TcpListener::bind("0.0.0.0:80").is_err());
            assert!(TcpListener::bind("[::]:80").is_err());
            drop(held);
            let _held = hold(ports(Some("127.0.0.1"), 80, 1), &[]).unwrap();
            assert!(TcpListener::bind("127.0.0.2:80").is_ok(), "another address is free");
        });
    }

    #[test]
    fn the_port_of_a_server_that_has_just_stopped_is_held_like_any_other() {
        let cases = [("0.0.0.0", None), ("::", None), ("0.0.0.0", Some("127.0.0.1")), ("::", Some("::"))];
        for (server, wanted) in cases {
            on_an_empty_host(move || {
                let listener = TcpListener::bind((server, 81)).unwrap();
                let mut client = TcpStream::connect((server, 81)).unwrap();
                // The side that closes first stays in TIME_WAIT.
                drop(listener.accept().unwrap());
                assert_eq!(client.read(&mut [0]).unwrap(), 0);
                drop(client);
                stop(listener);

                let _held = hold(ports(wanted, 81, 1), &[]).unwrap();
                assert!(TcpListener::bind((server, 81)).is_err(), "the server cannot have it back");
                assert!(matches!(hold(ports(wanted, 81, 1), &[]), Err(NetworkError::PortInUse { .. })));
                let refused = TcpStream::connect("127.0.0.1:81").unwrap_err();
                assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
            });
        }
    }

    #[test]
    fn a_released_port_is_held_again_although_a_new_child_still_has_its_socket() {
        on_an_empty_host(|| {
            let port = ports(Some("127.0.0.3"), 82, 1);
            let held = hold(port, &[]).unwrap();
            let inherited = held.sockets[0].try_clone().unwrap();
            drop(held);
            std::thread::spawn(move || {
                std::thread::sleep(std::time::Duration::from_millis(20));
                drop(inherited);
            });
            let _held = hold(port, &[]).unwrap();
            assert!(matches!(hold(port, &[]), Err(NetworkError::PortInUse { .. })));
        });
    }

    #[test]
    fn a_long_row_conflicts_with_whoever_has_one_of_it() {
        on_an_empty_host(|| {
            let _listener = TcpListener::bind("127.0.0.1:1200").unwrap();
            let row = ports(None, 1000, 400);
            assert!(hold(row, &[]).unwrap_err().to_string().contains("1200/tcp is already in use"));
            assert!(hold(HostPorts { address: Some([127, 0, 0, 2].into()), ..row }, &[]).is_ok());
        });
    }

    #[test]
    fn ports_conflict_on_an_address_of_both() {
        let conflicts = |one: HostPorts, other| {
            assert_eq!(one.conflicts(&other), other.conflicts(&one));
            one.conflicts(&other)
        };
        let local = Some("127.0.0.1");
        let other = Some("10.0.0.5");
        let v6 = Some("::1");
        assert!(conflicts(ports(None, 80, 1), ports(local, 80, 1)));
        assert!(conflicts(ports(Some("0.0.0.0"), 80, 1), ports(local, 80, 1)));
        assert!(!conflicts(ports(Some("0.0.0.0"), 80, 1), ports(v6, 80, 1)));
        assert!(!conflicts(ports(other, 80, 1), ports(local, 80, 1)));
        assert!(conflicts(ports(None, 80, 10), ports(None, 89, 2)));
        assert!(!conflicts(ports(None, 80, 10), ports(None, 90, 2)));
    }

    #[test]
    fn ports_are_shown_as_people_write_them() {
        let shown = [(None, 80, 1), (Some("127.0.0.1"), 80, 2), (Some("::1"), 80, 1)];
        let shown = shown.map(|(address, first, count)| ports(address, first, count).to_string());
        assert_eq!(shown, ["80/tcp", "127.0.0.1:80-81/tcp", "[::1]:80/tcp"]);
    }

    #[test]
    fn port_zero_is_refused() {
        assert!(matches!(hold(ports(None, 0, 1), &[]), Err(NetworkError::PortHold { .. })));
    }
}
