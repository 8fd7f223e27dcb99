//! Why the addresses that a deploy prints may not answer.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use controller_ca::node_client::Destination;
use controller_core::{Protocol, PublishedPort, Service, State};
use proto::v1;
use proto::v1::container_ports_client::ContainerPortsClient;
use tokio::time::{Instant, sleep, timeout};

use crate::{Context, status};

/// How long a program that has just started may take to listen.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(1);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(50);
const MAX_FINDINGS: usize = 8;
/// Longer ranges are for ports that a program opens on demand.
const MAX_RANGE: u16 = 4;

pub(super) async fn explain(context: &Context, names: &BTreeSet<String>) -> v1::ExplainAddressesResponse {
    let state = context.store.state();
    let services: Vec<&Service> =
        names.iter().filter_map(|name| state.service_by_name(name)).map(AsRef::as_ref).collect();
    let closed =
        futures::future::join_all(services.iter().map(|service| closed_ports(context, &state, service)))
            .await;
    let is_cause = |finding: &v1::Finding| match finding.check.as_str() {
        "network-path" => finding.severity() == v1::Severity::Critical,
        "certificate" => {
            services.iter().flat_map(|service| &service.spec.routes).any(|route| route.host == finding.object)
        }
        check => check == "node-setup",
    };
    let findings = status::findings(context).into_iter().filter(is_cause).take(MAX_FINDINGS);

    let mut answer = v1::ExplainAddressesResponse::default();
    for (service, closed) in services.iter().zip(closed) {
        let Some(ClosedPorts { warnings, listens_nowhere }) = closed else { continue };
        answer.warnings.extend(warnings);
        if listens_nowhere {
            answer.not_listening.push(service.spec.name.clone());
        }
    }
    answer.warnings.extend(findings.map(|finding| finding.summary));
    answer
}

struct ClosedPorts {
    warnings: Vec<String>,
    listens_nowhere: bool,
}

/// The published ports on which one of its tasks does not listen; `None` if there is none to ask.
async fn closed_ports(context: &Context, state: &State, service: &Service) -> Option<ClosedPorts> {
    let single = |range: &PublishedPort, offset: u16| PublishedPort {
        published: range.published.saturating_add(offset),
        target: range.target.saturating_add(offset),
        ..*range
    };
    let ranges =
        service.spec.ports.iter().filter(|port| port.protocol == Protocol::Tcp && port.count() <= MAX_RANGE);
    let mut ports: Vec<PublishedPort> =
        ranges.flat_map(|range| (0..range.count()).map(move |offset| single(range, offset))).collect();
    let task =
        state.tasks_of_service(&service.id).find(|task| !ports.is_empty() && task.takes_connections())?;
    let mut agent =
        ContainerPortsClient::new(context.nodes.channel(&Destination::of(state.node(&task.node?)?)).ok()?);
    let began = Instant::now();
    loop {
        let call = agent.list_listeners(v1::ListListenersRequest { container: task.id.to_string() });
        let addresses = timeout(CALL_TIMEOUT, call).await.ok()?.ok()?.into_inner().addresses;
        let listeners: Vec<SocketAddr> =
            addresses.iter().filter_map(|address| address.parse().ok()).collect();
        ports.retain(|port| {
            !listeners.iter().any(|socket| socket.port() == port.target && !socket.ip().is_loopback())
        });
        if ports.is_empty() || began.elapsed() > LISTEN_TIMEOUT {
            let instead = match addresses.is_empty() {
                true => String::new(),
                false => format!(", only on {:.100}", addresses.join(", ")),
            };
            let warning = |port: &PublishedPort| {
                format!(
                    "port {} does not answer yet: {} does not listen on 0.0.0.0:{}{instead}",
                    port.published, service.spec.name, port.target
                )
            };
            return Some(ClosedPorts {
                warnings: ports.iter().map(warning).collect(),
                listens_nowhere: addresses.is_empty(),
            });
        }
        sleep(POLL).await;
    }
}
