//! Serves Prometheus metrics over HTTP: in the classic text format, or in OpenMetrics for a client that asks for it.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod collection;
mod process;
mod server;

use std::io::{self, Write as _};
use std::sync::Arc;

pub use axum::Router;
use axum::http::header::{ACCEPT, ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderName, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use flate2::Compression;
use flate2::write::GzEncoder;
use prometheus_client::encoding::{prometheus_text, text};
use prometheus_client::registry::Registry;
use tokio::net::TcpListener;
use tokio::sync::Mutex;

pub use self::collection::{Histogram, Labels, Metrics};
pub use self::server::serve_routes;

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// Serves `/metrics` and `other_routes` until it is dropped. `collect` is called for each scrape, one at a time; the
/// `process_*` metrics and `roadstead_build_info` are added to its result.
pub async fn serve<F: Future<Output = Metrics> + Send + 'static>(
    listener: TcpListener,
    other_routes: Router,
    collect: impl Fn() -> F + Send + Sync + 'static,
) {
    let collect = Arc::new(Mutex::new(collect));
    let scrape = move |headers: HeaderMap| async move {
        let collect = collect.lock().await;
        let metrics = collect().await;
        match tokio::task::spawn_blocking(move || respond(metrics, &headers)).await {
            Ok(Ok(response)) => response,
            _ => (StatusCode::INTERNAL_SERVER_ERROR, "cannot encode the metrics\n").into_response(),
        }
    };
    let routes = other_routes.route("/metrics", get(scrape));
    serve_routes(listener, routes.fallback((StatusCode::NOT_FOUND, "not found; use /metrics\n"))).await;
}

fn respond(mut metrics: Metrics, headers: &HeaderMap) -> io::Result<Response> {
    process::add(&mut metrics);
    let version = Labels::new([("version", env!("CARGO_PKG_VERSION"))]);
    metrics.gauge("roadstead_build_info", "Always 1, with the program's version.", &version, 1.0);
    let mut registry = Registry::default();
    registry.register_collector(Box::new(metrics));
    let mut body = String::new();
    let encoded = match accepts(headers, ACCEPT, "application/openmetrics-text") {
        true => text::encode(&mut body, &registry).map(|()| OPEN_METRICS),
        false => prometheus_text::encode(&mut body, &registry).map(|()| prometheus_text::CONTENT_TYPE),
    };
    let content_type = (CONTENT_TYPE, encoded.map_err(io::Error::other)?);
    if !accepts(headers, ACCEPT_ENCODING, "gzip") {
        return Ok(([content_type], body).into_response());
    }
    let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
    gzip.write_all(body.as_bytes())?;
    Ok(([content_type, (CONTENT_ENCODING, "gzip")], gzip.finish()?).into_response())
}

/// Whether the header lists `choice`, other than with `q=0`.
fn accepts(headers: &HeaderMap, header: HeaderName, choice: &str) -> bool {
    let values = headers.get_all(header).into_iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).any(|item| {
        let mut parts = item.split(';').map(str::trim);
        parts.next().is_some_and(|name| name.eq_ignore_ascii_case(choice))
            && parts.find_map(|part| part.strip_prefix("q=")?.parse().ok()) != Some(0.0_f32)
    })
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;

    use super::*;

    async fn example() -> Metrics {
        let mut metrics = Metrics::default();
        let labels = Labels::new([("name", "a\"b\n")]).with("cpu", "total");
        metrics.counter("calls_total", "Calls.", &labels, 3.0);
        let histogram = Histogram { bounds: &[0.5], counts: &[1, 2], sum: 9.0 };
        metrics.histogram("call_seconds", "Their time.", &Labels::NONE, histogram);
        metrics
    }

    #[tokio::test]
    async fn the_format_is_the_classic_one_unless_open_metrics_is_asked_for() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(serve(listener, Router::new(), example));
        for (accept, expected) in [
            ("*/*", "# TYPE calls_total counter"),
            ("application/openmetrics-text; q=0, text/plain", "# TYPE calls_total counter"),
            ("application/openmetrics-text;version=1.0.0;q=0.5,*/*;q=0.1", "# EOF"),
        ] {
            let mut stream = TcpStream::connect(address).await.unwrap();
            let request = format!("GET /metrics HTTP/1.1\r\nAccept: {accept}\r\n\r\n");
            stream.write_all(request.as_bytes()).await.unwrap();
            let mut text = String::new();
            stream.read_to_string(&mut text).await.unwrap();
            let calls = r#"calls_total{name="a\"b\n",cpu="total"} 3"#;
            for line in
                [expected, calls, r#"call_seconds_bucket{le="+Inf"} 3"#, "process_start_time_seconds 1"]
            {
                assert!(text.contains(line), "no {line} in {text}");
            }
        }
    }
}
