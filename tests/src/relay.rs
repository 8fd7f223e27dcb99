//! A way to a registry that the test has in hand: it counts what comes through, can hold it, and may be an HTTP proxy.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use crate::host::Host;

/// Longest head of a request to a proxy, in bytes.
const MAX_HEAD: usize = 16 << 10;

/// A relay on a host; it takes no further connections once it is dropped.
#[derive(Debug)]
pub struct Relay {
    state: Arc<State>,
    accepting: Option<std::thread::JoinHandle<()>>,
}

#[derive(Debug)]
struct State {
    /// Where all connections go; `None`: where each client says, as with a proxy.
    to: Option<String>,
    /// Bytes that went back to clients.
    passed: AtomicU64,
    /// So many may.
    most: AtomicU64,
    /// What clients of a proxy said first.
    heads: Mutex<Vec<String>>,
    over: AtomicBool,
}

impl Relay {
    /// Leads from an address of the host to another one that it reaches.
    ///
    /// # Panics
    /// When the address is taken.
    pub fn between(host: &Host, address: &str, to: &str) -> Self {
        Self::start(host, address, Some(to.to_owned()))
    }

    /// Is an HTTP proxy there, for `http` and `https`.
    ///
    /// # Panics
    /// When the address is taken.
    pub fn proxy(host: &Host, address: &str) -> Self {
        Self::start(host, address, None)
    }

    fn start(host: &Host, address: &str, to: Option<String>) -> Self {
        let state = Arc::new(State {
            to,
            passed: AtomicU64::new(0),
            most: AtomicU64::new(u64::MAX),
            heads: Mutex::default(),
            over: AtomicBool::new(false),
        });
        let listener = host.listen(address);
        let accepted = Arc::clone(&state);
        listener.set_nonblocking(true).expect("a socket of ours");
        let accepting = host.spawn(move || accept(&listener, &accepted));
        Self { state, accepting: Some(accepting) }
    }

    /// Bytes that clients got through it.
    pub fn passed(&self) -> u64 {
        self.state.passed.load(Ordering::SeqCst)
    }

    /// Lets so many bytes through in all, and holds the rest back.
    pub fn hold_after(&self, bytes: u64) {
        self.state.most.store(bytes, Ordering::SeqCst);
    }

    /// What clients said to the proxy: the heads of the first requests of all connections.
    ///
    /// # Panics
    /// When a connection has panicked.
    pub fn heads(&self) -> Vec<String> {
        self.state.heads.lock().clone()
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.state.over.store(true, Ordering::SeqCst);
        if let Some(accepting) = self.accepting.take() {
            // That it panicked is told already.
            let _ = accepting.join();
        }
    }
}

fn accept(listener: &TcpListener, state: &Arc<State>) {
    while !state.over.load(Ordering::SeqCst) {
        let Ok((client, _)) = listener.accept() else {
            std::thread::sleep(Duration::from_millis(5));
            continue;
        };
        let state = Arc::clone(state);
        // A connection that breaks is what some tests are about.
        std::thread::spawn(move || serve(client, &state));
    }
}

fn serve(mut client: TcpStream, state: &State) -> std::io::Result<()> {
    client.set_nonblocking(false)?;
    let mut server = match &state.to {
        Some(to) => TcpStream::connect(to)?,
        None => introduce(&mut client, state)?,
    };
    let mut from = client.try_clone()?;
    let mut to = server.try_clone()?;
    let up = std::thread::spawn(move || {
        let _ = std::io::copy(&mut from, &mut to);
        to.shutdown(Shutdown::Write)
    });
    let mut piece = vec![0; 64 << 10];
    loop {
        let length = server.read(&mut piece)?;
        if length == 0 {
            break;
        }
        while state.passed.load(Ordering::SeqCst) >= state.most.load(Ordering::SeqCst) {
            if state.over.load(Ordering::SeqCst) {
                return client.shutdown(Shutdown::Both);
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        client.write_all(&piece[..length])?;
        state.passed.fetch_add(length as u64, Ordering::SeqCst);
    }
    client.shutdown(Shutdown::Both)?;
    let _ = up.join();
    Ok(())
}

/// Reads where a proxy's client wants to go, and connects it.
fn introduce(client: &mut TcpStream, state: &State) -> std::io::Result<TcpStream> {
    let mut head = Vec::new();
    let mut byte = [0];
    while !head.ends_with(b"\r\n\r\n") && head.len() < MAX_HEAD {
        client.read_exact(&mut byte)?;
        head.push(byte[0]);
    }
    let text = String::from_utf8_lossy(&head).into_owned();
    let target = text.split(' ').nth(1).unwrap_or_default().to_owned();
    let is_tunnel = text.starts_with("CONNECT ");
    state.heads.lock().push(text);
    let authority = target.trim_start_matches("http://").split('/').next().unwrap_or_default();
    let mut server = TcpStream::connect(authority)?;
    if is_tunnel {
        client.write_all(b"HTTP/1.1 200 connected\r\n\r\n")?;
    } else {
        // Servers take a whole URL as they take a path.
        server.write_all(&head)?;
    }
    Ok(server)
}
