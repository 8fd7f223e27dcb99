//! Lists of addresses, and the proxies in front of the router.

use std::net::{IpAddr, Ipv6Addr};

use http::HeaderName;
use ipnet::IpNet;

use crate::Config;

/// Addresses and CIDR ranges.
#[derive(Default)]
pub(crate) struct Ranges(Vec<IpNet>);

fn range(text: &str) -> Result<IpNet, String> {
    let range = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
    range.map_err(|_| format!("{text:?} is not an address or a CIDR range"))
}

impl Ranges {
    pub(super) fn new(texts: &[String]) -> Result<Self, String> {
        texts.iter().map(|text| range(text)).collect::<Result<_, _>>().map(Self)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|range| range.contains(&address))
    }
}

/// What counts as one client in limits: an IPv4 address, or an IPv6 /64.
pub(super) fn network_of(client: IpAddr) -> IpAddr {
    match client {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        IpAddr::V4(_) => client,
    }
}

pub(super) fn header_name(name: &str) -> Result<HeaderName, String> {
    name.parse().map_err(|_| format!("{name:?} is not a header name"))
}

/// The trusted proxies, and which of their headers are their own.
#[derive(Default)]
pub(crate) struct Proxies {
    pub(crate) addresses: Ranges,
    pub(crate) client_header: Option<HeaderName>,
    pub(crate) headers: Vec<HeaderName>,
}

impl Proxies {
    pub(super) fn new(config: &Config, problems: &mut Vec<String>) -> Self {
        let mut proxies = Self::default();
        for text in &config.trusted_proxies {
            match range(text) {
                Ok(range) => proxies.addresses.0.push(range),
                Err(why) => problems.push(format!("the trusted proxy {why}")),
            }
        }
        for name in &config.trusted_headers {
            match header_name(name) {
                Ok(name) => proxies.headers.push(name),
                Err(why) => problems.push(format!("the trusted header {why}")),
            }
        }
        match config.client_header.as_deref().map(header_name).transpose() {
            Ok(name) => proxies.client_header = name,
            Err(why) => {
                problems.push(format!("no proxy is trusted, since the client header {why}"));
                proxies.addresses.0.clear();
            }
        }
        proxies
    }
}
