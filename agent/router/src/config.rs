//! What the agent tells the router: where to listen, with which certificates, and where requests go.

mod wire;

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// The router's whole configuration. Each one replaces the one before.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Config {
    /// Where to serve plain HTTP. `[::]:80` takes IPv4 too, and means `0.0.0.0:80` on a host without IPv6.
    pub http: Vec<SocketAddr>,
    /// Where to serve HTTPS. Redirects from HTTP go to the port of the first address.
    pub https: Vec<SocketAddr>,
    /// Addresses or CIDR ranges of load balancers in front of the router. Only they may send a PROXY protocol
    /// header, and only they are believed about the client and its scheme.
    pub trusted_proxies: Vec<String>,
    /// The header in which trusted proxies name the client, such as `Forwarded` or `CF-Connecting-IP`. `None`:
    /// `X-Forwarded-For`, or `Forwarded` in a request without it.
    pub client_header: Option<String>,
    /// Headers such as `X-Forwarded-Host` that trusted proxies set themselves, and that therefore reach the tasks.
    /// Any other `X-Forwarded-*` header may be a visitor's, and is removed or replaced.
    pub trusted_headers: Vec<String>,
    /// A path that gets 200 wherever no route matches, as in a load balancer's check by address.
    pub health_path: Option<String>,
    /// Where each request is logged.
    pub access_log: AccessLog,
    /// Certificates, chosen by the server name that a client asks for. If two have a name, the first wins.
    pub certificates: Vec<Certificate>,
    /// Pending ACME HTTP-01 challenges: the key authorization for each token.
    pub http_challenges: BTreeMap<String, String>,
    /// Pending ACME TLS-ALPN-01 challenges, shown only to clients that ask for the protocol `acme-tls/1`.
    pub tls_challenges: Vec<Certificate>,
    /// The routes. An exact host beats a wildcard, then the longest path wins, then the first in this list.
    #[serde(with = "wire")]
    pub routes: Vec<Route>,
    /// How long to wait for clients and backends.
    pub timeouts: Timeouts,
    /// After this long without [`Client::confirm`](crate::Client::confirm), the router closes its ports while no task
    /// of any route accepts connections. `None`: never.
    pub stale_after_ms: Option<u32>,
    /// The tasks of a service that publishes the HTTP port itself. They get the requests that match no route.
    pub http_fallback: Vec<SocketAddr>,
    /// The same for the HTTPS port. They get the connections for server names without a route, TLS untouched.
    pub https_fallback: Vec<SocketAddr>,
}

/// Where the access log goes: one JSON object per line.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AccessLog {
    /// Nowhere.
    #[default]
    Off,
    /// To the router's standard output.
    Stdout,
    /// To this file. At 64 MiB it is renamed to `NAME.1`, which replaces the previous one.
    File(PathBuf),
}

/// A certificate with its private key.
#[derive(Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct Certificate {
    /// The names to use it for. `*.example.com` stands for exactly one label.
    pub names: Vec<String>,
    /// The chain in PEM, the server's own certificate first.
    pub chain: String,
    /// The private key in PEM: PKCS #8, PKCS #1 or SEC 1.
    pub key: String,
}

impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Certificate").field("names", &self.names).finish_non_exhaustive()
    }
}

/// What happens to the requests for one host and path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Route {
    /// A host name without a port. `*.example.com` stands for exactly one label.
    pub host: String,
    /// A prefix of whole segments: `/api` matches `/api` and `/api/x`, not `/apix`. Empty means `/`.
    pub path: String,
    /// Removes `path` from the request, and passes it in `X-Forwarded-Prefix`.
    pub strip_prefix: bool,
    /// Answers with a redirect instead of asking a backend.
    pub redirect: Option<Redirect>,
    /// Answers plain HTTP with a redirect (308) to HTTPS.
    pub redirect_to_https: bool,
    /// Headers to set on requests. An empty value removes the header.
    pub request_headers: BTreeMap<String, String>,
    /// Headers to set on responses. An empty value removes the header.
    pub response_headers: BTreeMap<String, String>,
    /// The largest request body in bytes; larger ones get 413.
    pub max_body_bytes: Option<u64>,
    /// How many requests one client may send to this router; more get 429.
    pub rate_limit: Option<RateLimit>,
    /// The name of a cookie that keeps a client with one task while that task is healthy.
    pub sticky_cookie: Option<String>,
    /// The services that share the requests. Without a healthy task in any of them, requests are held, then get 503.
    pub backends: Vec<Backend>,
    /// Its backend is the agent, whose connections say nothing about [`Config::stale_after_ms`].
    pub leads_to_agent: bool,
    /// Time limits that differ from [`Config::timeouts`].
    pub timeouts: RouteTimeouts,
    /// Addresses or CIDR ranges. Unless it is empty, all other clients get 403.
    pub allow: Vec<String>,
    /// Addresses or CIDR ranges whose clients get 403, even if `allow` has them.
    pub deny: Vec<String>,
    /// Asks for a user name and a password.
    pub basic_auth: Option<BasicAuth>,
    /// Asks another server whether each request may pass. After `basic_auth`, if there are both.
    pub forward_auth: Option<ForwardAuth>,
    /// Compresses responses of text with zstd or gzip, for clients that accept it.
    pub compress: bool,
    /// Answers with 503 instead of asking a backend.
    pub maintenance: bool,
    /// HTML for that 503, and for the one of a service without a task. `None`: a line of plain text.
    pub maintenance_page: Option<String>,
}

