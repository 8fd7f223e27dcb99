//! The body of a response, which holds no large buffer while it waits for its next message.
//!
//! tonic's encoder keeps a buffer as large as the largest message for as long as its stream lasts. A leader with a thousand
//! sessions would spend more memory on those than on all else.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::stream::{self, BoxStream, StreamExt as _};
use http_body::Frame;
use parking_lot::Mutex;
use prost::bytes::Bytes;
use tonic::Status;
use tonic::body::Body;
use tonic::codec::{EncodeBody, SingleMessageCompressionOverride};

use super::codec::{Codec, Payload};

/// The size of a new encoder's buffer.
const INITIAL_BUFFER: usize = 8 << 10;

type Messages = BoxStream<'static, Result<Box<dyn Payload>, Status>>;

/// The messages of one response, for one encoder after the other.
#[derive(Clone)]
pub(super) struct Source(Arc<Mutex<Messages>>);

impl Source {
    pub(super) fn new(messages: Messages) -> Self {
        Self(Arc::new(Mutex::new(messages)))
    }

    pub(super) fn messages(self) -> Messages {
        stream::poll_fn(move |context| self.0.lock().poll_next_unpin(context)).boxed()
    }

    fn encoder(&self) -> Body {
        let compression = SingleMessageCompressionOverride::default();
        Body::new(EncodeBody::new_server(Codec, self.clone().messages(), None, compression, None))
    }
}

pub(super) struct ResponseBody {
    source: Source,
    encoder: Body,
    has_grown: bool,
}

impl ResponseBody {
    /// `encoder` reads from `source`.
    pub(super) fn new(source: Source, encoder: Body) -> Self {
        Self { source, encoder, has_grown: false }
    }
}

impl http_body::Body for ResponseBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let polled = Pin::new(&mut self.encoder).poll_frame(context);
        match &polled {
            Poll::Ready(Some(Ok(frame))) => {
                self.has_grown |= frame.data_ref().is_some_and(|data| data.len() > INITIAL_BUFFER);
            }
            // An encoder waits only when it has handed on all that it has read.
            Poll::Pending if self.has_grown => *self = Self::new(self.source.clone(), self.source.encoder()),
            _ => {}
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.encoder.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use http_body::Body as _;

    use super::*;
    use crate::rpc::codec::{decode, erase};
    use crate::v1::StartContainerRequest;

    #[test]
    fn the_buffer_of_a_large_message_is_released_and_nothing_after_it_is_lost() {
        let (sender, messages) = futures::channel::mpsc::unbounded();
        let source = Source::new(messages.boxed());
        let mut body = ResponseBody::new(source.clone(), source.encoder());
        let mut next = || match Pin::new(&mut body).poll_frame(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(frame) => Some(frame.unwrap().unwrap()),
            Poll::Pending => None,
        };
        for size in [10, 1 << 20, 10, 9000] {
            let message = StartContainerRequest { container: "x".repeat(size) };
            sender.unbounded_send(Ok(erase(message.clone()))).unwrap();
            let data = next().unwrap().into_data().unwrap();
            assert_eq!(decode::<StartContainerRequest>(data.slice(5..)).unwrap(), message);
            assert!(next().is_none());
            assert_eq!(data.is_unique(), size > INITIAL_BUFFER);
        }
        sender.unbounded_send(Err(Status::aborted(""))).unwrap();
        assert_eq!(next().unwrap().into_trailers().unwrap()["grpc-status"], "10");
    }
}
