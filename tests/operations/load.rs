//! Clients that ask a service at a steady rate, through one node after the other, and count what fails.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use itest::host::Host;
use itest::programs;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

/// A request that takes longer has failed.
pub(super) const TIMEOUT: Duration = Duration::from_secs(3);

/// One request, on a connection of its own.
#[derive(Debug)]
pub(super) struct Request {
    /// The place of the node that was asked.
    pub(super) node: usize,
    pub(super) begun: Instant,
    pub(super) error: Option<io::Error>,
}

/// Who asks whom, and how often.
#[derive(Clone)]
pub(super) struct Clients {
    sources: Vec<Ipv4Addr>,
    nodes: Vec<(usize, SocketAddr)>,
    per_second: u32,
}

/// Requests that are being sent.
pub(super) struct Load {
    stop: oneshot::Sender<()>,
    thread: JoinHandle<Vec<Request>>,
}

impl Clients {
    /// Gives `host` one address for each of `count` clients.
    pub(super) fn new(host: &Host, count: u8, nodes: Vec<(usize, SocketAddr)>, per_second: u32) -> Self {
        let sources: Vec<Ipv4Addr> = (100..100 + count).map(|last| Ipv4Addr::new(192, 0, 2, last)).collect();
        for source in &sources {
            programs::succeed(host.command("ip").args([
                "addr",
                "add",
                &format!("{source}/24"),
                "dev",
                "eth0",
            ]));
        }
        Self { sources, nodes, per_second }
    }

    pub(super) fn start(&self, host: &Host) -> Load {
        let (stop, stopped) = oneshot::channel();
        let clients = self.clone();
        let thread = host.spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.expect("a runtime").block_on(clients.send(stopped))
        });
        Load { stop, thread }
    }

    /// No request waits for the one before it, so an outage does not lower the rate.
    async fn send(self, mut stopped: oneshot::Receiver<()>) -> Vec<Request> {
        let mut ticks = tokio::time::interval(Duration::from_secs(1) / self.per_second);
        let mut requests = JoinSet::new();
        let pairs =
            self.sources.iter().flat_map(|source| self.nodes.iter().map(move |node| (*source, *node)));
        for (source, (node, address)) in pairs.cycle() {
            tokio::select! {
                _ = &mut stopped => break,
                _ = ticks.tick() => {}
            }
            requests.spawn(async move {
                let begun = Instant::now();
                let answer = tokio::time::timeout(TIMEOUT, get(source, address)).await;
                Request { node, begun, error: answer.unwrap_or_else(|late| Err(late.into())).err() }
            });
        }
        requests.join_all().await
    }
}

impl Load {
    /// Waits for the requests that are under way, and answers all that were sent.
    pub(super) fn finish(self) -> Vec<Request> {
        drop(self.stop);
        self.thread.join().expect("the clients do not panic")
    }
}

async fn get(source: Ipv4Addr, address: SocketAddr) -> io::Result<()> {
    let socket = TcpSocket::new_v4()?;
    socket.bind((source, 0).into())?;
    let mut stream = socket.connect(address).await?;
    stream.write_all(b"GET / HTTP/1.1\r\nHost: web\r\nConnection: close\r\n\r\n").await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    if answer.contains("hello from") { Ok(()) } else { Err(io::Error::other(format!("answered {answer:?}"))) }
}
