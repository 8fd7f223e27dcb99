//! Published ports.

use std::net::IpAddr;

use proto::v1::published_port::Mode;
use proto::v1::{Protocol, PublishedPort};

use super::keys::Keys;
use crate::short::port::range;

/// Ports in a row become one range again; one without a number has 0. `has_ipv6`: the service's first network has.
pub(super) fn ports(service: &Keys<'_>, has_ipv6: bool) -> Vec<PublishedPort> {
    let mut ports: Vec<PublishedPort> = Vec::new();
    for port in service.objects("ports").iter().filter_map(|keys| port(keys, has_ipv6)) {
        let offset = |earlier: &PublishedPort| {
            let offset = port.published.checked_sub(earlier.published).filter(|_| earlier.published != 0)?;
            let is_alike = (earlier.protocol, earlier.mode, &earlier.address, earlier.target + offset)
                == (port.protocol, port.mode, &port.address, port.target);
            is_alike.then_some(offset)
        };
        // The same port for 0.0.0.0 and for :: is one.
        if ports
            .iter()
            .take(256)
            .any(|earlier| offset(earlier).is_some_and(|offset| offset < earlier.count.max(1)))
        {
            continue;
        }
        match ports.last_mut() {
            Some(last) if offset(last) == Some(last.count.max(1)) => last.count = last.count.max(1) + 1,
            _ => ports.push(port),
        }
    }
    ports
}

fn port(keys: &Keys<'_>, has_ipv6: bool) -> Option<PublishedPort> {
    // These two only describe the port.
    keys.skip(&["name", "app_protocol"]);
    let protocol =
        keys.choice("protocol", &[("tcp", Protocol::Tcp), ("udp", Protocol::Udp), ("sctp", Protocol::Sctp)]);
    let mode = keys.choice("mode", &[("ingress", Mode::Mesh), ("host", Mode::Host)]);
    let target = keys.number::<u16>("target");
    let address = keys.parsed("host_ip", |text| {
        let address = text.trim_start_matches('[').trim_end_matches(']');
        address.parse::<IpAddr>().map_err(|_| format!("{text:?} is not an IP address"))
    });
    let published =
        keys.parsed("published", |text| range(text).ok_or_else(|| format!("{text:?} is not a port")));
    let published = published.unwrap_or(0..=0);
    match address.filter(|address| address.is_ipv6() && !address.is_unspecified()) {
        Some(address) if address.is_loopback() && protocol.is_some_and(|it| it != Protocol::Tcp) => {
            keys.warning("", "gets no traffic, because only TCP is served on ::1; use 127.0.0.1");
        }
        Some(address) if !address.is_loopback() && !has_ipv6 => {
            keys.warning(
                "",
                "gets no traffic on an IPv6 address unless the service's first network has enable_ipv6: true",
            );
        }
        _ => {}
    }
    if published.len() > 1 {
        keys.warning("", "only the first port of the range is published, because all tasks share one port");
    }
    Some(PublishedPort {
        protocol: protocol.unwrap_or(Protocol::Tcp).into(),
        published: (*published.start()).into(),
        target: target?.into(),
        mode: mode.unwrap_or_default().into(),
        address: address
            .filter(|address| !address.is_unspecified())
            .map(|address| address.to_string())
            .unwrap_or_default(),
        count: 0,
    })
}
