//! A plain HTTP server for callers without credentials. Unlike `axum::serve`, it limits the number of connections and their time.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

/// Further connections wait to be accepted.
const MAX_CONNECTIONS: usize = 16;
/// For a client to send its request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// For a whole connection: one request and its response.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The smallest limit that hyper accepts.
const MAX_REQUEST_BYTES: usize = 8192;

/// Serves `routes`, without keep-alive, until it is dropped.
pub async fn serve_routes(listener: TcpListener, routes: Router) {
    let mut http = http1::Builder::new();
    http.keep_alive(false).half_close(true).max_buf_size(MAX_REQUEST_BYTES);
    http.timer(TokioTimer::new()).header_read_timeout(REQUEST_TIMEOUT);
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
        let Ok((stream, _)) = listener.accept().await else {
            // Most likely the process is out of descriptors; do not spin until some are closed.
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        let connection =
            http.serve_connection(TokioIo::new(stream), TowerToHyperService::new(routes.clone()));
        tokio::spawn(async move {
            // A client that is too slow or hangs up gets no response.
            let _ = tokio::time::timeout(TIMEOUT, connection).await;
            drop(permit);
        });
    }
}
