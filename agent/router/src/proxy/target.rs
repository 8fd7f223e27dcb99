//! The host and path that a request asks for. Where servers could disagree about them, it is refused.

use std::borrow::Cow;

use http::uri::{Authority, PathAndQuery};
use http::{HeaderValue, Method, Request, header};

use crate::error::Page;
use crate::table::is_name;
use crate::table::path::has_dot_segment;

pub(super) struct Target {
    /// As the client wrote it, with the port if there is one.
    pub(super) host: HeaderValue,
    pub(super) path: PathAndQuery,
}

impl Target {
    pub(super) fn of<B>(request: &Request<B>) -> Result<Self, Page> {
        if request.method() == Method::CONNECT {
            return Err(Page::Unsupported("The method CONNECT is not supported."));
        }
        let mut codings = request.headers().get_all(header::TRANSFER_ENCODING).iter();
        if codings.next().is_some_and(|coding| !coding.as_bytes().eq_ignore_ascii_case(b"chunked"))
            || codings.next().is_some()
        {
            return Err(Page::Unsupported("The only supported transfer encoding is chunked."));
        }
        let mut hosts = request.headers().get_all(header::HOST).iter();
        let host = match (request.uri().authority().map(Authority::as_str), hosts.next(), hosts.next()) {
            (Some(authority), _, None) => HeaderValue::from_str(authority).ok(),
            (None, host, None) => host.cloned(),
            _ => None,
        };
        let host = host.filter(|host| host.to_str().is_ok_and(is_host));
        let host = host.ok_or(Page::BadRequest("The request needs exactly one valid Host header."))?;
        let path = request.uri().path_and_query().filter(|path| path.path().starts_with('/'));
        let path = path.ok_or(Page::BadRequest("The path must start with a slash."))?;
        if has_dot_segment(path.path()) {
            return Err(Page::BadRequest("The path must not have . or .. segments."));
        }
        Ok(Self { host, path: path.clone() })
    }

    /// The host in lowercase, without a port or a dot at the end.
    pub(super) fn name(&self) -> Cow<'_, str> {
        let name = without_port(self.host.to_str().unwrap_or_default()).trim_end_matches('.');
        if name.bytes().any(|byte| byte.is_ascii_uppercase()) {
            name.to_ascii_lowercase().into()
        } else {
            name.into()
        }
    }

    /// `path` with this request's query.
    pub(super) fn with_query(&self, path: &str) -> String {
        self.path.query().map_or_else(|| path.into(), |query| format!("{path}?{query}"))
    }
}

/// The port that a host states.
pub(super) fn port_of(host: &str) -> Option<u16> {
    host.get(without_port(host).len() + 1..)?.parse().ok()
}

fn without_port(host: &str) -> &str {
    host.trim_end_matches(|c: char| c.is_ascii_digit()).strip_suffix(':').unwrap_or(host)
}

/// What passes has no quote, slash, `@` or space, so it is safe in a `Location` or `Forwarded` header.
pub(super) fn is_host(host: &str) -> bool {
    let name = without_port(host);
    let literal = name.strip_prefix('[').and_then(|name| name.strip_suffix(']'));
    literal.map_or_else(|| is_name(name), |literal| literal.parse::<std::net::Ipv6Addr>().is_ok())
}
