//! `PortBindings` and `ExposedPorts` of a new container.

use std::collections::BTreeMap;

use agent_engine::{ContainerConfig, PortMapping, Protocol};
use serde::Deserialize;

use crate::error::ApiError;

/// Where a port of the container is published. Without a port of the host a free one is taken.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Binding {
    host_ip: String,
    host_port: String,
}

/// Reads `80`, `80/tcp` or `53/udp`.
pub(super) fn target(text: &str) -> Result<(u16, Protocol), ApiError> {
    container_spec::port::exposed(text)
        .map_err(|rule| ApiError::BadRequest(format!("invalid port {text:?}: {rule}")))
}

/// Adds the published ports. Clients send a range port by port, so consecutive ports are joined again.
pub(super) fn fill(
    bindings: BTreeMap<String, Vec<Binding>>,
    config: &mut ContainerConfig,
) -> Result<(), ApiError> {
    let mut ports = Vec::new();
    for (text, bindings) in bindings {
        let (port, protocol) = target(&text)?;
        for Binding { host_ip, host_port } in bindings {
            let wrong = |what: &str| ApiError::BadRequest(format!("port {text}: {what} of the host"));
            let address = match host_ip.as_str() {
                "" => None,
                ip => Some(ip.parse().map_err(|_| wrong(&format!("{ip:?} is not an IP address")))?),
            };
            let number =
                |text: &str| text.parse().map_err(|_| wrong(&format!("{host_port:?} is not a port")));
            let (published, among) = match host_port.split_once('-') {
                None if host_port.is_empty() => (0, None),
                None => (number(&host_port)?, None),
                // Any free port of the range.
                Some((first, last)) => (0, Some((number(first)?.max(1), number(last)?))),
            };
            ports.push(PortMapping { address, among, ..PortMapping::new(protocol, published, port) });
        }
    }
    ports.sort_by_key(|port| (port.protocol, port.address, port.published, port.target));
    for port in ports {
        match config.ports.last_mut() {
            Some(row) if row.goes_on_with(&port) => row.count += 1,
            _ => config.ports.push(port),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::body;

    #[test]
    fn a_port_of_the_host_is_named_or_free() {
        let mut config = ContainerConfig::default();
        let bindings = r#"{"80/tcp":[{"HostIp":"","HostPort":"8080"},{"HostPort":""}],"53/udp":null}"#;
        fill(body::read(bindings.as_bytes()).unwrap(), &mut config).unwrap();
        assert_eq!(config.ports, [0, 8080].map(|published| PortMapping::new(Protocol::Tcp, published, 80)));
        let mut config = ContainerConfig::default();
        let range = r#"{"80/tcp":[{"HostPort":"5000-5999"}]}"#;
        fill(body::read(range.as_bytes()).unwrap(), &mut config).unwrap();
        assert_eq!((config.ports[0].published, config.ports[0].among), (0, Some((5000, 5999))));
        for bad in ["", "0/tcp", "80/xyz", "70000"] {
            assert!(target(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn ports_in_a_row_of_one_address_are_one() {
        let mut config = ContainerConfig::default();
        let binding = |port: u16| format!(r#""{port}/udp":[{{"HostIp":"127.0.0.1","HostPort":"{port}"}}]"#);
        let bindings: Vec<_> = (9990..=10_010).chain([20_000]).map(binding).collect();
        fill(body::read(format!("{{{}}}", bindings.join(",")).as_bytes()).unwrap(), &mut config).unwrap();
        assert_eq!(config.ports.iter().map(|port| port.count).collect::<Vec<_>>(), [21, 1]);
        assert_eq!(config.ports[0].address, Some([127, 0, 0, 1].into()));
    }
}
