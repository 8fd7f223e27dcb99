//! The wire's words for containers turned into the engine's, and back. Values
//! that the engine could not mean are refused with the field that holds them.

pub mod network;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_engine::container::health::HealthStatus;
use agent_engine::image::Credentials;
use agent_engine::network::HostPorts;
use agent_engine::{
    Container, ContainerConfig, ContainerState, EngineError, Logging, PortMapping, PublishedPort, WindowSize,
};
use container_spec::task::TaskOptions;
use proto::v1;

pub use container_spec::Invalid;

fn invalid<T>(field: &'static str, rule: impl Into<String>) -> Result<T, Invalid> {
    Err(Invalid { field, rule: rule.into() })
}

/// What the engine is asked for; name, task and terminal are the caller's to add.
///
/// # Errors
/// The field that breaks a rule.
pub fn container_config(
    spec: &v1::ContainerSpec,
    ports: &[v1::PublishedPort],
) -> Result<ContainerConfig, Invalid> {
    if spec.image.is_empty() {
        return invalid("spec.image", "no image given");
    }
    Ok(ContainerConfig {
        image: spec.image.clone(),
        entrypoint: spec.entrypoint.clone(),
        command: spec.command.clone(),
        env: spec.env.clone(),
        user: spec.user.clone(),
        working_dir: spec.working_dir.clone(),
        hostname: spec.hostname.clone(),
        labels: spec.labels.clone().into_iter().collect(),
        limits: spec.limits.unwrap_or_default().into(),
        stop_grace: (spec.stop_grace_seconds > 0)
            .then(|| Duration::from_secs(u64::from(spec.stop_grace_seconds))),
        ports: ports.iter().map(PortMapping::try_from).collect::<Result<_, _>>()?,
        log: spec.logging.as_ref().map(logging).transpose()?,
        ..ContainerConfig::default()
    })
}

/// Adds the options of a service's containers to `config`.
///
/// # Errors
/// The field that breaks a rule.
pub fn add_options(config: &mut ContainerConfig, given: v1::TaskOptions) -> Result<(), Invalid> {
    let TaskOptions {
        health,
        mounts,
        isolation,
        stop_grace,
        read_only,
        terminal,
        stdin,
        allow_overlap: _,
        post_start: _,
        pre_stop: _,
    } = given.try_into()?;
    config.health = health;
    config.mounts = mounts;
    *config.isolation = isolation;
    config.stop_grace = stop_grace.or(config.stop_grace);
    config.read_only_root = read_only;
    config.terminal = terminal;
    config.open_stdin = stdin;
    Ok(())
}

/// Adds a container's isolation to `config`.
///
/// # Errors
/// The field that breaks a rule.
pub fn add_isolation(config: &mut ContainerConfig, given: v1::Isolation) -> Result<(), Invalid> {
    config.stop_grace = given.stop_grace().or(config.stop_grace);
    *config.isolation = given.try_into()?;
    Ok(())
}

/// Parses a container's log settings; the driver's options are checked when it is created.
pub fn logging(asked: &v1::Logging) -> Result<Logging, Invalid> {
    Logging::new(&asked.driver, asked.options.clone().into_iter().collect()).or_else(|error| match error {
        EngineError::Invalid { field, rule } => invalid(field, rule),
        other => invalid("logging", other.to_string()),
    })
}

/// A terminal's size; `None` for one without rows or columns.
pub fn window(rows: u32, columns: u32) -> Option<WindowSize> {
    let size = WindowSize { rows: u16::try_from(rows).ok()?, columns: u16::try_from(columns).ok()? };
    (rows > 0 && columns > 0).then_some(size)
}

/// A container as the wire shows it.
pub fn container(container: &Container) -> v1::Container {
    let health = health(container).to_owned();
    let config = &container.config;
    let ipv6 = container.endpoints.iter().find_map(|endpoint| endpoint.ipv6);
    v1::Container {
        id: container.id.clone(),
        name: container.name.clone(),
        image: config.image.clone(),
        state: container.state.to_string(),
        pid: container.pid.and_then(|pid| u32::try_from(pid).ok()).unwrap_or_default(),
        exit_code: container.exit.as_ref().map(|exit| exit.code),
        address: container.address.map(|address| address.to_string()).unwrap_or_default(),
        address_ipv6: ipv6.map(|net| net.addr().to_string()).unwrap_or_default(),
        created_at_ms: container.created_at_ms,
        started_at_ms: container.started_at_ms.unwrap_or_default(),
        finished_at_ms: container.exit.as_ref().map(|exit| exit.at_ms).unwrap_or_default(),
        task_id: config.task.clone().unwrap_or_default(),
        command: container.command.clone(),
        ports: config.ports.iter().map(Into::into).collect(),
        mounts: config.mounts.iter().cloned().map(Into::into).collect(),
        restart: config.restart.to_string(),
        restart_count: container.restart_count,
        restart_at_ms: container.restart_at_ms.unwrap_or_default(),
        error: container.error.clone().unwrap_or_default(),
        labels: config.labels.clone().into_iter().collect(),
        health,
        terminal: config.terminal,
        size_bytes: None,
    }
}

/// A container's health status; empty without a health check.
pub fn health(container: &Container) -> &'static str {
    match container.health.as_ref().map(|health| health.status) {
        Some(HealthStatus::Starting) => "starting",
        Some(HealthStatus::Healthy) => "healthy",
        Some(HealthStatus::Unhealthy) => "unhealthy",
        None => "",
    }
}

