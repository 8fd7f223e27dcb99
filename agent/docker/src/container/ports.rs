//! Published ports in Docker's JSON, which has no ranges: each port of a range is listed.

use std::collections::BTreeSet;

use agent_engine::image::Image;
use agent_engine::{Container, PortMapping};
use serde::Serialize;
use serde_json::{Map, Value, json};

/// Names of the container's ports, such as `80/tcp`.
pub(super) fn targets(port: &PortMapping) -> impl Iterator<Item = String> {
    let protocol = port.protocol;
    (0..port.count).map(move |offset| format!("{}/{protocol}", port.target + offset))
}

/// The ports that the image or the request exposes, and those that are published.
pub(super) fn exposed(container: &Container, image: Option<&Image>) -> Vec<String> {
    let config = &container.config;
    let mut ports: BTreeSet<String> =
        image.map(|image| image.config.exposed_ports.iter().cloned().collect()).unwrap_or_default();
    ports.extend(config.isolation.expose.iter().map(|(port, protocol)| format!("{port}/{protocol}")));
    ports.extend(config.ports.iter().flat_map(targets));
    ports.into_iter().collect()
}

/// Host ports are published only while the container runs.
fn open_ports(container: &Container) -> &[PortMapping] {
    if container.state.is_alive() { &container.config.ports } else { &[] }
}

/// The host addresses that are shown for a port that is published on all of them.
fn wildcard_addresses(container: &Container) -> &'static [&'static str] {
    let has_ipv6 = container.endpoints.iter().any(|endpoint| endpoint.ipv6.is_some());
    if has_ipv6 { &["0.0.0.0", "::"] } else { &["0.0.0.0"] }
}

fn bind(port: &PortMapping, all: &[&str]) -> Vec<String> {
    match port.address {
        Some(address) => vec![address.to_string()],
        None => all.iter().map(|all| (*all).to_owned()).collect(),
    }
}

/// Host ports by container port. `all` is shown for a port without an address. With `as_requested`, a port that was
/// chosen from a range is shown as that range.
fn bindings(ports: &[PortMapping], all: &[&str], as_requested: bool) -> Map<String, Value> {
    let mut bindings = Map::new();
    for port in ports {
        for (published, target) in (port.published..=u16::MAX).zip(targets(port)) {
            let published = match port.among.filter(|_| as_requested) {
                Some(PortMapping::ANY) => String::new(),
                Some((first, last)) => format!("{first}-{last}"),
                None => published.to_string(),
            };
            let binding = |host| json!({ "HostIp": host, "HostPort": published });
            if let Value::Array(known) = bindings.entry(target).or_insert_with(|| json!([])) {
                known.extend(bind(port, all).into_iter().map(binding));
            }
        }
    }
    bindings
}

/// `HostConfig.PortBindings`: what was asked for.
pub(super) fn requested(container: &Container) -> Map<String, Value> {
    bindings(&container.config.ports, &[""], true)
}

/// `NetworkSettings.Ports`: the ports that are published now.
pub(super) fn open(container: &Container) -> Map<String, Value> {
    bindings(open_ports(container), wildcard_addresses(container), false)
}

/// One of `Ports` in the list of containers.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ListedPort {
    #[serde(rename = "IP", skip_serializing_if = "Option::is_none")]
    ip: Option<String>,
    pub(super) private_port: u16,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) public_port: Option<u16>,
    #[serde(rename = "Type")]
    pub(super) protocol: String,
}

/// The published ports of a running container, followed by those that it only exposes.
pub(super) fn listed(container: &Container, image: Option<&Image>) -> Vec<ListedPort> {
    let mut ports = Vec::new();
    if !container.state.is_alive() {
        return ports;
    }
    for port in &container.config.ports {
        for offset in 0..port.count {
            ports.extend(bind(port, wildcard_addresses(container)).into_iter().map(|ip| ListedPort {
                ip: Some(ip),
                private_port: port.target + offset,
                public_port: Some(port.published + offset),
                protocol: port.protocol.to_string(),
            }));
        }
    }
    let published: BTreeSet<String> = container.config.ports.iter().flat_map(targets).collect();
    for name in exposed(container, image).iter().filter(|name| !published.contains(*name)) {
        let (port, protocol) = name.split_once('/').unwrap_or((name, "tcp"));
        let Ok(private_port) = port.parse() else { continue };
        ports.push(ListedPort { ip: None, private_port, public_port: None, protocol: protocol.to_owned() });
    }
    ports
}

#[cfg(test)]
mod tests {
    use agent_engine::Protocol;

    use super::*;

    #[test]
    fn two_ports_of_the_host_may_lead_to_one_of_the_container() {
        let port = |published, target| PortMapping::new(Protocol::Tcp, published, target);
        let bindings = bindings(&[port(8080, 80), port(8081, 80), port(53, 53)], &["0.0.0.0"], true);
        assert_eq!(bindings["80/tcp"][1]["HostPort"], "8081");
        assert_eq!(bindings["53/tcp"], json!([{ "HostIp": "0.0.0.0", "HostPort": "53" }]));
    }

    #[test]
    fn each_port_of_a_row_is_one_with_its_address() {
        let address = Some("127.0.0.1".parse().unwrap());
        let row = PortMapping { address, count: 3, ..PortMapping::new(Protocol::Sctp, 8000, 80) };
        let bindings = bindings(&[row], &[""], true);
        assert_eq!(bindings.len(), 3);
        assert_eq!(bindings["82/sctp"], json!([{ "HostIp": "127.0.0.1", "HostPort": "8002" }]));
    }

    #[test]
    fn the_list_has_published_and_exposed_ports_of_running_containers_only() {
        let mut container = crate::fixtures::container(agent_engine::ContainerConfig::default());
        container.config.ports = vec![PortMapping { count: 2, ..PortMapping::new(Protocol::Tcp, 8080, 80) }];
        container.config.isolation.expose = vec![(80, Protocol::Tcp), (53, Protocol::Udp)];
        let expected = json!([
            { "IP": "0.0.0.0", "PrivatePort": 80, "PublicPort": 8080, "Type": "tcp" },
            { "IP": "0.0.0.0", "PrivatePort": 81, "PublicPort": 8081, "Type": "tcp" },
            { "PrivatePort": 53, "Type": "udp" },
        ]);
        assert_eq!(json!(listed(&container, None)), expected);
        container.state = agent_engine::ContainerState::Exited;
        assert!(listed(&container, None).is_empty() && open(&container).is_empty());
    }
}
