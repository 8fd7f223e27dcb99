//! The servers behind the router.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{FromRequestParts, WebSocketUpgrade};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::{StreamExt, stream};
use http::{Request, StatusCode};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use tokio::net::{TcpListener, TcpSocket};
use tonic::{Status, Streaming};

/// A server of HTTP/1.1 and h2c. Unless [`answer`] knows the path, it describes the request in JSON.
pub(crate) async fn echo(name: &'static str) -> SocketAddr {
    let (listener, address) = listening().await;
    serve_echo(name, listener);
    address
}

/// A socket on which a test plays the task itself.
pub(crate) async fn listening() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

pub(crate) fn serve_echo(name: &'static str, listener: TcpListener) {
    tokio::spawn(async move {
        while let Ok((stream, peer)) = listener.accept().await {
            stream.set_nodelay(true).unwrap();
            let service = hyper::service::service_fn(move |request| async move {
                Ok::<_, Infallible>(answer(name, peer, request).await)
            });
            tokio::spawn(async move {
                let builder = Builder::new(TokioExecutor::new());
                builder.serve_connection_with_upgrades(TokioIo::new(stream), service).await
            });
        }
    });
}

/// An address that refuses connections until the router listens there, and that nobody else gets meanwhile.
pub(crate) fn refusing() -> (TcpSocket, SocketAddr) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = socket.local_addr().unwrap();
    (socket, address)
}

async fn answer(name: &'static str, peer: SocketAddr, request: Request<Incoming>) -> Response {
    match request.uri().path() {
        "/name" => format!("{name}\n").into_response(),
        "/port" => format!("{}\n", peer.port()).into_response(),
        "/mirror" => Response::new(Body::new(request.into_body())),
        "/never" => std::future::pending().await,
        "/slow" => {
            tokio::time::sleep(Duration::from_millis(1500)).await;
            name.into_response()
        }
        "/large" => "x".repeat(8 << 20).into_response(),
        "/early" => {
            tokio::spawn(request.into_body().collect());
            "early\n".into_response()
        }
        "/endless" => {
            let piece = Ok::<_, Infallible>(Bytes::from_static(&[0; 16 << 10]));
            Response::new(Body::from_stream(stream::repeat(piece)))
        }
        "/hop" => {
            [("connection", "x-private"), ("x-private", "1"), ("keep-alive", "timeout=5"), ("server", "a")]
                .into_response()
        }
        "/socket" => websocket(request).await,
        "/test.Echo/Shout" => grpc(request).await,
        _ => describe(name, request).await,
    }
}

async fn describe(name: &str, request: Request<Incoming>) -> Response {
    let (head, body) = request.into_parts();
    let Ok(body) = body.collect().await else { return StatusCode::IM_A_TEAPOT.into_response() };
    let lines = |name| head.headers.get_all(name).iter().map(|line| String::from_utf8_lossy(line.as_bytes()));
    let headers: BTreeMap<_, _> =
        head.headers.keys().map(|name| (name.as_str(), lines(name).collect::<Vec<_>>().join("\n"))).collect();
    let uri = head.uri.to_string();
    let version = format!("{:?}", head.version);
    let bytes = body.to_bytes().len();
    let seen =
        serde_json::json!({"name": name, "uri": uri, "version": version, "headers": headers, "bytes": bytes});
    seen.to_string().into_response()
}

async fn websocket(request: Request<Incoming>) -> Response {
    let upgrade = WebSocketUpgrade::from_request_parts(&mut request.into_parts().0, &()).await.unwrap();
    upgrade.on_upgrade(async |mut socket| {
        while let Some(Ok(message)) = socket.recv().await {
            let _ = socket.send(message).await;
        }
    })
}

/// Answers each text in capitals, and fails at an empty one.
async fn grpc(request: Request<Incoming>) -> Response {
    let shout = tower::service_fn(async |request: tonic::Request<Streaming<String>>| {
        Ok(tonic::Response::new(request.into_inner().map(|text| match text? {
            text if text.is_empty() => Err(Status::out_of_range("nothing to shout")),
            text => Ok(text.to_uppercase()),
        })))
    });
    let codec = tonic_prost::ProstCodec::<String, String>::default();
    tonic::server::Grpc::new(codec).streaming(shout, request).await.map(Body::new)
}