/// A route's own time limits, in milliseconds. `None` stands for the router's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteTimeouts {
    /// For a task to accept a connection. 0 means the router's.
    pub connect_ms: Option<u32>,
    /// For a task to begin its response, counted from the last byte of the request that moved. 0 means no limit.
    pub response_ms: Option<u32>,
    /// For silence in a response that has begun. 0 means no limit, which is the default for gRPC and event streams.
    pub idle_ms: Option<u32>,
    /// For a request to wait while no task accepts connections. 0 means that it fails at once.
    pub hold_ms: Option<u32>,
}

/// HTTP basic authentication.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BasicAuth {
    /// The content of an htpasswd file: lines of `USER:HASH` with bcrypt, apr1 or `{SHA}`. Empty lets nobody in.
    pub users: String,
    /// What browsers show, and keep passwords apart by. Empty means the route's host.
    pub realm: String,
    /// A header in which tasks get the user's name.
    pub user_header: Option<String>,
}

impl fmt::Debug for BasicAuth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BasicAuth").field("realm", &self.realm).finish_non_exhaustive()
    }
}

/// A server that gets a GET with the headers of each request. A 2xx lets the request pass; the client gets any other response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ForwardAuth {
    /// An `http` or `https` URL.
    pub url: String,
    /// The tasks to ask, if the URL names a service of the cluster. With `None`, its host is looked up in the node's DNS.
    pub backend: Option<Backend>,
    /// Headers of a 2xx that are set on the request, such as `Remote-User`. The client's own are always removed.
    pub response_headers: Vec<String>,
}

/// A redirect to another address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Redirect {
    /// A URL such as `https://example.com`. The request's path (after `strip_prefix`) and query are appended.
    pub to: String,
    /// 301, 302, 303, 307 or 308. 0 means 308.
    pub status: u16,
}

/// A limit on the requests of one client: an IPv4 address, or an IPv6 /64.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RateLimit {
    /// Requests per period.
    pub requests: u32,
    /// The period in seconds. 0 means 1.
    pub period_seconds: u32,
    /// How many requests may come at once. 0 means `requests`.
    pub burst: u32,
}

/// The healthy tasks of one service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Backend {
    /// The service's name, for the access log and the counts of requests.
    pub service: String,
    /// Its share of the route's requests, relative to the other backends that have tasks. With 0 it gets new
    /// clients only while no backend with a weight has a task.
    pub weight: u32,
    /// What the tasks speak.
    pub protocol: Protocol,
    /// Where the tasks listen.
    pub addresses: Vec<SocketAddr>,
    /// How their certificates are checked, with [`Protocol::Https`].
    pub tls: BackendTls,
    /// Whether its requests are measured for [`Client::load`](crate::Client::load). The fields below need this.
    pub counts_load: bool,
    /// Whether a request is reported by [`Client::wake_ups`](crate::Client::wake_ups).
    pub is_asleep: bool,
    /// The counts of its canary begin again when this changes.
    pub canary_id: u64,
    /// Those of `addresses` that belong to its canary.
    pub canary_addresses: Vec<SocketAddr>,
}

/// How the certificate of a task is checked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct BackendTls {
    /// The name to ask for, which the certificate must have. Empty means the route's host, without `*.`.
    pub server_name: String,
    /// The CAs to trust, or the task's own self-signed certificate, in PEM. Empty means the node's CAs.
    pub ca: String,
    /// Accepts any certificate.
    pub skip_verify: bool,
}

/// What a backend speaks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Protocol {
    /// HTTP/1.1, including WebSocket and other upgrades.
    #[default]
    Http1,
    /// HTTP/2 without TLS, as gRPC servers do.
    H2c,
    /// TLS, and in it HTTP/2 if the task offers that, or else HTTP/1.1.
    Https,
}

/// Time limits, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Timeouts {
    /// For a new client to finish the PROXY header and the TLS handshake, and to send its first request.
    pub handshake_ms: u32,
    /// For a client to send its next request on an open connection.
    pub idle_ms: u32,
    /// The same for a trusted proxy. It has to be longer than the proxy's own, which is 600 seconds at Google.
    pub proxy_idle_ms: u32,
    /// For a request to wait while no task of its route accepts connections.
    pub hold_ms: u32,
    /// For a task to accept a connection, before another task is tried.
    pub connect_ms: u32,
    /// For a request in progress to make progress: a response, or more of either body. Upgraded connections are exempt.
    pub stall_ms: u32,
    /// For open connections to finish, once their router has been replaced or their port removed.
    pub drain_ms: u32,
}

impl Default for Timeouts {
    fn default() -> Self {
        Self {
            handshake_ms: 10_000,
            idle_ms: 75_000,
            proxy_idle_ms: 620_000,
            hold_ms: 30_000,
            connect_ms: 2_000,
            stall_ms: 300_000,
            drain_ms: 3_600_000,
        }
    }
}
