//! The body of a request. It is streamed, trailers included; only a small one is kept, so that it can be sent again.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use parking_lot::Mutex;

use crate::clock;
use crate::connection::{Connection, LINGER};
use crate::error::Page;
use crate::inbound::{Inbound, NextFrame};

/// The largest body that can be sent again.
const MAX_KEPT: usize = 64 << 10;

/// A body that is not empty, as it comes from the client.
pub(crate) struct RequestBody {
    connection: Arc<Connection>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// `None` once it has ended.
    rest: Option<Inbound>,
    /// How many more bytes it may have.
    allowance: u64,
    /// All that has been read, or `None` if that was not kept.
    kept: Option<Vec<u8>>,
    should_keep: bool,
    /// Counts the attempts. Only the latest may read.
    attempt: u32,
    /// While the client waits for `100 Continue`, with the reader to wake. hyper sends that at the first read.
    paused: Option<Waker>,
    moved_at: u64,
    awaits_client: bool,
    fault: Option<Page>,
}

impl RequestBody {
    pub(crate) fn new(body: Inbound, connection: &Arc<Connection>) -> Option<Arc<Self>> {
        if body.is_end_stream() {
            return None;
        }
        connection.activity.uploads.fetch_add(1, Relaxed);
        let state = State { rest: Some(body), kept: Some(Vec::new()), ..State::default() };
        Some(Arc::new(Self { connection: connection.clone(), state: Mutex::new(state) }))
    }

    /// Sets the limit on its size, before any of it is read.
    pub(crate) fn limit(&self, max_bytes: u64) -> Result<(), Page> {
        let mut state = self.state.lock();
        state.allowance = max_bytes;
        if state.size_hint().lower() > max_bytes { Err(Page::TooLarge) } else { Ok(()) }
    }

    /// Reads nothing until [`Self::resume`].
    pub(crate) fn pause(&self) {
        self.state.lock().paused = Some(Waker::noop().clone());
    }

    /// Returns whether it was paused.
    pub(crate) fn resume(&self) -> bool {
        let mut state = self.state.lock();
        let Some(reader) = state.paused.take() else { return false };
        state.moved_at = clock::millis();
        reader.wake();
        true
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.state.lock().paused.is_some()
    }

    pub(crate) fn is_http2(&self) -> bool {
        self.connection.activity.is_http2()
    }

    /// The body from its start, or `None` if a part of it is gone.
    pub(crate) fn restart(self: &Arc<Self>, should_keep: bool) -> Option<Upload> {
        let mut state = self.state.lock();
        let again = Bytes::copy_from_slice(state.kept.as_ref()?);
        state.should_keep = should_keep && state.size_hint().lower() <= MAX_KEPT as u64;
        state.attempt += 1;
        state.moved_at = clock::millis();
        Some(Upload { body: Some(self.clone()), attempt: state.attempt, again })
    }

    /// Frees what was kept, once there is a response.
    pub(crate) fn stop_keeping(&self) {
        self.state.lock().kept = None;
    }

    pub(crate) fn moved_at(&self) -> u64 {
        self.state.lock().moved_at
    }

    /// Whether the last read found that the client has sent no more.
    pub(crate) fn awaits_client(&self) -> bool {
        self.state.lock().awaits_client
    }

    /// The page for a body that has failed.
    pub(crate) fn take_fault(&self) -> Option<Page> {
        self.state.lock().fault.take()
    }
}

impl State {
    fn size_hint(&self) -> SizeHint {
        self.rest.as_ref().map_or(SizeHint::with_exact(0), Body::size_hint)
    }

    fn poll_frame(&mut self, cx: &mut Context<'_>) -> NextFrame {
        if let Some(reader) = &mut self.paused {
            reader.clone_from(cx.waker());
            return Poll::Pending;
        }
        let Some(rest) = &mut self.rest else { return Poll::Ready(None) };
        let polled = Pin::new(rest).poll_frame(cx);
        self.awaits_client = polled.is_pending();
        let frame = match ready!(polled) {
            Some(Ok(frame)) => frame,
            Some(Err(error)) => return self.fail(Page::BadRequest("The request's body is broken."), error),
            None => {
                self.rest = None;
                return Poll::Ready(None);
            }
        };
        let data = frame.data_ref().map_or(&[][..], |data| &data[..]);
        let Some(allowance) = self.allowance.checked_sub(data.len() as u64) else {
            return self.fail(Page::TooLarge, io::Error::other("the request's body is over the limit"));
        };
        self.allowance = allowance;
        match &mut self.kept {
            Some(kept) if self.should_keep && frame.is_data() && kept.len() + data.len() <= MAX_KEPT => {
                kept.extend_from_slice(data);
            }
            _ => self.kept = None,
        }
        if frame.is_trailers() {
            self.rest = None;
        }
        Poll::Ready(Some(Ok(frame)))
    }

    fn fail(&mut self, fault: Page, error: io::Error) -> NextFrame {
        self.fault = Some(fault);
        self.kept = None;
        Poll::Ready(Some(Err(error)))
    }
}

impl Drop for RequestBody {
    /// A client that is still sending should get its response, not a reset. In HTTP/1.1 the connection sees to
    /// that. In HTTP/2 the stream has to be read: curl 7.88 takes even a reset without an error for a failure.
    fn drop(&mut self) {
        let activity = &self.connection.activity;
        activity.uploads.fetch_sub(1, Relaxed);
        let Some(mut body) = self.state.get_mut().rest.take().filter(|body| !body.is_end_stream()) else {
            return;
        };
        if !activity.is_http2() {
            activity.has_unread_body.store(true, Relaxed);
        } else if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let discard = async move {
                while let Some(Ok(_)) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await {}
            };
            runtime.spawn(tokio::time::timeout(LINGER, discard));
        }
    }
}

/// The body of a request as it goes to one task. The default is empty.
#[derive(Default)]
pub(crate) struct Upload {
    body: Option<Arc<RequestBody>>,
    attempt: u32,
    /// What earlier attempts have read.
    again: Bytes,
}

impl Body for Upload {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> NextFrame {
        let Self { body: Some(body), attempt, again } = self.get_mut() else { return Poll::Ready(None) };
        let mut state = body.state.lock();
        if state.attempt != *attempt {
            return Poll::Ready(Some(Err(io::Error::other("the request went to another task"))));
        }
        if !again.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(std::mem::take(again)))));
        }
        let frame = ready!(state.poll_frame(cx));
        state.moved_at = body.connection.activity.moved();
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        let has_ended =
            |body: &Arc<RequestBody>| body.state.lock().rest.as_ref().is_none_or(Body::is_end_stream);
        self.again.is_empty() && self.body.as_ref().is_none_or(has_ended)
    }

    fn size_hint(&self) -> SizeHint {
        let rest = self.body.as_ref().map_or(Some(0), |body| body.state.lock().size_hint().exact());
        rest.map(|rest| SizeHint::with_exact(rest.saturating_add(self.again.len() as u64)))
            .unwrap_or_default()
    }
}