/// The ports of services on this host: held from the moment a task's container
/// is made, and leading to it while it runs and its task is not among those `leaving`.
pub fn service_ports(containers: &[Arc<Container>], leaving: &BTreeSet<String>) -> Vec<PublishedPort> {
    let mut ports: Vec<PublishedPort> = Vec::new();
    for container in containers {
        let Some(task) = &container.config.task else { continue };
        if container.state == ContainerState::Exited {
            continue;
        }
        let is_healthy =
            container.health.as_ref().is_none_or(|health| health.status == HealthStatus::Healthy);
        let serves = container.state.is_alive() && is_healthy && !leaving.contains(task);
        for mapping in &container.config.ports {
            let key = mapping.host_ports();
            let known = ports.iter().position(|port| port.host_ports() == key);
            let at = known.unwrap_or_else(|| {
                let HostPorts { protocol, address, first: port, count } = key;
                ports.push(PublishedPort { protocol, address, port, count, targets: Vec::new() });
                ports.len() - 1
            });
            let address = match mapping.address {
                // The agent relays ::1 to IPv4; the kernel translates within one family only.
                Some(IpAddr::V6(host)) if !host.is_loopback() => {
                    container.endpoints.first().and_then(|first| first.ipv6).map(|own| own.addr().into())
                }
                _ => container.address.map(IpAddr::from),
            };
            if let (true, Some(address)) = (serves, address) {
                ports[at].targets.push((address, mapping.target));
            }
        }
    }
    ports
}

/// Credentials as the engine takes them.
pub fn credentials(auth: &v1::RegistryAuth) -> Credentials {
    if auth.identity_token.is_empty() {
        Credentials::password(&auth.username, &auth.password)
    } else {
        Credentials::identity_token(&auth.identity_token)
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use agent_engine::Protocol;

    use super::*;

    fn made(task: Option<&str>, state: ContainerState, last_octet: u8) -> Arc<Container> {
        let ports = vec![PortMapping::new(Protocol::Tcp, 8080, 80)];
        Arc::new(Container {
            id: String::new(),
            name: String::new(),
            was_signalled: false,
            config: ContainerConfig { ports, task: task.map(str::to_owned), ..ContainerConfig::default() },
            image_digest: String::new(),
            command: Vec::new(),
            env: Vec::new(),
            working_dir: String::new(),
            hostname: String::new(),
            state,
            pid: None,
            exit: None,
            health: None,
            restart_count: 0,
            restart_at_ms: None,
            error: None,
            failed_start_code: None,
            taken_down: false,
            address: Some(Ipv4Addr::new(10, 0, 0, last_octet)),
            endpoints: Vec::new(),
            created_at_ms: 0,
            started_at_ms: None,
        })
    }

    #[test]
    fn a_port_leads_to_running_tasks_and_is_held_for_prepared_ones() {
        use ContainerState::{Created, Exited, Running};
        let containers = [
            made(Some("a"), Running, 2),
            made(Some("b"), Created, 3),
            made(Some("c"), Exited, 4),
            made(None, Running, 5),
        ];
        let targets = vec![(Ipv4Addr::new(10, 0, 0, 2).into(), 80)];
        let expected =
            vec![PublishedPort { protocol: Protocol::Tcp, address: None, port: 8080, count: 1, targets }];
        let none = BTreeSet::new();
        assert_eq!(service_ports(&containers, &none), expected);
        assert_eq!(service_ports(&containers[1..2], &none)[0].targets, vec![]);
        assert_eq!(service_ports(&containers[2..], &none), vec![]);
    }

    #[test]
    fn a_port_is_held_by_but_does_not_lead_to_a_task_that_is_being_stopped() {
        let containers = [2, 3].map(|octet| made(Some(&octet.to_string()), ContainerState::Running, octet));
        let ports = service_ports(&containers, &BTreeSet::from(["2".to_owned()]));
        assert_eq!(ports[0].targets, vec![(Ipv4Addr::new(10, 0, 0, 3).into(), 80)]);
        assert_eq!(service_ports(&containers[..1], &BTreeSet::from(["2".to_owned()]))[0].targets, vec![]);
    }

    #[test]
    fn values_that_cannot_be_meant_are_refused_by_field() {
        let spec = v1::ContainerSpec { image: "x".into(), ..v1::ContainerSpec::default() };
        let port =
            |published, target| v1::PublishedPort { published, target, ..v1::PublishedPort::default() };
        assert_eq!(container_config(&v1::ContainerSpec::default(), &[]).unwrap_err().field, "spec.image");
        assert_eq!(container_config(&spec, &[port(65_536, 80)]).unwrap_err().field, "ports.published");
        assert_eq!(container_config(&spec, &[port(80, 65_536)]).unwrap_err().field, "ports.target");
        assert_eq!(container_config(&spec, &[port(8080, 80)]).unwrap().ports.len(), 1);
    }

    #[test]
    fn a_window_needs_rows_and_columns() {
        assert_eq!(window(24, 80), Some(WindowSize { rows: 24, columns: 80 }));
        assert_eq!(window(0, 80), None);
        assert_eq!(window(24, 70_000), None);
    }
}
