//! A route: a host name and path at which the cluster's routers serve a service over HTTP and HTTPS.

mod notation;
mod options;
pub mod traefik;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::notation::KEYS;
pub use self::options::{BasicAuth, ForwardAuth, Options, TaskTls, Timeouts, check_users, network};
use crate::Invalid;

/// The most routes of one service.
pub const MAX_ROUTES: usize = 64;
/// The most bytes of all routes of a cluster, each with the secrets and configs that it names.
pub const MAX_CLUSTER_BYTES: usize = 16 << 20;
/// The largest file of users or CAs, and the largest maintenance page.
pub const MAX_FILE_BYTES: usize = 64 << 10;
/// The most headers that a route sets in one direction.
const MAX_HEADERS: usize = 32;
/// The longest path, URL, header value or name, in bytes.
const MAX_TEXT: usize = 2048;
/// Headers that frame a message or belong to one connection.
const RESERVED_HEADERS: [&str; 7] =
    ["connection", "content-length", "keep-alive", "te", "trailer", "transfer-encoding", "upgrade"];
/// More of them, which routes that earlier versions stored may have. New routes cannot, and routers do not get them.
pub const IGNORED_HEADERS: [&str; 2] = ["http2-settings", "proxy-connection"];

/// Where the certificate of a route comes from. If the routes of one host differ, the greatest wins.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Tls {
    /// Nowhere: plain HTTP.
    Off,
    /// From the cluster's ACME directory; from the internal CA until there is one.
    #[default]
    Acme,
    /// From the cluster's internal CA for routes.
    Internal,
    /// From secrets, in PEM.
    Secret {
        /// The name of the secret with the certificate chain.
        certificate: String,
        /// The name of the secret with the private key; it may be the same one.
        key: String,
    },
}

/// What the tasks behind a route speak.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Protocol {
    /// HTTP/1.1, including WebSocket.
    #[default]
    Http,
    /// HTTP/2 without TLS, as gRPC servers do.
    H2c,
    /// TLS, and in it HTTP/2 or HTTP/1.1.
    Https,
}

/// How many requests one client may send to one router.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RateLimit {
    /// Requests per period.
    pub requests: u32,
    /// The period.
    pub seconds: u32,
}

/// One address of a service. `FromStr` and `Display` use the notation `HOST[/PATH][=PORT][,KEY=VALUE...]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Route {
    /// A DNS name in lower case. A leading `*.` stands for one label.
    pub host: String,
    /// A prefix of whole segments without a trailing slash; empty for all paths.
    pub path: String,
    /// The port that the tasks listen on. Only a redirect needs none.
    pub port: Option<u16>,
    /// Where the certificate comes from.
    pub tls: Tls,
    /// Serves plain HTTP too, instead of redirecting it to HTTPS.
    pub allow_http: bool,
    /// Removes `path` from requests.
    pub strip_prefix: bool,
    /// Answers with a redirect to this URL instead of asking a task.
    pub redirect: Option<String>,
    /// The status of that redirect; 308 by default.
    pub redirect_status: Option<u16>,
    /// Headers to set on requests, by lower-case name. An empty value removes the header.
    pub request_headers: BTreeMap<String, String>,
    /// The same for responses.
    pub response_headers: BTreeMap<String, String>,
    /// The largest request body in bytes.
    pub max_body: Option<u64>,
    /// The limit on one client's requests.
    pub rate_limit: Option<RateLimit>,
    /// The name of a cookie that keeps a client with one task.
    pub sticky: Option<String>,
    /// The percentage of requests, where services share the address. The one without a weight gets the rest.
    pub weight: Option<u32>,
    /// What the tasks speak.
    pub protocol: Protocol,
    /// Who is let in, time limits and more.
    #[serde(skip_serializing_if = "Options::is_empty")]
    pub options: Options,
}

fn invalid<T>(rule: impl Into<String>) -> Result<T, Invalid> {
    Err(Invalid::new("route", rule))
}

