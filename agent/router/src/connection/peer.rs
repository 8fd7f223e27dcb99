//! A client's address, and the values of the forwarding headers that describe it.

use std::net::IpAddr;
use std::sync::OnceLock;

use http::HeaderValue;

/// The values that depend on the client, its scheme and the host that it asked for.
pub(crate) struct Description {
    pub(crate) host: Box<[u8]>,
    /// In the syntax of RFC 7239.
    pub(crate) forwarded: HeaderValue,
    pub(crate) port: HeaderValue,
}

/// For texts that are known to be printable.
pub(crate) fn value(text: String) -> HeaderValue {
    HeaderValue::try_from(text).unwrap_or(HeaderValue::from_static("unknown"))
}

/// The other end of a connection, or the client that its PROXY header names.
pub(crate) struct Peer {
    pub(crate) address: IpAddr,
    pub(crate) is_tls: bool,
    pub(crate) text: HeaderValue,
    /// What tasks are told about the first request, since the next ones mostly have the same host.
    pub(crate) first: OnceLock<Description>,
}

impl Peer {
    pub(crate) fn new(address: IpAddr, is_tls: bool) -> Self {
        Self { address, is_tls, text: value(address.to_string()), first: OnceLock::new() }
    }
}
