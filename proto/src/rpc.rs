//! Carries the calls of all generated clients and servers. tonic sees only bytes coming in and boxed messages going
//! out, so its generic code is compiled here, once. Generic functions in this module are compiled for each call: keep
//! them short.

mod client;
mod codec;
pub mod frames;
mod response_body;
mod server;

pub use self::client::{Call, Client, Transport};
pub(crate) use self::client::{send_one, send_stream};
pub(crate) use self::codec::impl_payload;
pub use self::codec::{Payload, Streaming};
pub use self::server::{Reply, Responses, Service, routes};
pub(crate) use self::server::{first_message, read_one, read_stream, reply_one, reply_stream};