impl Route {
    /// Host and path, such as `shop.example.com/api`.
    #[must_use]
    pub fn address(&self) -> String {
        format!("{}{}", self.host, self.path)
    }

    /// Whether both have the same host and path.
    #[must_use]
    pub fn same_address(&self, other: &Self) -> bool {
        self.host == other.host && self.path == other.path
    }

    /// Whether two services cannot have both: they can share an address only by weight.
    #[must_use]
    pub fn excludes(&self, other: &Self) -> bool {
        self.same_address(other) && self.weight.is_none() && other.weight.is_none()
    }

    /// The names of the secrets that it uses.
    pub fn secrets(&self) -> impl Iterator<Item = &String> {
        let pair = match &self.tls {
            Tls::Secret { certificate, key } => Some([certificate, key]),
            _ => None,
        };
        let users = self.options.basic_auth.as_ref().map(|auth| &auth.secret);
        pair.into_iter().flatten().chain(users).chain(&self.options.task_tls.ca_secret)
    }

    /// The names of the configs that it uses.
    pub fn configs(&self) -> impl Iterator<Item = &String> {
        self.options.maintenance_page.iter()
    }

    /// Whether it has something that controllers and agents before generation 7 would drop.
    #[must_use]
    pub fn needs_generation_7(&self) -> bool {
        !self.options.is_empty() || self.protocol == Protocol::Https
    }

    /// Checks what is asked only of new routes, because stored ones must stay valid.
    ///
    /// # Errors
    /// If it sets one of [`IGNORED_HEADERS`], or redirects to a URL that routers cannot read.
    pub fn check_new(&self) -> Result<(), Invalid> {
        if self.redirect.as_ref().is_some_and(|url| !options::is_url(url)) {
            return invalid(
                "redirect must be a URL with a host name and a valid port, such as https://example.com",
            );
        }
        let mut names = self.request_headers.keys().chain(self.response_headers.keys());
        names.find(|name| IGNORED_HEADERS.contains(&name.as_str())).map_or(Ok(()), |name| reserved(name))
    }

    /// Checks a route that is to be served.
    pub fn validate(&self) -> Result<(), Invalid> {
        self.check_values()?;
        if self.port.is_none() && self.redirect.is_none() {
            let address = self.address();
            return invalid(format!(
                "{address} needs the port that the tasks listen on, as in {address}=8080"
            ));
        }
        Ok(())
    }

    /// Everything but a missing port.
    fn check_values(&self) -> Result<(), Invalid> {
        check_host(&self.host)?;
        check_path(&self.path)?;
        if self.port == Some(0) {
            return invalid("the port must be 1 to 65535");
        }
        let is_name = |name: &String| is_token(name) && name.len() <= 255;
        if let Some(name) = self.secrets().chain(self.configs()).find(|name| !is_name(name)) {
            let shown: String = name.chars().take(80).collect();
            return invalid(format!("{shown:?} is not the name of a secret or config"));
        }
        if self.sticky.as_ref().is_some_and(|cookie| !is_name(cookie)) {
            return invalid("sticky must be a cookie name: letters, digits, \"-\" and \"_\"");
        }
        if self.weight.is_some_and(|weight| weight > 100) {
            return invalid("weight is a percentage: 0 to 100");
        }
        if self.rate_limit.is_some_and(|rate| rate.requests == 0 || !(1..=86_400).contains(&rate.seconds)) {
            return invalid("rate must allow at least one request, in a period of 1s to 24h");
        }
        self.check_redirect()?;
        self.options.check(self.protocol)?;
        check_headers(&self.request_headers)?;
        check_headers(&self.response_headers)
    }

