//! One worker's connections to tasks.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http::{Request, Response};
use hyper::body::Incoming;
use hyper::client::conn::{TrySendError, http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::{Mutex, MutexGuard};
use tokio::net::TcpStream;

use crate::proxy::Upload;
use crate::{Protocol, clock};

/// Shorter than servers keep an idle connection (gunicorn 2 s, Node.js and Apache 5 s). A request that meets
/// the server's close fails, since one that was sent is never sent again.
const HTTP1_IDLE_MS: u64 = 1_000;
const HTTP2_IDLE_MS: u64 = 30_000;
/// Idle HTTP/1.1 connections per task.
const MAX_IDLE: usize = 1024;
/// Requests per HTTP/2 connection: the least that RFC 9113 recommends servers to allow.
const MAX_STREAMS: u32 = 100;
/// How much of one body may wait in the router: HTTP/2's window, and HTTP/1.1's buffer and largest head.
pub(crate) const WINDOW: u32 = 256 << 10;
pub(crate) const BUFFER: usize = 64 << 10;

#[derive(Default)]
pub(crate) struct Pool(Mutex<BTreeMap<SocketAddr, Open>>);

/// The connections to one task, each with when it was last used.
#[derive(Default)]
struct Open {
    /// Only the idle ones, the most recent last.
    http1: Vec<(http1::SendRequest<Upload>, u64)>,
    /// Each request in progress holds a clone of the `Arc`.
    http2: Vec<(Arc<http2::SendRequest<Upload>>, u64)>,
}

/// The use of a connection for one request. Dropping it returns the connection to the pool.
pub(crate) struct Lease {
    pool: Arc<Pool>,
    address: SocketAddr,
    sender: Sender,
}

enum Sender {
    /// `None` only while it is dropped.
    Http1(Option<http1::SendRequest<Upload>>),
    Http2(Arc<http2::SendRequest<Upload>>),
}

/// Why a request failed. It holds the request if none of it was sent.
pub(crate) type SendError = TrySendError<Request<Upload>>;

impl Pool {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<SocketAddr, Open>> {
        self.0.lock()
    }

    /// An open connection that can take a request now.
    pub(crate) fn reuse(self: &Arc<Self>, address: SocketAddr, protocol: Protocol) -> Option<Lease> {
        let mut tasks = self.lock();
        let open = tasks.get_mut(&address)?;
        let now = clock::millis();
        let sender = match protocol {
            Protocol::Http1 | Protocol::Https => {
                let mut fresh = open.http1.iter().rev().take_while(|(_, used)| now - used < HTTP1_IDLE_MS);
                let from_end = fresh.position(|(sender, _)| sender.is_ready())?;
                Sender::Http1(Some(open.http1.remove(open.http1.len() - 1 - from_end).0))
            }
            Protocol::H2c => {
                let has_room = |sender: &Arc<_>| Arc::strong_count(sender) <= MAX_STREAMS as usize;
                let mut all = open.http2.iter_mut();
                let (sender, used) = all.find(|(sender, _)| !sender.is_closed() && has_room(sender))?;
                *used = now;
                Sender::Http2(sender.clone())
            }
        };
        Some(Lease { pool: self.clone(), address, sender })
    }

    pub(crate) async fn connect(
        self: &Arc<Self>,
        address: SocketAddr,
        protocol: Protocol,
        timeout: Duration,
    ) -> io::Result<Lease> {
        let stream = tokio::time::timeout(timeout, TcpStream::connect(address)).await??;
        crate::listener::tune(&stream)?;
        let stream = TokioIo::new(stream);
        let sender = match protocol {
            Protocol::Http1 | Protocol::Https => {
                // Most requests are one piece, for which send(2) costs less than writev(2).
                let handshake = http1::Builder::new()
                    .writev(false)
                    .max_buf_size(BUFFER)
                    // Old servers write both, and a proxy is to pass them on corrected (RFC 9112, 5.1 and 5.2).
                    .allow_spaces_after_header_name_in_responses(true)
                    .allow_obsolete_multiline_headers_in_responses(true)
                    .handshake(stream);
                let (sender, connection) = handshake.await.map_err(io::Error::other)?;
                tokio::spawn(connection.with_upgrades());
                Sender::Http1(Some(sender))
            }
            Protocol::H2c => {
                // The connection's window has room for all streams, so one slow client cannot hold up others.
                let handshake = http2::Builder::new(TokioExecutor::new())
                    .initial_stream_window_size(WINDOW)
                    .initial_connection_window_size(WINDOW * MAX_STREAMS)
                    .max_header_list_size(64 << 10)
                    .max_send_buf_size(BUFFER)
                    .handshake(stream);
                let (sender, connection) = handshake.await.map_err(io::Error::other)?;
                tokio::spawn(connection);
                let sender = Arc::new(sender);
                self.lock().entry(address).or_default().http2.push((sender.clone(), clock::millis()));
                Sender::Http2(sender)
            }
        };
        Ok(Lease { pool: self.clone(), address, sender })
    }

    /// Closes the connections that have been idle too long. Never returns.
    pub(crate) async fn close_idle(&self) {
        loop {
            tokio::time::sleep(Duration::from_millis(HTTP1_IDLE_MS)).await;
            let now = clock::millis();
            self.lock().retain(|_, open| {
                open.http1.retain(|(_, used)| now - used < HTTP1_IDLE_MS);
                open.http2.retain(|(sender, used)| !sender.is_closed() && now - used < HTTP2_IDLE_MS);
                !(open.http1.is_empty() && open.http2.is_empty())
            });
        }
    }
}

impl Lease {
    pub(crate) async fn send(&mut self, request: Request<Upload>) -> Result<Response<Incoming>, SendError> {
        match &mut self.sender {
            Sender::Http1(Some(sender)) => sender.try_send_request(request).await,
            Sender::Http1(None) => std::future::pending().await,
            Sender::Http2(sender) => http2::SendRequest::clone(sender).try_send_request(request).await,
        }
    }
}

impl Drop for Lease {
    /// A connection whose exchange was cut short never becomes ready again, so it is not reused.
    fn drop(&mut self) {
        let Sender::Http1(sender) = &mut self.sender else { return };
        let Some(sender) = sender.take().filter(|sender| !sender.is_closed()) else { return };
        let mut tasks = self.pool.lock();
        let idle = &mut tasks.entry(self.address).or_default().http1;
        if idle.len() < MAX_IDLE {
            idle.push((sender, clock::millis()));
        }
    }
}
