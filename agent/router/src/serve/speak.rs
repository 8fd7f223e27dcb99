//! HTTP on a client's connection.
//!
//! hyper holds 16 KiB of buffers for an HTTP/1.1 connection, and most connections are idle most of the time. So
//! between requests the stream is taken back from hyper, and given to it again when the client sends more.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use http::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::AsyncWriteExt;
use tokio::time::{sleep, timeout};

use super::http2;
use crate::connection::activity::{Verdict, Watch};
use crate::connection::pool::BUFFER;
use crate::connection::rewind::Rewind;
use crate::connection::{Connection, Interim, LINGER};
use crate::inbound::Inbound;
use crate::proxy;
use crate::socket::Io;

/// How an HTTP/2 connection begins.
const PREFACE: &[u8] = b"PRI ";
/// How long an HTTP/1.1 connection is idle before it gives up its buffers.
const PARK_AFTER_MS: u64 = 50;

/// Serves the connection until it ends. The boxes keep hyper's state out of the memory of idle connections.
pub(super) async fn speak(mut stream: Rewind<impl Io>, connection: Arc<Connection>) {
    let mut watch = Watch::default();
    while stream.unread.len() < PREFACE.len() {
        if !await_more(&mut stream, &mut watch, &connection).await {
            return;
        }
    }
    if stream.unread.starts_with(PREFACE) {
        return Box::pin(http2::speak(stream, &mut watch, &connection)).await;
    }
    while let Some(idle) = Box::pin(speak_http1(stream, &mut watch, &connection)).await {
        stream = idle;
        if !await_more(&mut stream, &mut watch, &connection).await {
            return;
        }
    }
}

/// Whether the client sends more in time.
async fn await_more(stream: &mut Rewind<impl Io>, watch: &mut Watch, connection: &Connection) -> bool {
    if let Ok(read) = supervise(pin!(stream.read_ahead()), watch, connection).await {
        return read.is_ok();
    }
    let _ = timeout(LINGER, stream.shutdown()).await;
    false
}

/// The result of `work`, or the verdict on the connection that comes first.
pub(super) async fn supervise<T>(
    mut work: impl Future<Output = T> + Unpin,
    watch: &mut Watch,
    connection: &Connection,
) -> Result<T, Verdict> {
    loop {
        let is_draining = connection.drain.is_cancelled();
        let verdict = watch.judge(&connection.activity, &connection.table.get().timeouts, is_draining);
        let Verdict::Wait(time) = verdict else { return Err(verdict) };
        let alarm = async {
            tokio::select! {
                () = sleep(time) => {}
                () = connection.drain.cancelled(), if !is_draining => {}
            }
        };
        // This set polls the alarm only when it has gone off, not each time the connection has work.
        let mut alarm = FuturesUnordered::from_iter([alarm]);
        tokio::select! {
            biased;
            result = &mut work => return Ok(result),
            _ = alarm.next() => {}
        }
    }
}

/// Returns the stream once it is idle, or `None` at its end.
async fn speak_http1<S: Io>(
    mut stream: Rewind<S>,
    watch: &mut Watch,
    connection: &Arc<Connection>,
) -> Option<Rewind<S>> {
    let is_writing = stream.is_writing.clone();
    let interim = Arc::new(Interim::default());
    stream.interim = Some(interim.clone());
    let shared = connection.clone();
    let service = service_fn(move |request: Request<Incoming>| {
        proxy::handle(request.map(Inbound::Http1), shared.clone(), interim.clone()).map(Ok::<_, Infallible>)
    });
    let mut http = http1::Builder::new()
        .title_case_headers(true)
        .max_buf_size(BUFFER)
        .header_read_timeout(None)
        .serve_connection(TokioIo::new(stream), service)
        .with_upgrades();
    let mut timer = pin!(sleep(Duration::from_millis(PARK_AFTER_MS)));
    let mut may_park = true;
    loop {
        let is_idle = poll_fn(|cx| {
            if http.poll_unpin(cx).is_ready() {
                return Poll::Ready(false);
            }
            while may_park && !is_writing.load(Relaxed) && timer.as_mut().poll(cx).is_ready() {
                match connection.activity.idle_for() {
                    Some(PARK_AFTER_MS..) => return Poll::Ready(true),
                    Some(_) => timer.set(sleep(Duration::from_millis(PARK_AFTER_MS))),
                    None => break,
                }
            }
            Poll::Pending
        });
        match supervise(is_idle, watch, connection).await {
            Ok(true) => break,
            Err(Verdict::Close) => Pin::new(&mut http).graceful_shutdown(),
            _ => return None,
        }
        may_park = false;
    }
    // hyper may have read a part of the next request's head.
    let parts = http.into_parts()?;
    let mut stream = parts.io.into_inner();
    stream.unread = [parts.read_buf, stream.unread].concat().into();
    stream.interim = None;
    Some(stream)
}
