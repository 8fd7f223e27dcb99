//! 1xx responses, such as early hints, on their way to a client. hyper's server cannot send them.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use http::Response;
use parking_lot::Mutex;

/// How many may wait for a client. Further ones are dropped.
const MAX_WAITING: usize = 8;

/// The queue of an HTTP/1.1 connection, or of one request in HTTP/2. Whoever adds to it wakes the request's task.
#[derive(Default)]
pub(crate) struct Interim {
    is_waiting: AtomicBool,
    responses: Mutex<Vec<Response<()>>>,
}

impl Interim {
    pub(crate) fn push(&self, response: Response<()>) {
        let mut responses = self.responses.lock();
        if responses.len() < MAX_WAITING {
            responses.push(response);
        }
        self.is_waiting.store(true, Relaxed);
    }

    pub(crate) fn is_waiting(&self) -> bool {
        self.is_waiting.load(Relaxed)
    }

    pub(crate) fn take(&self) -> Vec<Response<()>> {
        let mut responses = self.responses.lock();
        self.is_waiting.store(false, Relaxed);
        std::mem::take(&mut responses)
    }

    pub(super) fn take_as_http1(&self) -> Vec<u8> {
        let mut text = Vec::new();
        for response in self.take() {
            let status = response.status();
            let reason = status.canonical_reason().unwrap_or_default();
            text.extend(format!("HTTP/1.1 {} {reason}\r\n", status.as_str()).bytes());
            for (name, value) in response.headers() {
                text.extend([name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"].concat());
            }
            text.extend(b"\r\n");
        }
        text
    }
}
