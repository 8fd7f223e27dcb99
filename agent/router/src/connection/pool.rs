//! One worker's connections to tasks.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout, timeout_at};

use super::upload::Upload;
use crate::socket::Io;
use crate::socket::task::Socket;
use crate::table::{Current, Task};
use crate::{Protocol, clock};

/// Shorter than servers keep an idle connection (gunicorn 2 s, Node.js and Apache 5 s). A POST that meets the
/// server's close fails, since it is not safe to repeat.
const HTTP1_IDLE_MS: u64 = 1_000;
const HTTP2_IDLE_MS: u64 = 30_000;
/// For how long, and how often, the connections to a task that has left are looked for. A task is killed after that time.
const DEPARTED_MS: u64 = 10_000;
const DEPARTED_INTERVAL_MS: u64 = 20;
/// Idle HTTP/1.1 connections per task.
const MAX_IDLE: usize = 1024;
/// Requests per HTTP/2 connection: the least that RFC 9113 recommends servers to allow.
const MAX_STREAMS: u32 = 100;
/// How much of one body may wait in the router: HTTP/2's window, and HTTP/1.1's buffer and largest head.
pub(crate) const WINDOW: u32 = 256 << 10;
pub(crate) const BUFFER: usize = 64 << 10;

pub(crate) type Http2 = h2::client::SendRequest<Bytes>;

#[derive(Default)]
pub(crate) struct Pool(Mutex<BTreeMap<Key, Open>>);

/// A connection that was checked in one way is not used for a route that checks in another.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    address: SocketAddr,
    connector: Option<u64>,
}

impl Key {
    fn of(task: &Task) -> Self {
        Self { address: task.address, connector: task.tls.as_ref().map(|tls| tls.id) }
    }
}

/// The connections to one task, each with when it was last used.
#[derive(Default)]
struct Open {
    /// Only the idle ones, the most recent last.
    http1: Vec<(http1::SendRequest<Upload>, u64)>,
    /// Each request in progress holds a clone of the `Arc`.
    http2: Vec<(Arc<Http2>, u64)>,
}

impl Open {
    fn take_http1(&mut self, now: u64) -> Option<Sender> {
        let mut fresh = self.http1.iter().rev().take_while(|(_, used)| now - used < HTTP1_IDLE_MS);
        let from_end = fresh.position(|(sender, _)| sender.is_ready())?;
        Some(Sender::Http1(Some(self.http1.remove(self.http1.len() - 1 - from_end).0)))
    }

    fn share_http2(&mut self, now: u64) -> Option<Sender> {
        while let Some(index) =
            self.http2.iter().position(|(sender, _)| Arc::strong_count(sender) <= MAX_STREAMS as usize)
        {
            let (sender, used) = &mut self.http2[index];
            if is_open(sender) {
                *used = now;
                return Some(Sender::Http2(sender.clone()));
            }
            self.http2.remove(index);
        }
        None
    }
}

/// Whether the connection takes new requests, which it does not after a GOAWAY.
fn is_open(sender: &Http2) -> bool {
    matches!(sender.clone().ready().now_or_never(), Some(Ok(_)))
}

/// The use of a connection for one request. Dropping it returns the connection to the pool.
pub(crate) struct Lease {
    pool: Arc<Pool>,
    key: Key,
    pub(crate) sender: Sender,
}

pub(crate) enum Sender {
    /// `None` once the connection is not to be reused.
    Http1(Option<http1::SendRequest<Upload>>),
    Http2(Arc<Http2>),
}

impl Pool {
    /// An open connection that can take a request now. An upgrade needs HTTP/1.1.
    pub(crate) fn reuse(self: &Arc<Self>, task: &Task, is_upgrade: bool) -> Option<Lease> {
        let key = Key::of(task);
        let mut tasks = self.0.lock();
        let open = tasks.get_mut(&key)?;
        let now = clock::millis();
        let sender = match task.protocol {
            Protocol::H2c if !is_upgrade => open.share_http2(now),
            Protocol::Https if !is_upgrade => open.share_http2(now).or_else(|| open.take_http1(now)),
            _ => open.take_http1(now),
        }?;
        Some(Lease { pool: self.clone(), key, sender })
    }

