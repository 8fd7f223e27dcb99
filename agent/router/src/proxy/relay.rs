//! Passes a task's 1xx responses on to the client: early hints, and the `100 Continue` that `Expect` asks for.

use std::sync::Arc;
use std::task::Waker;

use http::{HeaderMap, Response, StatusCode, header};

use super::headers;
use crate::connection::Interim;
use crate::connection::upload::RequestBody;

pub(crate) struct Relay {
    /// `None` if the client is to get none.
    pub(super) interim: Option<Arc<Interim>>,
    /// Of the task that handles the request.
    pub(super) waker: Waker,
    pub(super) body: Option<Arc<RequestBody>>,
}

impl Relay {
    pub(crate) fn pass(&self, status: StatusCode, headers: &HeaderMap) {
        let should_send = match status {
            // In HTTP/1.1, hyper sends it once the body is read.
            StatusCode::CONTINUE => self.body.as_ref().is_some_and(|body| body.resume() && body.is_http2()),
            _ => status != StatusCode::SWITCHING_PROTOCOLS,
        };
        let Some(interim) = self.interim.as_ref().filter(|_| should_send) else { return };
        let mut response = Response::new(());
        *response.status_mut() = status;
        response.headers_mut().clone_from(headers);
        headers::strip(response.headers_mut(), |name| name == header::CONTENT_LENGTH);
        interim.push(response);
        self.waker.wake_by_ref();
    }
}
