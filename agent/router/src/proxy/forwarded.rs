//! Who the client is, and the headers that tell a backend.

use std::net::{IpAddr, SocketAddr};

use http::{HeaderMap, HeaderName, HeaderValue, header};

use super::target::port_of;
use crate::connection::peer::{Description, Peer, value};
use crate::proxy::headers::{items, join};
use crate::proxy::target::is_host;
use crate::table::Proxies;

const FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
const REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");
pub(super) const PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");

fn scheme(is_https: bool) -> &'static str {
    if is_https { "https" } else { "http" }
}

/// Where a request comes from, as far as trusted proxies say.
#[derive(Clone, Copy)]
pub(super) struct Origin {
    pub(super) client: IpAddr,
    pub(super) is_https: bool,
    /// Whether the peer is a trusted proxy.
    pub(super) is_relayed: bool,
}

impl Origin {
    pub(super) fn of(peer: &Peer, headers: &HeaderMap, proxies: &Proxies) -> Self {
        let is_relayed = proxies.addresses.contains(peer.address);
        let mut origin = Self { client: peer.address, is_https: peer.is_tls, is_relayed };
        if !is_relayed {
            return origin;
        }
        let usual = if headers.contains_key(FOR) { FOR } else { header::FORWARDED };
        let name = proxies.client_header.as_ref().unwrap_or(&usual);
        let is_standard = name == header::FORWARDED;
        let mut proto = items(headers, &PROTO, b',').next_back();
        // Each proxy appends its own peer, so what is left of the first stranger is that stranger's claim.
        for hop in items(headers, name, b',').rev() {
            let node = if is_standard { parameter(hop, b"for=") } else { Some(hop) };
            let Some(client) = node.and_then(address) else { break };
            origin.client = client;
            proto = parameter(hop, b"proto=").or(proto);
            if !proxies.addresses.contains(client) {
                break;
            }
        }
        // Traefik says `wss` for a WebSocket.
        let is_secure =
            |proto: &[u8]| proto.eq_ignore_ascii_case(b"https") || proto.eq_ignore_ascii_case(b"wss");
        origin.is_https = proto.map_or(peer.is_tls, is_secure);
        origin
    }

    /// Whether a header of the request has to go, since a backend might take it for the router's word. A proxy passes on
    /// whatever a visitor sends, so also from a trusted one only those stay that it is known to set.
    pub(super) fn is_forged(self, name: &HeaderName, proxies: &Proxies) -> bool {
        let is_listed = |name: &str| {
            proxies.headers.iter().chain(&proxies.client_header).any(|listed| listed.as_str() == name)
        };
        let claims = |name: &str| {
            name.starts_with("x-forwarded")
                || matches!(name, "forwarded" | "x-real-ip" | "true-client-ip" | "x-client-ip" | "client-ip")
                || is_listed(name)
        };
        // CGI and its heirs do not tell `_` from `-`, and turn `Proxy` into the variable `HTTP_PROXY`.
        let text = name.as_str();
        if claims(text) {
            let is_client_header = proxies.client_header.as_ref() == Some(name) && name != FOR;
            return !(self.is_relayed && (is_client_header || proxies.headers.contains(name)));
        }
        text == "proxy" || (text.contains('_') && claims(&text.replace('_', "-")))
    }

    /// Describes the client in headers from which the forged ones are gone. They name no proxy, so that a task finds the
    /// client whichever header and whichever end of a list it reads.
    pub(super) fn tell(self, peer: &Peer, host: &HeaderValue, headers: &mut HeaderMap) {
        headers.insert(PROTO, HeaderValue::from_static(scheme(self.is_https)));
        if self.is_relayed {
            return self.tell_relayed(peer, host, headers);
        }
        let first = peer.first.get_or_init(|| Description::new(self, host));
        let other = (*first.host != *host.as_bytes()).then(|| Description::new(self, host));
        let description = other.as_ref().unwrap_or(first);
        headers.insert(FOR, peer.text.clone());
        headers.insert(REAL_IP, peer.text.clone());
        headers.insert(HOST, host.clone());
        headers.insert(PORT, description.port.clone());
        headers.insert(header::FORWARDED, description.forwarded.clone());
    }

    fn tell_relayed(self, peer: &Peer, host: &HeaderValue, headers: &mut HeaderMap) {
        let client = value(self.client.to_string());
        // It is still there only if it is a trusted header, for tasks that want the whole list.
        if headers.contains_key(FOR) {
            join(headers, FOR, ", ", Some(&peer.text));
        } else {
            headers.insert(FOR, client.clone());
        }
        headers.insert(REAL_IP, client);
        let outer =
            items(headers, &HOST, b',').next_back().filter(|host| str::from_utf8(host).is_ok_and(is_host));
        let host = outer.and_then(|host| HeaderValue::from_bytes(host).ok()).unwrap_or_else(|| host.clone());
        let description = Description::new(self, &host);
        headers.insert(HOST, host);
        headers.entry(PORT).or_insert(description.port);
        headers.insert(header::FORWARDED, description.forwarded);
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

impl Description {
    fn new(origin: Origin, host: &HeaderValue) -> Self {
        let host = host.to_str().unwrap_or_default();
        let proto = scheme(origin.is_https);
        let forwarded = value(match origin.client {
            IpAddr::V4(address) => format!("for={address};host=\"{host}\";proto={proto}"),
            IpAddr::V6(address) => format!("for=\"[{address}]\";host=\"{host}\";proto={proto}"),
        });
        let port = port_of(host).unwrap_or(if origin.is_https { 443 } else { 80 });
        Self { host: host.as_bytes().into(), forwarded, port: port.into() }
    }
}