    /// Fails with [`io::ErrorKind::InvalidData`] if the task's TLS or its certificate is at fault.
    pub(crate) async fn connect(
        self: &Arc<Self>,
        task: &Task,
        is_upgrade: bool,
        timeout: Duration,
    ) -> io::Result<Lease> {
        let deadline = Instant::now() + timeout;
        let stream = timeout_at(deadline, TcpStream::connect(task.address)).await??;
        crate::socket::tune(&stream)?;
        let socket = Socket(stream);
        let sender = match &task.tls {
            None => handshake(socket, task.protocol == Protocol::H2c && !is_upgrade).await?,
            Some(tls) => {
                let stream = timeout_at(deadline, Box::pin(tls.connect(socket, is_upgrade))).await??;
                let is_http2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
                handshake(Box::new(stream), is_http2).await?
            }
        };
        let key = Key::of(task);
        if let Sender::Http2(sender) = &sender {
            self.0.lock().entry(key).or_default().http2.push((sender.clone(), clock::millis()));
        }
        Ok(Lease { pool: self.clone(), key, sender })
    }

    /// Closes the connections that have been idle too long. Those to a task that has left the table are closed as soon as
    /// they are idle, since its agent waits for that before it stops the task. Never returns.
    pub(crate) async fn close_idle(&self, current: &Current) {
        let mut table = current.get();
        // Each with when it left.
        let mut departed: HashMap<SocketAddr, u64> = HashMap::new();

        loop {
            let pause = if departed.is_empty() { HTTP1_IDLE_MS } else { DEPARTED_INTERVAL_MS };
            let is_replaced = timeout(Duration::from_millis(pause), table.replaced.cancelled()).await.is_ok();
            let now = clock::millis();

            if is_replaced {
                let old = std::mem::replace(&mut table, current.get());
                departed.extend(old.tasks.difference(&table.tasks).map(|address| (*address, now)));
            }
            departed.retain(|address, since| now - *since < DEPARTED_MS && !table.tasks.contains(address));

            self.0.lock().retain(|key, open| {
                open.http1.retain(|(_, used)| now - used < HTTP1_IDLE_MS);
                open.http2.retain(|(sender, used)| is_open(sender) && now - used < HTTP2_IDLE_MS);
                let is_empty = open.http1.is_empty() && open.http2.is_empty();
                !is_empty && !departed.contains_key(&key.address)
            });
        }
    }
}

async fn handshake(stream: impl Io, is_http2: bool) -> io::Result<Sender> {
    if is_http2 {
        // The connection's window has room for all streams, so one slow client cannot hold up others.
        let handshake = h2::client::Builder::new()
            .enable_push(false)
            .initial_max_send_streams(MAX_STREAMS as usize)
            .initial_window_size(WINDOW)
            .initial_connection_window_size(WINDOW * MAX_STREAMS)
            .max_header_list_size(64 << 10)
            .max_send_buffer_size(BUFFER)
            .handshake(stream);
        let (sender, connection) = handshake.await.map_err(io::Error::other)?;
        tokio::spawn(connection);
        return Ok(Sender::Http2(Arc::new(sender)));
    }
    // Most requests are one piece, for which send(2) costs less than writev(2).
    let handshake = http1::Builder::new()
        .writev(false)
        .max_buf_size(BUFFER)
        .title_case_headers(true)
        // Old servers write both, and a proxy is to pass them on corrected (RFC 9112, 5.1 and 5.2).
        .allow_spaces_after_header_name_in_responses(true)
        .allow_obsolete_multiline_headers_in_responses(true)
        .handshake(TokioIo::new(stream));
    let (sender, connection) = handshake.await.map_err(io::Error::other)?;
    tokio::spawn(connection.with_upgrades());
    Ok(Sender::Http1(Some(sender)))
}

impl Lease {
    pub(crate) fn is_http2(&self) -> bool {
        matches!(self.sender, Sender::Http2(_))
    }
}

impl Drop for Lease {
    /// A connection whose exchange was cut short never becomes ready again, so it is not reused.
    fn drop(&mut self) {
        let Sender::Http1(sender) = &mut self.sender else { return };
        let Some(sender) = sender.take().filter(|sender| !sender.is_closed()) else { return };
        let mut tasks = self.pool.0.lock();
        let idle = &mut tasks.entry(self.key).or_default().http1;
        if idle.len() < MAX_IDLE {
            idle.push((sender, clock::millis()));
        }
    }
}
