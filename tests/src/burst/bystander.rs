//! A client that has nothing to do with a burst: it keeps asking a node's DNS server, router and Docker API.

use std::io::{self, Read, Write};
use std::net::{TcpStream, UdpSocket};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::controllers::Controllers;
use crate::host::Host;
use crate::wait::{self, SOON};

const INTERVAL: Duration = Duration::from_millis(100);
const DNS_SERVER: &str = "10.99.0.1:53";
/// For the A record of `bystander`.
const DNS_QUERY: &[u8] = b"\0\x01\x01\0\0\x01\0\0\0\0\0\0\x09bystander\0\0\x01\0\x01";

/// The longest that each took to answer.
#[derive(Debug, Default, Clone, Copy)]
pub struct Slowest {
    /// The name of the service.
    pub dns: Duration,
    /// A request through its route.
    pub route: Duration,
    /// `GET /_ping` on the Docker socket.
    pub api: Duration,
}

/// The thread that asks.
#[derive(Debug)]
pub struct Bystander {
    stop: mpsc::Sender<()>,
    thread: JoinHandle<Slowest>,
}

pub(super) fn create_service(group: &Controllers<'_>) {
    for line in [
        "network create --driver overlay --subnet 10.99.0.0/24 beside",
        "service create --name bystander --network beside --constraint node.hostname==n0 --route bystander.test=80,tls=off roadstead/hello",
    ] {
        group.ctl(&line.split(' ').collect::<Vec<_>>());
    }
}

impl Bystander {
    pub(super) fn start(host: &Host, docker_socket: PathBuf) -> Self {
        let is_served = || resolve().and_then(|()| get_route()).map_err(|error| error.to_string());
        host.spawn(move || wait::until("the service answers", SOON, is_served)).join().expect("it answers");
        let (stop, stopped) = mpsc::channel();
        let thread = host.spawn(move || {
            let mut slowest = Slowest::default();
            while stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                time(&mut slowest.dns, resolve).expect("DNS answers");
                time(&mut slowest.route, get_route).expect("the route answers");
                time(&mut slowest.api, || get(UnixStream::connect(&docker_socket)?, "/_ping"))
                    .expect("the API answers");
            }
            slowest
        });
        Self { stop, thread }
    }

    /// Stops asking.
    ///
    /// # Panics
    /// If a request has failed.
    pub fn finish(self) -> Slowest {
        drop(self.stop);
        self.thread.join().expect("every request is answered")
    }
}

fn time(slowest: &mut Duration, request: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    let began = Instant::now();
    request().map(|()| *slowest = began.elapsed().max(*slowest))
}

fn resolve() -> io::Result<()> {
    let socket = UdpSocket::bind("0.0.0.0:0")?;
    socket.set_read_timeout(Some(SOON))?;
    socket.connect(DNS_SERVER)?;
    socket.send(DNS_QUERY)?;
    let mut response = [0; 512];
    socket.recv(&mut response)?;
    let answers = response[7];
    if answers == 1 { Ok(()) } else { Err(io::Error::other(format!("{answers} DNS records"))) }
}

fn get_route() -> io::Result<()> {
    get(TcpStream::connect("127.0.0.1:80")?, "/")
}

fn get(mut stream: impl Read + Write, path: &str) -> io::Result<()> {
    stream.write_all(
        format!("GET {path} HTTP/1.1\r\nHost: bystander.test\r\nConnection: close\r\n\r\n").as_bytes(),
    )?;
    let response = io::read_to_string(stream)?;
    if response.starts_with("HTTP/1.1 200") { Ok(()) } else { Err(io::Error::other(response)) }
}
