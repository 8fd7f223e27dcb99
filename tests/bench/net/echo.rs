//! A partner that sends back what it gets, and a client that counts how long that takes. Both are threads of this
//! process in network namespaces of others, so that no program inside a container is part of the time.

use std::fs::File;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

/// What is sent back and forth.
const MESSAGE: [u8; 64] = [7; 64];

/// The network of a process.
pub(crate) fn network_of(pid: u64) -> PathBuf {
    PathBuf::from(format!("/proc/{pid}/ns/net"))
}

/// Runs `work` on a thread that is in this network namespace.
pub(crate) fn inside<T: Send + 'static>(
    network: &Path,
    work: impl FnOnce() -> T + Send + 'static,
) -> thread::JoinHandle<T> {
    let namespace = File::open(network).expect("the network is there");
    thread::spawn(move || {
        nix::sched::setns(namespace, nix::sched::CloneFlags::CLONE_NEWNET).expect("we are root");
        work()
    })
}

/// Answers on this port for as long as the bench runs.
pub(crate) fn answer(network: &Path, port: u16) {
    let bind = move || TcpListener::bind(("::", port)).or_else(|_| TcpListener::bind(("0.0.0.0", port)));
    let listener = inside(network, bind).join().expect("a thread").expect("the port is free there");
    thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            thread::spawn(move || send_back(stream));
        }
    });
}

fn send_back(mut stream: TcpStream) {
    let _ = stream.set_nodelay(true);
    let mut buffer = vec![0; 256 * 1024];
    while let Ok(count @ 1..) = stream.read(&mut buffer) {
        // Much at once is a measurement of the way there only.
        if count <= MESSAGE.len() && stream.write_all(&buffer[..count]).is_err() {
            return;
        }
    }
}

/// What a way through the network takes.
#[derive(Debug, Clone, Default)]
pub(crate) struct Way {
    /// There and back on an open connection.
    pub(crate) round_trip: Vec<Duration>,
    /// A connection opened, used once and closed.
    pub(crate) connection: Vec<Duration>,
}

impl Way {
    /// Goes it so often from this network.
    pub(crate) fn measure(&mut self, network: &Path, to: SocketAddr, times: usize) {
        let one = move || {
            let mut way = Way::default();
            let mut open = connect(to);
            for _ in 0..times {
                way.round_trip.push(ask(&mut open));
            }
            for _ in 0..times / 4 {
                let begun = Instant::now();
                ask(&mut connect(to));
                way.connection.push(begun.elapsed());
            }
            way
        };
        let mut way = inside(network, one).join().expect("the partner answers");
        self.round_trip.append(&mut way.round_trip);
        self.connection.append(&mut way.connection);
    }
}

/// Bytes per second from this network, over one connection.
pub(crate) fn stream(network: &Path, to: SocketAddr) -> f64 {
    let send = move || {
        let mut stream = connect(to);
        let block = vec![1; 128 * 1024];
        let begun = Instant::now();
        let mut sent = 0.0;
        while begun.elapsed() < Duration::from_secs(1) {
            stream.write_all(&block).expect("the partner reads");
            sent += block.len() as f64;
        }
        sent / begun.elapsed().as_secs_f64()
    };
    inside(network, send).join().expect("the partner reads")
}

fn connect(to: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect_timeout(&to, Duration::from_secs(5));
    let stream = stream.unwrap_or_else(|error| panic!("{to}: {error}"));
    stream.set_nodelay(true).expect("it is a socket");
    stream
}

fn ask(stream: &mut TcpStream) -> Duration {
    let begun = Instant::now();
    let mut answer = MESSAGE;
    stream.write_all(&MESSAGE).expect("the partner is there");
    stream.read_exact(&mut answer).expect("the partner answers");
    begun.elapsed()
}
