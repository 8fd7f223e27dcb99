//! The router's configuration: from the agent's options, and from what the controller says.

use std::net::SocketAddr;
use std::path::PathBuf;

use agent_router::{AccessLog, Backend, Certificate, Config, Protocol, RateLimit, Redirect, Route};
use ipnet::IpNet;
use proto::v1;

/// The agent confirms the routes every second, while it has a controller.
const STALE_AFTER_MS: u32 = 5_000;

/// The agent's options for its router.
#[derive(Debug, Clone, clap::Args)]
#[group(id = "router")]
pub struct Options {
    /// Address on which routes are served over HTTP; may be repeated. Used only while the cluster has routes
    #[arg(long = "router-http", value_name = "IP:PORT", default_value = "[::]:80")]
    http: Vec<SocketAddr>,
    /// Address on which routes are served over HTTPS; may be repeated
    #[arg(long = "router-https", value_name = "IP:PORT", default_value = "[::]:443")]
    https: Vec<SocketAddr>,
    /// Addresses of load balancers whose PROXY protocol and X-Forwarded-For headers the router trusts; may be
    /// repeated
    #[arg(long = "router-trusted-proxy", value_name = "CIDR")]
    trusted_proxies: Vec<IpNet>,
    /// File to which the router logs each request, as JSON [default: none]
    #[arg(long = "router-access-log", value_name = "FILE", value_parser = |path: &str| std::path::absolute(path))]
    access_log: Option<PathBuf>,
}

impl Options {
    /// The configuration that serves `routing`.
    pub(super) fn config(&self, routing: v1::Routing) -> Config {
        Config {
            http: self.http.clone(),
            https: self.https.clone(),
            trusted_proxies: self.trusted_proxies.iter().map(ToString::to_string).collect(),
            access_log: self.access_log.clone().map_or(AccessLog::Off, AccessLog::File),
            certificates: routing.certificates.into_iter().map(certificate).collect(),
            http_challenges: routing.http_challenges,
            tls_challenges: routing.tls_challenges.into_iter().map(certificate).collect(),
            routes: routing.routes.into_iter().map(route).collect(),
            stale_after_ms: Some(STALE_AFTER_MS),
            ..Config::default()
        }
    }
}

fn certificate(served: v1::ServedCertificate) -> Certificate {
    let key = served.key.and_then(|key| String::from_utf8(key.data).ok()).unwrap_or_default();
    Certificate { names: vec![served.host], chain: served.chain, key }
}

fn route(served: v1::ServedRoute) -> Route {
    let route = served.route.unwrap_or_default();
    let status = u16::try_from(route.redirect_status()).unwrap_or_default();
    let rate = |rate: v1::RouteRateLimit| RateLimit {
        requests: rate.requests,
        period_seconds: rate.period_seconds,
        burst: 0,
    };
    Route {
        redirect_to_https: route.tls() != v1::route::Tls::Off && !route.allow_http,
        host: route.host,
        path: route.path,
        strip_prefix: route.strip_prefix,
        redirect: route.redirect.map(|to| Redirect { to, status }),
        request_headers: route.request_headers,
        response_headers: route.response_headers,
        max_body_bytes: route.max_body_bytes,
        rate_limit: route.rate_limit.map(rate),
        sticky_cookie: route.sticky_cookie,
        backends: served.backends.into_iter().map(backend).collect(),
        ..Route::default()
    }
}

fn backend(backend: v1::RouteBackend) -> Backend {
    Backend {
        protocol: match backend.protocol() {
            v1::route::Protocol::Http => Protocol::Http1,
            v1::route::Protocol::H2c => Protocol::H2c,
        },
        addresses: backend.addresses.iter().filter_map(|address| address.parse().ok()).collect(),
        service: backend.service,
        weight: backend.weight,
        ..Backend::default()
    }
}
