//! One request on one connection to a task, and what a failure says about whether the task has acted on it.

use std::error::Error;
use std::future::poll_fn;
use std::io;
use std::task::Poll;

use futures::FutureExt;
use h2::Reason;
use http::{HeaderMap, Request, Response};
use hyper::body::Body;
use hyper::client::conn::TrySendError;

use crate::connection::pool::{BUFFER, Http2, Lease, Sender};
use crate::connection::upload::Upload;
use crate::inbound::{Inbound, send_http2};
use crate::proxy::relay::Relay;

/// Why there is no response.
pub(crate) enum Failure {
    /// The connection was closed before any of the request was sent. These are its headers.
    Unsent(Box<HeaderMap>),
    /// The task says that it has not acted on the request: GOAWAY or `REFUSED_STREAM` (RFC 9113, 8.7).
    Refused,
    /// The connection ended, and the task may have acted on the request.
    Disconnected,
    /// The response is not valid, or the request's body failed.
    Invalid,
}

type Outcome = Result<Response<Inbound>, (Failure, String)>;

impl Lease {
    /// Returns the final response, or a failure with its description. 1xx responses go to `relay`.
    pub(crate) async fn send(&mut self, mut request: Request<Upload>, relay: Relay) -> Outcome {
        match &mut self.sender {
            Sender::Http1(Some(sender)) => {
                hyper::ext::on_informational(&mut request, move |response| {
                    relay.pass(response.status(), response.headers());
                });
                let is_large = request.body().size_hint().exact().is_none_or(|size| size > BUFFER as u64);
                let response = sender.try_send_request(request).await.map_err(http1_failure)?;
                // A task that refuses an upload rarely reads it. It closes the connection, not always saying so.
                if is_large && !response.status().is_success() {
                    self.sender = Sender::Http1(None);
                }
                Ok(response.map(Inbound::Http1))
            }
            Sender::Http1(None) => std::future::pending().await,
            Sender::Http2(sender) => Box::pin(ask_http2(Http2::clone(sender), request, relay)).await,
        }
    }
}

fn http1_failure(mut error: TrySendError<Request<Upload>>) -> (Failure, String) {
    let unsent = error.take_message();
    let error = error.into_error();
    let is_io = !error.is_user() && error.source().is_some_and(|source| source.is::<io::Error>());
    let failure = match unsent {
        Some(request) => Failure::Unsent(Box::new(request.into_parts().0.headers)),
        None if is_io || error.is_incomplete_message() || error.is_canceled() => Failure::Disconnected,
        None => Failure::Invalid,
    };
    (failure, error.source().map_or_else(|| error.to_string(), |source| format!("{error}: {source}")))
}

async fn ask_http2(mut sender: Http2, request: Request<Upload>, relay: Relay) -> Outcome {
    let (head, body) = request.into_parts();
    let is_empty = body.is_end_stream();
    let opened = sender.send_request(Request::from_parts(head, ()), is_empty);
    let (mut response, stream) = opened.map_err(|error| (Failure::Refused, error.to_string()))?;
    let mut upload = (!is_empty).then(|| Box::pin(send_http2(body, stream)));
    let response = poll_fn(|cx| {
        upload.take_if(|upload| upload.poll_unpin(cx).is_ready());
        while let Poll::Ready(Some(Ok(interim))) = response.poll_informational(cx) {
            relay.pass(interim.status(), interim.headers());
        }
        response.poll_unpin(cx)
    });
    let (head, stream) = response.await.map_err(|error| http2_failure(&error))?.into_parts();
    if let Some(upload) = upload {
        tokio::spawn(upload);
    }
    let body = Inbound::http2(stream, &head.headers);
    Ok(Response::from_parts(head, body))
}

/// h2 fails with a task's GOAWAY only the streams above its last ID.
fn http2_failure(error: &h2::Error) -> (Failure, String) {
    let is_refused = error.is_go_away() || error.reason() == Some(Reason::REFUSED_STREAM);
    let failure = if error.is_remote() && is_refused {
        Failure::Refused
    } else if error.is_io() {
        Failure::Disconnected
    } else {
        Failure::Invalid
    };
    (failure, error.to_string())
}
