//! Published ports: one by one, and in a cell of a table.

use proto::v1;
use serde::Serialize;

/// Ports of the host that lead to a container.
#[derive(Debug, Clone, Serialize)]
pub struct PortRow {
    target: u32,
    protocol: &'static str,
    host_address: String,
    published: u32,
    count: u32,
}

/// The protocol's name.
pub fn protocol(protocol: v1::Protocol) -> &'static str {
    match protocol {
        v1::Protocol::Unspecified | v1::Protocol::Tcp => "tcp",
        v1::Protocol::Udp => "udp",
        v1::Protocol::Sctp => "sctp",
    }
}

/// One port, or the first and the last of a row.
fn row(first: u32, count: u32) -> String {
    if count > 1 { format!("{first}-{}", first + count - 1) } else { first.to_string() }
}

/// What stands before a port that is served by one address only.
fn place(address: &str) -> String {
    match address {
        "" => String::new(),
        address if address.contains(':') => format!("[{address}]:"),
        address => format!("{address}:"),
    }
}

impl PortRow {
    /// One, or one for each family when all addresses of the host lead to a container that has both.
    pub fn all(port: &v1::PublishedPort, has_ipv6: bool) -> Vec<Self> {
        let hosts = match port.address.as_str() {
            "" if has_ipv6 => vec!["0.0.0.0", "::"],
            "" => vec!["0.0.0.0"],
            address => vec![address],
        };
        let protocol = protocol(port.protocol());
        let count = port.count.max(1);
        let row = |host_address: &str| Self {
            target: port.target,
            protocol,
            host_address: host_address.to_owned(),
            published: port.published,
            count,
        };
        hosts.into_iter().map(row).collect()
    }

    /// The host's side: address and port.
    pub fn host(&self) -> String {
        format!("{}{}", place(&self.host_address), row(self.published, self.count))
    }

    /// The one that leads to this port of the container, if it is among them.
    pub fn leading_to(self, target: u32, wanted: v1::Protocol) -> Option<Self> {
        let offset = target.checked_sub(self.target).filter(|offset| *offset < self.count)?;
        let published = self.published + offset;
        (self.protocol == protocol(wanted)).then_some(Self { target, published, count: 1, ..self })
    }
}

impl std::fmt::Display for PortRow {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{} -> {}", row(self.target, self.count), self.protocol, self.host())
    }
}

/// Ports in a row that were published one by one are one row.
fn merged(ports: &[v1::PublishedPort]) -> Vec<v1::PublishedPort> {
    let mut sorted = ports.to_vec();
    sorted.sort_by(|one, other| {
        let place = |port: &v1::PublishedPort| (port.protocol, port.mode, port.published, port.target);
        one.address.cmp(&other.address).then(place(one).cmp(&place(other)))
    });
    let mut rows: Vec<v1::PublishedPort> = Vec::new();
    for port in sorted {
        let goes_on = |row: &&mut v1::PublishedPort| {
            let next = |first: u32| first + row.count.max(1);
            let is_alike =
                (&row.address, row.protocol, row.mode) == (&port.address, port.protocol, port.mode);
            is_alike && (next(row.published), next(row.target)) == (port.published, port.target)
        };
        match rows.last_mut().filter(goes_on) {
            Some(row) => row.count = row.count.max(1) + port.count.max(1),
            None => rows.push(port),
        }
    }
    rows
}

/// Published ports in a cell: `8080:80/tcp, 127.0.0.1:53:53/udp`.
pub(crate) fn ports(ports: &[v1::PublishedPort]) -> String {
    let one = |port: &v1::PublishedPort| {
        let published = row(port.published, port.count);
        let target = row(port.target, port.count);
        let mode = if port.mode() == v1::published_port::Mode::Host { " (host)" } else { "" };
        format!("{}{published}:{target}/{}{mode}", place(&port.address), protocol(port.protocol()))
    };
    merged(ports).iter().map(one).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn port(address: &str, count: u32) -> v1::PublishedPort {
        let address = address.to_owned();
        v1::PublishedPort { address, count, published: 8000, target: 80, ..v1::PublishedPort::default() }
    }

    #[test]
    fn a_cell_says_what_leads_where() {
        let cell = ports(&[port("", 0), port("127.0.0.1", 2), port("::1", 1)]);
        assert_eq!(cell, "8000:80/tcp, 127.0.0.1:8000-8001:80-81/tcp, [::1]:8000:80/tcp");
    }

    #[test]
    fn ports_that_follow_each_other_are_shown_as_one_row() {
        let at = |published, target| v1::PublishedPort { published, target, ..v1::PublishedPort::default() };
        assert_eq!(
            ports(&[at(8001, 81), at(9000, 83), at(8000, 80), at(8002, 82)]),
            "8000-8002:80-82/tcp, 9000:83/tcp"
        );
        assert_eq!(ports(&[at(8000, 80), at(8001, 80)]), "8000:80/tcp, 8001:80/tcp");
    }

    #[test]
    fn a_port_is_found_in_a_row() {
        let rows = PortRow::all(&port("", 10), true);
        assert_eq!(rows[1].to_string(), "80-89/tcp -> [::]:8000-8009");
        let [row] = &PortRow::all(&port("", 10), false)[..] else { panic!("one family, one row") };
        assert_eq!(row.to_string(), "80-89/tcp -> 0.0.0.0:8000-8009");
        assert_eq!(row.clone().leading_to(83, v1::Protocol::Tcp).unwrap().host(), "0.0.0.0:8003");
        assert!(row.clone().leading_to(90, v1::Protocol::Tcp).is_none());
        assert!(row.clone().leading_to(83, v1::Protocol::Udp).is_none());
    }
}