    fn check_redirect(&self) -> Result<(), Invalid> {
        let Some(url) = &self.redirect else {
            return self.redirect_status.map_or(Ok(()), |_| invalid("redirect-status needs redirect=URL"));
        };
        let rest = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://")).unwrap_or_default();
        let is_plain = rest.bytes().all(|byte| byte.is_ascii_graphic() && !b"?#\"\\".contains(&byte));
        if rest.is_empty() || rest.starts_with('/') || !is_plain || url.len() > MAX_TEXT {
            return invalid("redirect must be a URL without a query, such as https://example.com");
        }
        if self.redirect_status.is_some_and(|status| ![301, 302, 303, 307, 308].contains(&status)) {
            return invalid("redirect-status must be 301, 302, 303, 307 or 308");
        }
        Ok(())
    }
}

/// Checks the routes of one service.
pub fn validate_all(routes: &[Route]) -> Result<(), Invalid> {
    if routes.len() > MAX_ROUTES {
        return invalid(format!("a service can have at most {MAX_ROUTES} routes, not {}", routes.len()));
    }
    for (index, route) in routes.iter().enumerate() {
        route.validate()?;
        if routes.iter().take(index).any(|earlier| earlier.same_address(route)) {
            return invalid(format!("{} is given twice", route.address()));
        }
    }
    Ok(())
}

/// Whether `pattern` is `host`, or a wildcard that stands for it.
#[must_use]
pub fn covers(pattern: &str, host: &str) -> bool {
    let parent = host.split_once('.').map(|(_, parent)| parent);
    pattern == host || parent.is_some() && pattern.strip_prefix("*.") == parent
}

/// The host of a stack or service directly below a domain.
#[must_use]
pub fn host_below(name: &str, domain: &str) -> String {
    let label = name.to_ascii_lowercase().replace(['_', '.'], "-");
    format!("{}.{domain}", label.trim_matches('-'))
}

/// Whether hosts directly below this name can have routes.
#[must_use]
pub fn is_domain(name: &str) -> bool {
    check_host(&format!("*.{name}")).is_ok()
}

fn check_host(host: &str) -> Result<(), Invalid> {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    let name = host.strip_prefix("*.").unwrap_or(host);
    let is_address = name.rsplit('.').next().is_some_and(|last| last.bytes().all(|b| b.is_ascii_digit()));
    if host.len() > 253 || is_address || !name.split('.').all(is_label) {
        let shown: String = host.chars().take(80).collect();
        return invalid(format!(
            "{shown:?} is not a host name; expected one such as shop.example.com or *.example.com, without a scheme or port"
        ));
    }
    Ok(())
}

fn check_path(path: &str) -> Result<(), Invalid> {
    let is_segment = |segment: &str| {
        !["", ".", ".."].contains(&segment)
            && segment.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~@:+".contains(&byte))
    };
    let is_path = path.strip_prefix('/').is_some_and(|rest| rest.split('/').all(is_segment));
    if path.is_empty() || is_path && path.len() <= MAX_TEXT {
        return Ok(());
    }
    invalid("the path must be a prefix such as /api/v1, of letters, digits and -._~@:+")
}

fn is_token(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

fn is_printable(text: &str) -> bool {
    text.len() <= MAX_TEXT && text.bytes().all(|byte| matches!(byte, b' '..=b'~'))
}

fn reserved(name: &str) -> Result<(), Invalid> {
    invalid(format!("the header {name} belongs to the connection and cannot be set"))
}

fn check_header_name(name: &str) -> Result<(), Invalid> {
    if !is_token(name) || name.len() > 128 || name.bytes().any(|byte| byte.is_ascii_uppercase()) {
        return invalid("a header's name must be 1 to 128 lower-case letters, digits, \"-\" and \"_\"");
    }
    if RESERVED_HEADERS.contains(&name) { reserved(name) } else { Ok(()) }
}

fn check_headers(headers: &BTreeMap<String, String>) -> Result<(), Invalid> {
    if headers.len() > MAX_HEADERS {
        return invalid(format!("at most {MAX_HEADERS} headers can be set, not {}", headers.len()));
    }
    for (name, value) in headers {
        check_header_name(name)?;
        if !is_printable(value) {
            return invalid(format!(
                "the header {name} must be at most {MAX_TEXT} printable ASCII characters"
            ));
        }
    }
    Ok(())
}
