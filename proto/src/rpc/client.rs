//! The client's side of a call.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, StreamExt as _};
use http::uri::PathAndQuery;
use prost::bytes::Bytes;
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::{IntoRequest, IntoStreamingRequest, Request, Response, Status};
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceExt as _};

use super::codec::{Codec, Payload, Streaming, decode, erase};

type Outgoing = Request<BoxStream<'static, Box<dyn Payload>>>;

/// A connection that calls can be made on, such as tonic's `Channel`.
pub trait Transport {
    /// Boxes the connection.
    fn into_client(self) -> Client;
}

impl<S, B> Transport for S
where
    S: tower::Service<http::Request<Body>, Response = http::Response<B>> + Clone + Send + Sync + 'static,
    S::Error: Into<BoxError>,
    S::Future: Send,
    B: tonic::codegen::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    fn into_client(self) -> Client {
        let boxed = self
            .map_response(|response| response.map(Body::new))
            .map_err(|error| Status::from_error(error.into()));
        Client(Grpc::new(BoxCloneSyncService::new(boxed)))
    }
}

/// The untyped client inside each generated one.
#[derive(Clone, Debug)]
pub struct Client(Grpc<BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Status>>);

impl Client {
    pub(crate) fn with_limit(self, bytes: usize) -> Self {
        Self(self.0.max_decoding_message_size(bytes))
    }

    pub(crate) fn receive_one<T: Payload>(&mut self, path: &'static str, request: Outgoing) -> Call<'_, T> {
        Call(Pending::One(self.one_frame(path, request), decode))
    }

    pub(crate) fn receive_stream<T: Payload>(
        &mut self,
        path: &'static str,
        request: Outgoing,
    ) -> Call<'_, Streaming<T>> {
        Call(Pending::Stream(self.frames(path, request), Streaming::new))
    }

    fn one_frame(&mut self, path: &'static str, request: Outgoing) -> Untyped<'_, Bytes> {
        Box::pin(async move {
            self.ready().await?;
            self.0.client_streaming(request, PathAndQuery::from_static(path), Codec).await
        })
    }

    fn frames(&mut self, path: &'static str, request: Outgoing) -> Untyped<'_, tonic::Streaming<Bytes>> {
        Box::pin(async move {
            self.ready().await?;
            self.0.streaming(request, PathAndQuery::from_static(path), Codec).await
        })
    }

    async fn ready(&mut self) -> Result<(), Status> {
        self.0
            .ready()
            .await
            .map_err(|error| Status::unknown(format!("the connection is not ready: {}", error.message())))
    }
}

pub(crate) fn send_one<T: Payload>(request: impl IntoRequest<T>) -> Outgoing {
    let (metadata, extensions, message) = request.into_request().into_parts();
    Request::from_parts(metadata, extensions, stream::iter([erase(message)]).boxed())
}

pub(crate) fn send_stream(request: impl IntoStreamingRequest<Message: Payload>) -> Outgoing {
    request.into_streaming_request().map(|messages| messages.map(erase).boxed())
}

type Untyped<'a, T> = BoxFuture<'a, Result<Response<T>, Status>>;

/// A call that is made when it is awaited.
#[must_use = "a call does nothing unless it is awaited"]
pub struct Call<'a, T>(Pending<'a, T>);

/// The future of the response, and the function that gives it its type.
enum Pending<'a, T> {
    One(Untyped<'a, Bytes>, fn(Bytes) -> Result<T, Status>),
    Stream(Untyped<'a, tonic::Streaming<Bytes>>, fn(tonic::Streaming<Bytes>) -> T),
}

impl<T> Future for Call<'_, T> {
    type Output = Result<Response<T>, Status>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Poll::Ready(Ok(match &mut self.0 {
            Pending::One(response, decode) => {
                let (metadata, frame, extensions) = ready!(response.as_mut().poll(context))?.into_parts();
                Response::from_parts(metadata, decode(frame)?, extensions)
            }
            Pending::Stream(response, decode) => ready!(response.as_mut().poll(context))?.map(decode),
        }))
    }
}

impl<T> fmt::Debug for Call<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Call")
    }
}
