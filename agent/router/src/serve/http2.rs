//! HTTP/2 on a client's connection.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use h2::RecvStream;
use h2::server::{Builder, SendResponse};
use http::{Request, Response, header};
use hyper::body::Body;
use jiff::fmt::rfc2822::DateTimePrinter;

use super::speak::supervise;
use crate::connection::activity::{Verdict, Watch};
use crate::connection::pool::{BUFFER, WINDOW};
use crate::connection::{Connection, Interim};
use crate::inbound::{Inbound, send_http2};
use crate::proxy;
use crate::socket::Io;

/// Requests at once on one connection.
const MAX_STREAMS: u32 = 128;

pub(super) async fn speak(stream: impl Io, watch: &mut Watch, connection: &Arc<Connection>) {
    let handshake = Builder::new()
        .max_concurrent_streams(MAX_STREAMS)
        .initial_window_size(WINDOW)
        .initial_connection_window_size(4 * WINDOW)
        .max_header_list_size(64 << 10)
        .max_send_buffer_size(BUFFER)
        .handshake(stream);
    let Ok(Ok(mut http)) = supervise(Box::pin(handshake), watch, connection).await else { return };
    loop {
        let accept = async {
            while let Some(Ok((request, respond))) = http.accept().await {
                tokio::spawn(answer(request, respond, connection.clone()));
            }
        };
        let Err(Verdict::Close) = supervise(pin!(accept), watch, connection).await else { return };
        http.graceful_shutdown();
    }
}

async fn answer(request: Request<RecvStream>, mut respond: SendResponse<Bytes>, connection: Arc<Connection>) {
    let (head, stream) = request.into_parts();
    let body = Inbound::http2(stream, &head.headers);
    let interim = Arc::new(Interim::default());
    let response = {
        let mut handling = pin!(proxy::handle(Request::from_parts(head, body), connection, interim.clone()));
        poll_fn(|cx| {
            if respond.poll_reset(cx).is_ready() {
                return Poll::Ready(None);
            }
            let polled = handling.as_mut().poll(cx);
            if interim.is_waiting() {
                for response in interim.take() {
                    // If the stream is gone, the final response finds that out.
                    let _ = respond.send_informational(response);
                }
            }
            polled.map(Some)
        })
        .await
    };
    let Some((mut head, body)) = response.map(Response::into_parts) else { return };
    if !head.headers.contains_key(header::DATE) {
        let now = DateTimePrinter::new().timestamp_to_rfc9110_string(&jiff::Timestamp::now());
        head.headers.extend(now.ok().and_then(|now| Some((header::DATE, now.try_into().ok()?))));
    }
    let is_empty = body.is_end_stream();
    if let Ok(stream) = respond.send_response(Response::from_parts(head, ()), is_empty)
        && !is_empty
    {
        send_http2(body, stream).await;
    }
}
