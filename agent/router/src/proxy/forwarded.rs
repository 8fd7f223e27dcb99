//! Who the client is, and the headers that tell a backend.

use std::net::{IpAddr, SocketAddr};
use std::sync::OnceLock;

use http::{HeaderMap, HeaderName, HeaderValue, header};

use super::headers::{items, join};
use crate::table::Table;

const FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");
pub(super) const PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");

/// The other end of a connection, or the client that its PROXY header names.
pub(crate) struct Peer {
    address: IpAddr,
    is_tls: bool,
    text: HeaderValue,
    /// The host of the first request and its `Forwarded` element, since the next ones mostly have the same.
    first: OnceLock<(Box<[u8]>, HeaderValue)>,
}

impl Peer {
    pub(crate) fn new(address: IpAddr, is_tls: bool) -> Self {
        Self { address, is_tls, text: value(address.to_string()), first: OnceLock::new() }
    }

    /// This hop in the syntax of RFC 7239.
    fn element(&self, host: &HeaderValue) -> HeaderValue {
        let write = || {
            let host = host.to_str().unwrap_or_default();
            let proto = scheme(self.is_tls);
            value(match self.address {
                IpAddr::V4(address) => format!("for={address};host=\"{host}\";proto={proto}"),
                IpAddr::V6(address) => format!("for=\"[{address}]\";host=\"{host}\";proto={proto}"),
            })
        };
        let (first_host, element) = self.first.get_or_init(|| (host.as_bytes().into(), write()));
        if **first_host == *host.as_bytes() { element.clone() } else { write() }
    }
}

/// For texts that are known to be printable.
fn value(text: String) -> HeaderValue {
    HeaderValue::try_from(text).unwrap_or(HeaderValue::from_static("unknown"))
}

fn scheme(is_https: bool) -> &'static str {
    if is_https { "https" } else { "http" }
}

/// Where a request comes from, as far as trusted proxies say.
#[derive(Clone, Copy)]
pub(super) struct Origin {
    pub(super) client: IpAddr,
    pub(super) is_https: bool,
    is_relayed: bool,
}

impl Origin {
    pub(super) fn of(peer: &Peer, headers: &HeaderMap, table: &Table) -> Self {
        let mut origin =
            Self { client: peer.address, is_https: peer.is_tls, is_relayed: table.trusts(peer.address) };
        if !origin.is_relayed {
            return origin;
        }
        // Each proxy appends its own peer, so what is left of the first stranger is that stranger's claim.
        let is_standard = !headers.contains_key(FOR);
        let mut proto = items(headers, &PROTO, b',').next_back();
        for hop in items(headers, &if is_standard { header::FORWARDED } else { FOR }, b',').rev() {
            let node = if is_standard { parameter(hop, b"for=") } else { Some(hop) };
            let Some(client) = node.and_then(address) else { break };
            origin.client = client;
            proto = proto.or_else(|| parameter(hop, b"proto="));
            if !table.trusts(client) {
                break;
            }
        }
        origin.is_https = proto.map_or(peer.is_tls, |proto| proto.eq_ignore_ascii_case(b"https"));
        origin
    }

    /// Whether a header of the request has to go, since a backend might take it for the router's word.
    pub(super) fn is_forged(self, name: &HeaderName) -> bool {
        let claims = |name: &str| {
            name.starts_with("x-forwarded")
                || matches!(name, "forwarded" | "x-real-ip" | "true-client-ip" | "x-client-ip")
        };
        // CGI and its heirs do not tell `_` from `-`, and turn `Proxy` into the variable `HTTP_PROXY`.
        let name = name.as_str();
        name == "proxy"
            || (!self.is_relayed && claims(name))
            || (name.contains('_') && claims(&name.replace('_', "-")))
    }

    /// Adds this hop to headers from which the forged ones are gone.
    pub(super) fn tell(self, peer: &Peer, host: &HeaderValue, headers: &mut HeaderMap) {
        if self.is_relayed {
            join(headers, FOR, ", ", Some(&peer.text));
            join(headers, header::FORWARDED, ", ", Some(&peer.element(host)));
            headers.insert(REAL_IP, value(self.client.to_string()));
        } else {
            headers.insert(FOR, peer.text.clone());
            headers.insert(header::FORWARDED, peer.element(host));
            headers.insert(REAL_IP, peer.text.clone());
        }
        headers.insert(PROTO, HeaderValue::from_static(scheme(self.is_https)));
        headers.entry(HOST).or_insert_with(|| host.clone());
    }
}

/// The value of a parameter in an element of `Forwarded`.
fn parameter<'e>(element: &'e [u8], key: &[u8]) -> Option<&'e [u8]> {
    element.split(|&byte| byte == b';').find_map(|pair| {
        let (name, value) = pair.trim_ascii().split_at_checked(key.len())?;
        let unquoted = value.strip_prefix(b"\"").and_then(|value| value.strip_suffix(b"\""));
        name.eq_ignore_ascii_case(key).then(|| unquoted.unwrap_or(value))
    })
}

/// An address, with or without brackets and a port.
fn address(node: &[u8]) -> Option<IpAddr> {
    let node = str::from_utf8(node).ok()?;
    let address = node.parse::<SocketAddr>().map(|socket| socket.ip());
    Some(address.or_else(|_| node.trim_matches(['[', ']']).parse()).ok()?.to_canonical())
}
