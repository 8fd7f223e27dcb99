//! Who has the port of the host that a container was refused: an agent knows the ports of services, the cluster their names.

use std::time::Duration;

use proto::v1::{ListServicesRequest, PublishedPort, Service};

use crate::error::{CommandError, Reason};
use crate::global::Global;
use crate::output::rows::protocol;

/// The error can be told without.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The error, with the service's name if it is about the port of one.
pub(super) async fn by_whom(global: &Global, error: CommandError) -> CommandError {
    let Some(Reason::PortOfService(port)) = &error.reason else {
        return error;
    };
    let asked = async {
        let mut control = crate::cmd::control(global).await.ok()?;
        Some(control.list_services(ListServicesRequest {}).await.ok()?.into_inner().services)
    };
    let services = tokio::time::timeout(TIMEOUT, asked).await.ok().flatten().unwrap_or_default();
    match holder(&services, port) {
        Some(name) => CommandError {
            message: format!("port {port} is already in use on this host: service {name} publishes it"),
            ..error
        },
        None => error,
    }
}

/// The service that publishes one of these ports: `8080/tcp`, `127.0.0.1:8000-8010/udp`.
fn holder<'s>(services: &'s [Service], ports: &str) -> Option<&'s str> {
    let (numbers, wanted) = ports.rsplit(':').next()?.split_once('/')?;
    let (first, last) = numbers.split_once('-').unwrap_or((numbers, numbers));
    let first: u32 = first.parse().ok()?;
    let last: u32 = last.parse().ok()?;
    let overlaps = |port: &PublishedPort| {
        let end = port.published + port.count.max(1);
        protocol(port.protocol()) == wanted && port.published <= last && first < end
    };
    let specs = services.iter().filter_map(|service| service.spec.as_ref());
    specs.into_iter().find(|spec| spec.ports.iter().any(overlaps)).map(|spec| spec.name.as_str())
}

#[cfg(test)]
mod tests {
    use proto::v1::{Protocol, ServiceSpec};

    use super::*;

    #[test]
    fn a_port_is_found_among_those_of_services() {
        let service = |name: &str, published, count, protocol: Protocol| {
            let port =
                PublishedPort { published, count, protocol: protocol.into(), ..PublishedPort::default() };
            let spec = ServiceSpec { name: name.to_owned(), ports: vec![port], ..ServiceSpec::default() };
            Service { spec: Some(spec), ..Service::default() }
        };
        let services = [service("dns", 53, 0, Protocol::Udp), service("web", 8080, 3, Protocol::Tcp)];
        for (ports, expected) in [
            ("8080/tcp", Some("web")),
            ("127.0.0.1:8000-8080/tcp", Some("web")),
            ("[::1]:8082/tcp", Some("web")),
            ("8083/tcp", None),
            ("53/tcp", None),
            ("53/udp", Some("dns")),
            ("", None),
        ] {
            assert_eq!(holder(&services, ports), expected, "{ports}");
        }
    }
}
