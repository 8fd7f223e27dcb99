//! The server's side of a call.

use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};
use prost::bytes::Bytes;
use tonic::body::Body;
use tonic::server::Grpc;
use tonic::service::{AxumBody, Routes};
use tonic::{Request, Response, Status};
use tower::service_fn;

use super::codec::{Codec, Payload, Streaming, decode, erase};
use super::response_body::{ResponseBody, Source};
use crate::rules::Rpc;

/// The largest message of a client, unless its service allows more. It is gRPC's usual limit.
const MAX_MESSAGE_BYTES: usize = 4 << 20;

/// The result of a handler.
pub type Reply<T> = Result<Response<T>, Status>;

/// The messages that a handler streams to its caller.
pub type Responses<T> = BoxStream<'static, Result<T, Status>>;

type Incoming = Request<tonic::Streaming<Bytes>>;
type Outgoing = Reply<Responses<Box<dyn Payload>>>;
/// Calls the handler of the method with this name.
type Dispatch = dyn Fn(&'static str, Incoming) -> BoxFuture<'static, Outgoing> + Send + Sync;

/// A gRPC service with its handlers, made by the function `service` of its generated module.
#[derive(Clone)]
pub struct Service {
    name: &'static str,
    dispatch: Arc<Dispatch>,
    max_message_bytes: usize,
}

impl Service {
    pub(crate) fn new(name: &'static str, dispatch: Box<Dispatch>) -> Self {
        Self { name, dispatch: dispatch.into(), max_message_bytes: MAX_MESSAGE_BYTES }
    }

    /// Sets the size of the largest message that it accepts.
    #[must_use]
    pub fn max_decoding_message_size(self, bytes: usize) -> Self {
        Self { max_message_bytes: bytes, ..self }
    }

    /// Adds it to the services of a server.
    #[must_use]
    pub fn add_to(self, routes: Routes) -> Routes {
        let path = format!("/{}/{{*method}}", self.name);
        let serve =
            service_fn(move |request: http::Request<AxumBody>| self.clone().serve(request.map(Body::new)));
        routes.into_axum_router().route_service(&path, serve).into()
    }

    fn serve(
        self,
        request: http::Request<Body>,
    ) -> BoxFuture<'static, Result<http::Response<Body>, Infallible>> {
        Box::pin(async move {
            let Some(rpc) = Rpc::find(request.uri().path()) else {
                return Ok(Status::unimplemented("").into_http());
            };
            let mut grpc = Grpc::new(Codec).max_decoding_message_size(self.max_message_bytes);
            let handler = service_fn(move |request| (self.dispatch)(rpc.method(), request));
            let mut response = grpc.streaming(handler, request).await;
            Ok(match response.extensions_mut().remove::<Source>() {
                Some(source) => response.map(|encoder| Body::new(ResponseBody::new(source, encoder))),
                None => response,
            })
        })
    }
}

impl From<Service> for Routes {
    fn from(service: Service) -> Self {
        service.add_to(Self::default())
    }
}

impl fmt::Debug for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

/// Adds `services` to those of a server.
pub fn routes(routes: Routes, services: impl IntoIterator<Item = Service>) -> Routes {
    services.into_iter().fold(routes, |routes, service| service.add_to(routes))
}

/// Waits for the end of a request that has one message.
pub(crate) fn first_message(request: Incoming) -> BoxFuture<'static, Result<Request<Bytes>, Status>> {
    Box::pin(async move {
        let (metadata, extensions, mut frames) = request.into_parts();
        let frame = frames.message().await?.ok_or_else(|| Status::internal("the request has no message"))?;
        frames.trailers().await?;
        Ok(Request::from_parts(metadata, extensions, frame))
    })
}

pub(crate) fn read_one<T: Payload>(request: Request<Bytes>) -> Result<Request<T>, Status> {
    let (metadata, extensions, frame) = request.into_parts();
    Ok(Request::from_parts(metadata, extensions, decode(frame)?))
}

pub(crate) fn read_stream<T: Payload>(request: Incoming) -> Request<Streaming<T>> {
    request.map(Streaming::new)
}

pub(crate) fn reply_one<T: Payload>(reply: Reply<T>) -> Outgoing {
    let (metadata, message, extensions) = reply?.into_parts();
    Ok(Response::from_parts(metadata, stream::iter([Ok(erase(message))]).boxed(), extensions))
}

pub(crate) fn reply_stream<T: Payload>(reply: Reply<Responses<T>>) -> Outgoing {
    Ok(with_source(reply?.map(|messages| messages.map_ok(erase).boxed())))
}

/// Adds the [`Source`] of its messages to a response, for [`Service::serve`].
fn with_source(response: Response<Responses<Box<dyn Payload>>>) -> Response<Responses<Box<dyn Payload>>> {
    let (metadata, messages, mut extensions) = response.into_parts();
    let source = Source::new(messages);
    extensions.insert(source.clone());
    Response::from_parts(metadata, source.messages(), extensions)
}
