//! Published ports in Docker's words, which know no rows: each port is one.

use std::collections::BTreeSet;

use agent_engine::image::Image;
use agent_engine::{Container, PortMapping, Protocol};
use serde_json::{Map, Value, json};

/// Names of the container's ports, such as `80/tcp`.
pub(super) fn targets(port: &PortMapping) -> impl Iterator<Item = String> {
    let name = protocol(port);
    (0..port.count).map(move |offset| format!("{}/{name}", port.target + offset))
}

/// What the image or its maker says that it serves, and what is published.
pub(super) fn exposed(container: &Container, image: Option<&Image>) -> Vec<String> {
    let config = &container.config;
    let mut ports: BTreeSet<String> =
        image.map(|image| image.config.exposed_ports.iter().cloned().collect()).unwrap_or_default();
    ports
        .extend(config.isolation.expose.iter().map(|(port, protocol)| format!("{port}/{}", name(*protocol))));
    ports.extend(config.ports.iter().flat_map(targets));
    ports.into_iter().collect()
}

fn protocol(port: &PortMapping) -> &'static str {
    name(port.protocol)
}

fn name(protocol: Protocol) -> &'static str {
    match protocol {
        Protocol::Tcp => "tcp",
        Protocol::Udp => "udp",
        Protocol::Sctp => "sctp",
    }
}

/// Ports of the host lead to a container only while it runs.
fn open_ports(container: &Container) -> &[PortMapping] {
    if container.state.is_alive() { &container.config.ports } else { &[] }
}

/// What stands for all addresses of the host that lead to a container.
fn everywhere(container: &Container) -> &'static [&'static str] {
    let has_ipv6 = container.endpoints.iter().any(|endpoint| endpoint.ipv6.is_some());
    if has_ipv6 { &["0.0.0.0", "::"] } else { &["0.0.0.0"] }
}

fn bind(port: &PortMapping, all: &[&str]) -> Vec<String> {
    match port.address {
        Some(address) => vec![address.to_string()],
        None => all.iter().map(|all| (*all).to_owned()).collect(),
    }
}

/// Ports of the host by the container's port, which may have several. `all` is what stands for no address. `as_asked` says
/// among which ports one was chosen, not which one it became.
fn bindings(ports: &[PortMapping], all: &[&str], as_asked: bool) -> Map<String, Value> {
    let mut bindings = Map::new();
    for port in ports {
        for (published, target) in (port.published..).zip(targets(port)) {
            let published = match port.among.filter(|_| as_asked) {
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
pub(super) fn asked(container: &Container) -> Map<String, Value> {
    bindings(&container.config.ports, &[""], true)
}

/// `NetworkSettings.Ports`: what leads to it now.
pub(super) fn open(container: &Container) -> Map<String, Value> {
    bindings(open_ports(container), everywhere(container), false)
}

/// `Ports` of the list of containers: those of the host, and what a running one serves beside them.
pub(super) fn listed(container: &Container, image: Option<&Image>) -> Vec<Value> {
    let one = |port: &PortMapping| {
        let addresses = bind(port, everywhere(container));
        let name = protocol(port);
        let port = *port;
        (0..port.count).flat_map(move |offset| {
            let target = port.target + offset;
            let published = port.published + offset;
            let at = |address: &String| json!({ "IP": address, "PrivatePort": target, "PublicPort": published, "Type": name });
            addresses.iter().map(at).collect::<Vec<_>>()
        })
    };
    let mut ports: Vec<Value> = open_ports(container).iter().flat_map(one).collect();
    let published: BTreeSet<String> = open_ports(container).iter().flat_map(targets).collect();
    let others = exposed(container, image).into_iter().filter(|name| !published.contains(name));
    let others = others.filter(|_| container.state.is_alive()).filter_map(|name| {
        let (port, protocol) = name.split_once('/').unwrap_or((&name, "tcp"));
        Some(json!({ "PrivatePort": port.parse::<u16>().ok()?, "Type": protocol }))
    });
    ports.extend(others);
    ports
}

#[cfg(test)]
mod tests {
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
}
