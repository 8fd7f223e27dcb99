//! The messages in the body of a call, for a layer that checks or changes them on their way.

use futures::stream::BoxStream;
use prost::EncodeError;
use prost::bytes::{BufMut as _, Bytes};
use tonic::Status;
use tonic::body::Body;
use tonic::codec::{EncodeBody, EncodeBuf};

use super::codec::{Codec, Payload};

/// Encoded messages. The status that ends a call is their last item, unless it is OK.
pub type Frames = tonic::Streaming<Bytes>;

/// Messages to send.
pub type Messages = BoxStream<'static, Result<Box<dyn Payload>, Status>>;

/// A message that is passed on without being decoded.
impl Payload for Bytes {
    fn write(&self, buffer: &mut EncodeBuf<'_>) -> Result<(), EncodeError> {
        buffer.put_slice(self);
        Ok(())
    }

    fn read(bytes: Bytes) -> Result<Self, prost::DecodeError> {
        Ok(bytes)
    }
}

/// Splits the body of a request.
pub fn of_request(body: Body, max_message_bytes: usize) -> Frames {
    Frames::new_request(Codec, body, None, Some(max_message_bytes))
}

/// Splits the body of a response.
pub fn of_response(body: Body, max_message_bytes: usize) -> Frames {
    Frames::new_response(Codec, body, http::StatusCode::OK, None, Some(max_message_bytes))
}

/// Joins messages into the body of a request.
pub fn request_body(messages: Messages) -> Body {
    Body::new(EncodeBody::new_client(Codec, messages, None, None))
}

/// Joins messages into the body of a response, which ends with a status.
pub fn response_body(messages: Messages) -> Body {
    Body::new(EncodeBody::new_server(Codec, messages, None, Default::default(), None))
}
