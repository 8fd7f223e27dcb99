//! Published ports on `[::1]`, where many programs look first for `localhost`. The kernel does not translate one version of IP to
//! the other, and on hosts whose bridges give packets to the packet filter it drops answers to `::1`; so connections of this host to this
//! address are carried on here, by tasks of the agent. Everything else goes by the packet filter and never comes here,
//! unless the agent is rootless: then all published ports do, and what it asks of the host's loopback.

mod datagrams;

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use agent_base::problems;
use parking_lot::Mutex;
use rustix::net::{AddressFamily, Shutdown, SocketFlags, SocketType, shutdown, socket_with, sockopt};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

use super::{guard, host_network};

/// Address and first port of each container that answers.
pub(crate) type Targets = BTreeSet<(IpAddr, u16)>;

/// Connections at once, of all ports; others wait. For each [`Side`], so that clients cannot cut the agent off.
static PLACES: [Semaphore; 2] = [const { Semaphore::const_new(1024) }; 2];
/// A container that does not answer is on this host, or on a node near by.
const TIMEOUT: Duration = Duration::from_secs(5);

/// With the kernel's nine probes, a peer that has vanished is dropped within two minutes.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(6);

/// Whose network the targets of a relay are in. With root both are the same.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Side {
    Agent,
    Host,
}

/// Where one port leads.
#[derive(Debug)]
struct Destinations {
    side: Side,
    targets: Mutex<Vec<SocketAddr>>,
}

impl Destinations {
    /// Each in turn.
    fn next(&self) -> Option<SocketAddr> {
        let mut targets = guard(&self.targets);
        let next = *targets.first()?;
        targets.rotate_left(1);
        Some(next)
    }

    fn contains(&self, target: SocketAddr) -> bool {
        guard(&self.targets).contains(&target)
    }

    fn socket(&self, target: SocketAddr, kind: SocketType) -> std::io::Result<OwnedFd> {
        let family = if target.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
        match self.side {
            Side::Agent => Ok(socket_with(family, kind, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK, None)?),
            Side::Host => host_network::socket(family, kind),
        }
    }
}

/// One port.
#[derive(Debug)]
pub(crate) struct Relay {
    /// Until it is served.
    waiting: Option<OwnedFd>,
    /// Afterwards, shared with the task.
    listener: Option<Arc<TcpListener>>,
    /// Which of the ports in a row it is.
    offset: u16,
    destinations: Arc<Destinations>,
    task: Option<AbortHandle>,
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.task.iter().for_each(AbortHandle::abort);
        // The task lets go of it a moment later, and the port may be wanted again at once.
        if let Some(Err(error)) = self.listener.as_ref().map(|listener| shutdown(listener, Shutdown::Both)) {
            tracing::debug!(%error, "cannot shut down a listener; its port is released shortly");
        }
    }
}

impl Relay {
    pub(super) fn new(listener: OwnedFd, offset: u16, side: Side) -> Self {
        let destinations = Arc::new(Destinations { side, targets: Mutex::default() });
        Self { waiting: Some(listener), listener: None, offset, destinations, task: None }
    }

    /// Leads new connections to these from now on.
    pub(super) fn lead(&mut self, targets: &Targets) {
        let at =
            |(address, port): &(IpAddr, u16)| SocketAddr::new(*address, port.saturating_add(self.offset));
        *guard(&self.destinations.targets) = targets.iter().map(at).collect();
        if tokio::runtime::Handle::try_current().is_ok()
            && let Some(waiting) = self.waiting.take()
            && let Err(error) = self.start(waiting)
        {
            problems::failed("relay", "a published port does not answer", &error);
        }
    }

    fn start(&mut self, socket: OwnedFd) -> std::io::Result<()> {
        rustix::io::ioctl_fionbio(&socket, true)?;
        let destinations = Arc::clone(&self.destinations);
        let task = if sockopt::socket_type(&socket)? == SocketType::DGRAM {
            tokio::spawn(datagrams::serve(UdpSocket::from_std(socket.into())?, destinations))
        } else {
            let listener = self.listener.insert(Arc::new(TcpListener::from_std(socket.into())?));
            tokio::spawn(serve(Arc::clone(listener), destinations))
        };
        self.task = Some(task.abort_handle());
        Ok(())
    }
}

/// Until it is ended, and all its connections with it.
async fn serve(listener: Arc<TcpListener>, destinations: Arc<Destinations>) {
    let mut connections = JoinSet::new();
    loop {
        let client = match listener.accept().await {
            Ok((client, _)) => client,
            Err(error) => {
                // No descriptors left, for example: they come back as others end.
                tracing::debug!(%error, "cannot accept a client of a relayed port");
                sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let Ok(place) = PLACES[destinations.side as usize].acquire().await else { return };
        while connections.try_join_next().is_some() {}
        let destinations = Arc::clone(&destinations);
        connections.spawn(async move {
            // However it ends, both sides see it by themselves.
            let _ = carry(client, &destinations).await;
            drop(place);
        });
    }
}

async fn carry(mut client: TcpStream, destinations: &Destinations) -> std::io::Result<()> {
    // Without an answer it is as if nobody had listened.
    let Some(target) = destinations.next() else { return client.set_zero_linger() };
    let socket = TcpSocket::from_std_stream(destinations.socket(target, SocketType::STREAM)?.into());
    let Ok(Ok(mut target)) = timeout(TIMEOUT, socket.connect(target)).await else {
        return client.set_zero_linger();
    };
    for stream in [&client, &target] {
        stream.set_nodelay(true)?;
        // The relay answers the keepalive probes of each end, so it has to notice by itself that the other one is gone.
        sockopt::set_socket_keepalive(stream, true)?;
        sockopt::set_tcp_keepidle(stream, KEEPALIVE_IDLE)?;
        sockopt::set_tcp_keepintvl(stream, KEEPALIVE_INTERVAL)?;
    }
    copy_bidirectional(&mut client, &mut target).await.map(drop)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn a_relayed_client_is_probed() {
        let port = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(port.local_addr().unwrap()).await.unwrap();
        let (accepted, _) = port.accept().await.unwrap();
        let socket = rustix::io::dup(&accepted).unwrap();
        let targets = Mutex::new(vec![server.local_addr().unwrap()]);
        tokio::spawn(async move { carry(accepted, &Destinations { side: Side::Agent, targets }).await });

        client.write_u8(7).await.unwrap();
        assert_eq!(server.accept().await.unwrap().0.read_u8().await.unwrap(), 7);
        assert!(sockopt::socket_keepalive(&socket).unwrap());
        assert_eq!(sockopt::tcp_keepidle(&socket).unwrap(), KEEPALIVE_IDLE);
    }
}
