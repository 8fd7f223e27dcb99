//! Makes the servers on the host's loopback reachable for a rootless agent.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use std::os::fd::OwnedFd;
use std::time::Duration;

use crate::host_network::{has_left, run};
use crate::port::sockets::sockets;
use crate::port::{NAMES, Protocol};
use crate::relay::{Relay, Side};

/// How often the host is looked at for servers that have started or stopped.
const MIRROR_EVERY: Duration = Duration::from_secs(1);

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
