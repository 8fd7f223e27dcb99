//! The body of a response. It is streamed frame by frame, trailers included, and never collected.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use tokio::time::{Instant, Sleep, sleep};

use super::compress::Compressed;
use super::exchange::Exchange;
use crate::connection::pool::Lease;
use crate::counter::Counted;
use crate::inbound::{Inbound, NextFrame};
use crate::load::InFlight;

pub(super) enum Content {
    Text(Bytes),
    Backend(FromTask),
    Compressed(Box<Compressed>),
}

pub(super) struct FromTask {
    pub(super) body: Inbound,
    /// For a route whose limit differs from the connection's.
    pub(super) idle_timer: Option<IdleTimer>,
    pub(super) _lease: Lease,
    /// Counts the request as open at its task.
    pub(super) open: Option<Counted>,
    /// Counts it as load of its service.
    pub(super) in_flight: Option<Box<InFlight>>,
}

/// Runs while a task is asked for more and sends nothing.
pub(super) struct IdleTimer {
    limit: Duration,
    is_running: bool,
    timer: Pin<Box<Sleep>>,
}

impl IdleTimer {
    pub(super) fn new(limit_ms: u64) -> Self {
        let limit = Duration::from_millis(limit_ms);
        Self { limit, is_running: false, timer: Box::pin(sleep(limit)) }
    }

    fn check(&mut self, polled: NextFrame, cx: &mut Context<'_>) -> NextFrame {
        let was_running = std::mem::replace(&mut self.is_running, polled.is_pending());
        if polled.is_ready() {
            return polled;
        }
        if !was_running {
            self.timer.as_mut().reset(Instant::now() + self.limit);
        }
        ready!(self.timer.as_mut().poll(cx));
        Poll::Ready(Some(Err(io::Error::other("the task sent nothing within the route's idle timeout"))))
    }
}

impl Content {
    pub(super) fn poll_frame(&mut self, cx: &mut Context<'_>) -> NextFrame {
        match self {
            Self::Text(text) => {
                Poll::Ready((!text.is_empty()).then(|| Ok(Frame::data(std::mem::take(text)))))
            }
            Self::Backend(FromTask { body, idle_timer, in_flight, .. }) => {
                let polled = Pin::new(body).poll_frame(cx);
                let polled = match idle_timer {
                    Some(timer) => timer.check(polled, cx),
                    None => polled,
                };
                match (in_flight, &polled) {
                    (None, _) => {}
                    (Some(in_flight), Poll::Pending) => in_flight.waits(),
                    (Some(in_flight), Poll::Ready(Some(Err(_)))) => in_flight.end(Some(true)),
                    (Some(in_flight), Poll::Ready(_)) => in_flight.progressed(),
                }
                polled
            }
            Self::Compressed(compressed) => compressed.poll_frame(cx),
        }
    }

    pub(super) fn size_hint(&self) -> SizeHint {
        match self {
            Self::Text(text) => SizeHint::with_exact(text.len() as u64),
            Self::Backend(from) => from.body.size_hint(),
            Self::Compressed(_) => SizeHint::default(),
        }
    }

    pub(super) fn is_end_stream(&self) -> bool {
        match self {
            Self::Text(text) => text.is_empty(),
            Self::Backend(from) => from.body.is_end_stream(),
            Self::Compressed(_) => false,
        }
    }
}

/// What is sent to the client.
pub(crate) struct Download {
    content: Content,
    exchange: Exchange,
}

impl Download {
    pub(super) fn new(content: Content, exchange: Exchange) -> Self {
        exchange.connection.activity.moved();
        Self { content, exchange }
    }
}

impl Body for Download {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> NextFrame {
        let Self { content, exchange } = self.get_mut();
        let frame = ready!(content.poll_frame(cx));
        exchange.connection.activity.moved();
        exchange.note(|entry| match &frame {
            Some(Ok(frame)) => entry.bytes += frame.data_ref().map_or(0, |data| data.len() as u64),
            Some(Err(error)) => entry.error = Some(error.to_string()),
            None => {}
        });
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.content.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.content.size_hint()
    }
}
