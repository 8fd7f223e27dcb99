//! Relays UDP. Each client gets a socket of its own towards one target, by which the answers find their way back.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::net::SocketType;
use tokio::net::UdpSocket;
use tokio::task::{AbortHandle, JoinSet};

use super::Destinations;

/// Clients of one port. One more takes the place of the one that has been silent longest.
const MAX_CLIENTS: usize = 512;
const MAX_DATAGRAM: usize = 1 << 16;
/// A client is forgotten between one and two of these after its last datagram.
const IDLE_TIMEOUT: Duration = Duration::from_secs(180);

struct Flow {
    socket: Arc<UdpSocket>,
    target: SocketAddr,
    heard: Instant,
    answers: AbortHandle,
}

impl Drop for Flow {
    fn drop(&mut self) {
        self.answers.abort();
    }
}

/// Until it is ended. What cannot be passed on is lost, as datagrams may be.
pub(super) async fn serve(port: UdpSocket, destinations: Arc<Destinations>) {
    let port = Arc::new(port);
    let mut flows: HashMap<SocketAddr, Flow> = HashMap::new();
    let mut tasks = JoinSet::new();
    let mut sweep = tokio::time::interval(IDLE_TIMEOUT);
    let mut datagram = Vec::with_capacity(MAX_DATAGRAM);
    loop {
        datagram.clear();
        let received = tokio::select! {
            received = port.recv_buf_from(&mut datagram) => received,
            _ = sweep.tick() => {
                flows.retain(|_, flow| flow.heard.elapsed() < IDLE_TIMEOUT);
                continue;
            }
            Some(_) = tasks.join_next() => continue,
        };
        let Ok((_, client)) = received else { continue };
        if !flows.get(&client).is_some_and(|flow| destinations.contains(flow.target)) {
            if flows.len() >= MAX_CLIENTS {
                let oldest = flows.values().map(|flow| flow.heard).min();
                flows.retain(|_, flow| Some(flow.heard) != oldest);
            }
            let Some(target) = destinations.next() else { continue };
            let Ok(socket) = connect(&destinations, target).map(Arc::new) else { continue };
            let answers = tasks.spawn(answer(Arc::clone(&socket), Arc::clone(&port), client));
            flows.insert(client, Flow { socket, target, heard: Instant::now(), answers });
        }
        if let Some(flow) = flows.get_mut(&client) {
            flow.heard = Instant::now();
            let _ = flow.socket.send(&datagram).await;
        }
    }
}

fn connect(destinations: &Destinations, target: SocketAddr) -> io::Result<UdpSocket> {
    let socket = std::net::UdpSocket::from(destinations.socket(target, SocketType::DGRAM)?);
    socket.connect(target)?;
    UdpSocket::from_std(socket)
}

async fn answer(socket: Arc<UdpSocket>, port: Arc<UdpSocket>, client: SocketAddr) {
    let mut datagram = Vec::with_capacity(MAX_DATAGRAM);
    loop {
        datagram.clear();
        // An error is reported once, for a datagram that was refused.
        if socket.recv_buf(&mut datagram).await.is_ok() {
            let _ = port.send_to(&datagram, client).await;
        }
    }
}
