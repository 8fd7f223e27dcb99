//! Encoding and decoding of requests and responses.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::{Stream, TryStreamExt as _};
use prost::bytes::{Buf as _, Bytes};
use prost::{DecodeError, EncodeError};
use tonic::Status;
use tonic::codec::{DecodeBuf, EncodeBuf};

/// A request or a response. Unlike those of `prost::Message`, these methods are not generic, so they are compiled in
/// this crate and not in each one that calls them.
pub trait Payload: Send + Sync + 'static {
    /// Appends the encoded message.
    fn write(&self, buffer: &mut EncodeBuf<'_>) -> Result<(), EncodeError>;

    /// Decodes a whole message.
    fn read(bytes: Bytes) -> Result<Self, DecodeError>
    where
        Self: Sized;
}

macro_rules! impl_payload {
    ($message:ty) => {
        impl $crate::rpc::Payload for $message {
            fn write(&self, buffer: &mut tonic::codec::EncodeBuf<'_>) -> Result<(), prost::EncodeError> {
                prost::Message::encode(self, buffer)
            }

            fn read(mut bytes: prost::bytes::Bytes) -> Result<Self, prost::DecodeError> {
                let mut message = Self::default();
                prost::Message::merge(&mut message, &mut bytes)?;
                Ok(message)
            }
        }
    };
}
pub(crate) use impl_payload;

pub(super) fn decode<T: Payload>(bytes: Bytes) -> Result<T, Status> {
    match T::read(bytes) {
        Ok(message) => Ok(message),
        Err(error) => Err(Status::internal(error.to_string())),
    }
}

pub(super) fn erase<T: Payload>(message: T) -> Box<dyn Payload> {
    Box::new(message)
}

/// The messages that the other side of a call streams.
#[derive(Debug)]
pub struct Streaming<T> {
    frames: tonic::Streaming<Bytes>,
    decode: fn(Bytes) -> Result<T, Status>,
}

impl<T> Streaming<T> {
    pub(super) fn new(frames: tonic::Streaming<Bytes>) -> Self
    where
        T: Payload,
    {
        Self { frames, decode }
    }

    /// The next message, or `None` at the end. Cancelling this loses no message.
    pub async fn message(&mut self) -> Result<Option<T>, Status> {
        self.try_next().await
    }
}

impl<T> Stream for Streaming<T> {
    type Item = Result<T, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let frame = ready!(Pin::new(&mut self.frames).poll_next(context));
        Poll::Ready(frame.map(|frame| frame.and_then(self.decode)))
    }
}

pub(super) struct Codec;

impl tonic::codec::Codec for Codec {
    type Encode = Box<dyn Payload>;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl tonic::codec::Encoder for Codec {
    type Item = Box<dyn Payload>;
    type Error = Status;

    fn encode(&mut self, message: Self::Item, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.write(buffer).map_err(|error| Status::internal(error.to_string()))
    }
}

impl tonic::codec::Decoder for Codec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
