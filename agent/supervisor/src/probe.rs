//! Finds out whether a task accepts connections on the ports that routes lead to, and where it listens instead.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use agent_base::now_ms;
use agent_engine::Engine;
use agent_engine::network::sockets::listeners;
use agent_task::ports::Probe;
use tokio::net::TcpStream;

/// The container is on this host, so only a packet filter makes a connection take this long.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// Tries these ports of a container at `address`. Routers send nothing to a task without one, so nothing waits for it.
pub(crate) async fn probe(engine: &Engine, id: &str, address: Option<IpAddr>, ports: Vec<u32>) -> Probe {
    let container = engine.inspect(id).ok();
    let container = container.as_ref();
    let pid = container.and_then(|container| container.pid);
    let mut probe = Probe {
        listeners: tokio::task::spawn_blocking(move || pid.map(listeners))
            .await
            .ok()
            .flatten()
            .unwrap_or_default(),
        has_health_check: container.is_some_and(|container| container.health.is_some()),
        started_at_ms: container.and_then(|container| container.started_at_ms).unwrap_or_else(now_ms),
        ..Probe::default()
    };
    for port in ports {
        let is_open = match address.zip(u16::try_from(port).ok()) {
            Some(target) => accepts(target.into(), &probe.listeners).await,
            None => true,
        };
        if is_open { probe.open.push(port) } else { probe.closed.push(port) }
    }
    if !probe.closed.is_empty() {
        probe.cpu_ms = engine.usage_now(id).await.map_or(0, |usage| usage.counted.cpu_ns / 1_000_000);
    }
    probe
}

/// A socket that evidently fits spares the program a connection. Only a connection tells whether one on `::` takes IPv4
/// too, or whether the container redirects the port.
async fn accepts(target: SocketAddr, listeners: &[SocketAddr]) -> bool {
    let fits = |socket: &SocketAddr| {
        let is_any = socket.ip().is_unspecified() && socket.is_ipv4() == target.is_ipv4();
        socket.port() == target.port() && (is_any || socket.ip() == target.ip())
    };
    listeners.iter().any(fits)
        || matches!(tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(target)).await, Ok(Ok(_)))
}
