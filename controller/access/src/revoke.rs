//! Ends a user's open calls when the user is removed, loses a right or logs out.

use std::time::Duration;

use bytes::Bytes;
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_consensus::store::Store;
use controller_core::{State, User, access};
use futures::future::{self, Either};
use futures::{FutureExt as _, Stream, StreamExt as _, TryStreamExt as _, stream};
use http_body_util::{BodyStream, StreamBody};
use hyper::body::{Body as _, Frame};
use proto::v1::ErrorReason;
use tonic::body::Body;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

use crate::grant;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The caller's user, unless it was removed or its session has ended.
pub(crate) fn current<'a>(state: &'a State, caller: &Caller) -> Result<&'a User, Status> {
    let is_open =
        |id: &str| state.sign_on().sessions.get(id).is_some_and(|session| clock() < session.expires);
    if !caller.session().is_none_or(is_open) {
        return Err(session_ended());
    }
    caller.user(state).ok_or_else(|| {
        Status::unauthenticated(
            "the user of this certificate was removed or has new keys; ask an administrator for a new bundle",
        )
    })
}

pub(crate) fn session_ended() -> Status {
    let mut status = Status::unauthenticated(
        "this login has ended: it has expired, or its user has logged out or was removed",
    );
    status
        .metadata_mut()
        .insert("roadstead-reason", MetadataValue::from_static(ErrorReason::SessionEnded.as_str_name()));
    status
}

/// The rights with which a call began.
#[derive(Clone, Debug)]
pub(crate) struct Rights {
    pub(crate) store: Store,
    pub(crate) caller: Caller,
    /// `None`: the built-in administrator.
    pub(crate) user: Option<User>,
    /// The ID of the node whose Docker socket acts as the user.
    pub(crate) node: Option<String>,
    /// Clients repeat such a call by themselves, and get what they may still see.
    pub(crate) is_read_only: bool,
}

impl Rights {
    /// Fails once any of them is gone.
    pub(crate) fn check(&self) -> Result<(), Status> {
        let state = self.store.state();
        let mut are_kept = true;
        if let Some(node) = &self.node {
            are_kept &= grant::user_of(node, &state)? == self.caller.id();
        }
        if let Some(before) = &self.user {
            are_kept &= access::keeps_rights(before, current(&state, &self.caller)?);
        }
        let code = if self.is_read_only { Code::Unavailable } else { Code::PermissionDenied };
        if are_kept { Ok(()) } else { Err(Status::new(code, "your permissions have changed; try again")) }
    }

    /// Waits until any of them is gone.
    pub(crate) async fn lost(self) -> Status {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            if let Err(status) = self.check() {
                return status;
            }
        }
    }

    /// Drops what the client sends after that, also if it does not read the response. An end of the body would look as if
    /// the client had finished.
    pub(crate) fn limit_request(self, body: Body) -> Body {
        let frames = frames_of(body).then(move |frame| match self.check() {
            Ok(()) => Either::Left(future::ready(frame)),
            Err(status) => Either::Right(tokio::time::sleep(2 * CHECK_INTERVAL).map(|()| Err(status))),
        });
        Body::new(StreamBody::new(frames))
    }

    /// Ends a response then, with the reason as its status.
    pub(crate) fn limit_response(self, body: Body) -> Body {
        if body.is_end_stream() {
            return body;
        }
        let frames = stream::unfold(Some((self.lost().boxed(), frames_of(body))), async |open| {
            let (lost, mut frames) = open?;
            match future::select(lost, frames.next()).await {
                Either::Right((frame, lost)) => Some((frame?, Some((lost, frames)))),
                Either::Left((status, _)) => {
                    let mut trailers = http::HeaderMap::new();
                    Some((status.add_header(&mut trailers).map(|()| Frame::trailers(trailers)), None))
                }
            }
        });
        Body::new(StreamBody::new(frames.fuse()))
    }
}

/// Without the empty frame that often ends a body. Passed on, it would no longer be the last, and HTTP/2 peers close a
/// connection after a hundred such frames.
fn frames_of(body: Body) -> impl Stream<Item = Result<Frame<Bytes>, Status>> + Unpin {
    BodyStream::new(body)
        .try_filter(|frame| future::ready(frame.data_ref().is_none_or(|data| !data.is_empty())))
}
