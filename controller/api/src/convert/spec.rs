//! Specifications of services, both ways; what comes in is validated by the core.

use std::net::IpAddr;

use controller_base::calendar;
use controller_core::{
    ContainerSpec, EndpointMode, Logging, Options, PortMode, Protocol, PublishedPort, Resources,
    ServiceNetwork, ServiceSpec, SpecError, State, UpdatePolicy,
};
use proto::v1;

use super::{broken, file, options, policy, unknown};

/// Parses and validates what a person asks for, of a service that is new or was as `before`.
///
/// # Errors
/// The first field that breaks a rule, as `spec.<path>`.
pub fn service_spec(
    state: &State,
    spec: Option<v1::ServiceSpec>,
    before: Option<&ServiceSpec>,
) -> Result<ServiceSpec, SpecError> {
    let mut given = spec.ok_or_else(|| broken("spec", "must be given"))?;
    let given_options = given.options.take();
    // A client that does not know the options of routes, autoscaling or canaries sends a service back without them.
    for route in given.routes.iter_mut().filter(|route| route.options.is_none()) {
        let mut known = before.into_iter().flat_map(|before| &before.routes);
        let known = known.find(|known| known.host == route.host && known.path == route.path);
        route.options = known.map(|known| known.options.clone().into());
    }
    if let Some(before) = before {
        given.autoscale = given.autoscale.or_else(|| before.autoscale.as_ref().map(ToString::to_string));
        given.follow = given.follow.or_else(|| before.follow.as_ref().map(ToString::to_string));
        given.canary = given.canary.or_else(|| before.canary.as_ref().map(ToString::to_string));
        given.run_timeout_seconds =
            given.run_timeout_seconds.or(before.run_timeout_seconds.filter(|_| given.schedule.is_some()));
    }
    let mut spec = from_wire(given)?;
    if let Some(before) = before {
        spec.compose.clone_from(&before.compose);
        spec.affinity.clone_from(&before.affinity);
        for file in spec.container.files.iter_mut().filter(|file| file.is_archive && file.image.is_empty()) {
            let same = before
                .container
                .files
                .iter()
                .find(|old| old.source == file.source && old.version == file.version);
            file.image = same.map(|old| old.image.clone()).unwrap_or_default();
        }
    }
    if let Some(before) = before.filter(|before| before.container.image == spec.container.image) {
        spec.container.architectures.clone_from(&before.container.architectures);
    }
    let validate = |spec: &ServiceSpec| {
        spec.validate().map_err(|error| broken(format!("spec.{}", error.field), error.rule))
    };
    // The rules of the options build on valid limits, and those of networks on the options.
    validate(&spec)?;
    spec.options = options::from_wire(given_options, spec.container.limits, before, state.generation())?;
    validate(&spec)?;
    // Every file without `restart` asks for it, and must be deployable during an upgrade.
    spec.restart.may_complete &= state.generation() >= 6;
    // During an upgrade, services are stored as older controllers would store them.
    if state.generation() >= 7 || before.is_some_and(|before| before.generation() >= 7) {
        spec.container.choose_role_rules(before.map(|before| &before.container));
    } else {
        spec.docker_spec = None;
    }
    if let Some(schedule) = &spec.schedule {
        calendar::check(schedule).map_err(|rule| broken("spec.schedule", rule))?;
    }
    Ok(spec)
}

/// All but the options.
fn from_wire(spec: v1::ServiceSpec) -> Result<ServiceSpec, SpecError> {
    let container = spec.container.ok_or_else(|| broken("spec.container", "must be given"))?;
    let ports = spec.ports.into_iter().enumerate();
    let routes = spec.routes.into_iter().map(container_spec::route::Route::try_from);
    let endpoint_mode = match v1::service_spec::EndpointMode::try_from(spec.endpoint_mode) {
        Ok(v1::service_spec::EndpointMode::Vip) => EndpointMode::Vip,
        Ok(v1::service_spec::EndpointMode::Dnsrr) => EndpointMode::Dnsrr,
        Err(_) => return Err(unknown("spec.endpoint_mode", spec.endpoint_mode, "mode")),
    };
    let update = |field, given: Option<_>| {
        given.map_or(Ok(UpdatePolicy::default()), |given| policy::update_from_wire(field, given))
    };
    Ok(ServiceSpec {
        name: spec.name,
        labels: spec.labels.into_iter().collect(),
        replicas: spec.replicas,
        autoscale: policy::parse("spec.autoscale", spec.autoscale.as_deref())?,
        follow: policy::parse("spec.follow", spec.follow.as_deref())?,
        canary: policy::parse("spec.canary", spec.canary.as_deref())?,
        container: container_from_wire(container)?,
        ports: ports.map(|(index, port)| port_from_wire(index, &port)).collect::<Result<_, _>>()?,
        update: update("update", spec.update)?,
        networks: spec.networks.into_iter().map(network_from_wire).collect::<Result<_, _>>()?,
        endpoint_mode,
        routes: routes.collect::<Result<_, _>>().map_err(|error| broken("spec.routes", error.rule))?,
        mode: policy::mode_from_wire(spec.mode)?,
        max_concurrent: spec.max_concurrent,
        schedule: spec.schedule.map(policy::schedule_from_wire),
        options: Options::default(),
        run_timeout_seconds: spec.run_timeout_seconds.filter(|seconds| *seconds != 0),
        compose: None,
        affinity: controller_core::spec::Affinity::default(),
        force: spec.force,
        rollback: update("rollback", spec.rollback)?,
        restart: spec.restart.map(policy::restart_from_wire).transpose()?.unwrap_or_default(),
        placement: spec.placement.map(policy::placement_from_wire).transpose()?.unwrap_or_default(),
        docker_spec: (!spec.docker_spec.is_empty()).then(|| spec.docker_spec.into()),
    })
}

fn network_from_wire(network: v1::ServiceNetwork) -> Result<ServiceNetwork, SpecError> {
    let addresses = network.addresses.iter().map(|address| address.parse()).collect::<Result<_, _>>();
    let addresses = addresses.map_err(|_| broken("spec.networks.addresses", "must be IP addresses"))?;
    Ok(ServiceNetwork { network: network.network, aliases: network.aliases, addresses })
}

/// Parses the container of a service.
pub fn container_from_wire(spec: v1::ContainerSpec) -> Result<ContainerSpec, SpecError> {
    let files = spec.files.into_iter().enumerate();
    Ok(ContainerSpec {
        image: spec.image,
        architectures: Vec::new(),
        entrypoint: spec.entrypoint,
        command: spec.command,
        env: spec.env,
        user: spec.user,
        working_dir: spec.working_dir,
        hostname: spec.hostname,
        labels: spec.labels.into_iter().collect(),
        stop_grace_seconds: spec.stop_grace_seconds,
        limits: spec.limits.map(resources_from_wire).unwrap_or_default(),
        reservations: spec.reservations.map(resources_from_wire).unwrap_or_default(),
        generic: spec.generic_resources.into_iter().collect(),
        placement_constraints: spec.placement_constraints,
        exact_roles: false,
        logging: spec.logging.map(logging_from_wire).unwrap_or_default(),
        files: files.map(|(index, one)| file::from_wire(index, one)).collect::<Result<_, _>>()?,
    })
}

fn logging_from_wire(logging: v1::Logging) -> Logging {
    Logging { driver: logging.driver, options: logging.options.into_iter().collect() }
}

/// Parses a published port; `index` names it in errors.
pub fn port_from_wire(index: usize, port: &v1::PublishedPort) -> Result<PublishedPort, SpecError> {
    let number = |side: &str, number: u32| match u16::try_from(number) {
        Ok(number) if number != 0 => Ok(number),
        _ => {
            let rule = format!("must be 1 to 65535, not {number}");
            Err(broken(format!("spec.ports[{index}].{side}"), rule))
        }
    };
    let protocol = match v1::Protocol::try_from(port.protocol) {
        Ok(v1::Protocol::Unspecified | v1::Protocol::Tcp) => Protocol::Tcp,
        Ok(v1::Protocol::Udp) => Protocol::Udp,
        Ok(v1::Protocol::Sctp) => Protocol::Sctp,
        Err(_) => return Err(unknown(format!("spec.ports[{index}].protocol"), port.protocol, "protocol")),
    };
    let mode = match v1::published_port::Mode::try_from(port.mode) {
        Ok(v1::published_port::Mode::Mesh) => PortMode::Mesh,
        Ok(v1::published_port::Mode::Host) => PortMode::Host,
        Err(_) => return Err(unknown(format!("spec.ports[{index}].mode"), port.mode, "mode")),
    };
    let count = u16::try_from(port.count).map_err(|_| {
        broken(format!("spec.ports[{index}].count"), format!("must be at most 65535, not {}", port.count))
    })?;
    let address = (!port.address.is_empty()).then(|| port.address.parse::<IpAddr>()).transpose();
    let address =
        address.map_err(|_| broken(format!("spec.ports[{index}].address"), "must be an IP address"))?;
    Ok(PublishedPort {
        protocol,
        published: number("published", port.published)?,
        target: number("target", port.target)?,
        // One way to say it, so that equal ports compare equal.
        count: if count == 1 { 0 } else { count },
        mode,
        address: address.filter(|address| !address.is_unspecified()),
    })
}

pub(super) fn resources_from_wire(resources: v1::Resources) -> Resources {
    Resources { nano_cpus: resources.nano_cpus, memory_bytes: resources.memory_bytes, pids: resources.pids }
}

/// The specification of a service as a message.
pub fn to_wire(spec: &ServiceSpec) -> v1::ServiceSpec {
    v1::ServiceSpec {
        name: spec.name.clone(),
        labels: spec.labels.clone().into_iter().collect(),
        replicas: spec.replicas,
        autoscale: spec.autoscale.as_ref().map(ToString::to_string),
        follow: spec.follow.as_ref().map(ToString::to_string),
        canary: spec.canary.as_ref().map(ToString::to_string),
        container: Some(container_to_wire(&spec.container)),
        ports: spec.ports.iter().map(port_to_wire).collect(),
        update: Some(policy::update_to_wire(&spec.update)),
        networks: spec.networks.iter().map(network_to_wire).collect(),
        routes: spec.routes.iter().cloned().map(Into::into).collect(),
        endpoint_mode: match spec.endpoint_mode {
            EndpointMode::Vip => v1::service_spec::EndpointMode::Vip,
            EndpointMode::Dnsrr => v1::service_spec::EndpointMode::Dnsrr,
        }
        .into(),
        mode: policy::mode_to_wire(spec.mode),
        max_concurrent: spec.max_concurrent,
        schedule: spec.schedule.as_ref().map(policy::schedule_to_wire),
        options: options::to_wire(&spec.options),
        run_timeout_seconds: spec.run_timeout_seconds,
        force: spec.force,
        rollback: Some(policy::update_to_wire(&spec.rollback)),
        restart: Some(policy::restart_to_wire(&spec.restart)),
        placement: Some(policy::placement_to_wire(&spec.placement)),
        docker_spec: spec.docker_spec.as_deref().unwrap_or_default().to_owned(),
    }
}

pub(super) fn network_to_wire(network: &ServiceNetwork) -> v1::ServiceNetwork {
    v1::ServiceNetwork {
        network: network.network.clone(),
        aliases: network.aliases.clone(),
        addresses: network.addresses.iter().map(ToString::to_string).collect(),
    }
}

pub(super) fn container_to_wire(spec: &ContainerSpec) -> v1::ContainerSpec {
    v1::ContainerSpec {
        image: spec.image.clone(),
        entrypoint: spec.entrypoint.clone(),
        command: spec.command.clone(),
        env: spec.env.clone(),
        user: spec.user.clone(),
        working_dir: spec.working_dir.clone(),
        hostname: spec.hostname.clone(),
        labels: spec.labels.clone().into_iter().collect(),
        stop_grace_seconds: spec.stop_grace_seconds,
        limits: Some(resources_to_wire(spec.limits)),
        reservations: Some(resources_to_wire(spec.reservations)),
        generic_resources: spec.generic.clone().into_iter().collect(),
        placement_constraints: spec.placement_constraints.clone(),
        logging: logging_to_wire(&spec.logging),
        files: spec.files.iter().map(file::to_wire).collect(),
    }
}

fn logging_to_wire(logging: &Logging) -> Option<v1::Logging> {
    let Logging { driver, options } = logging.clone();
    let is_default = driver.is_empty() && options.is_empty();
    (!is_default).then(|| v1::Logging { driver, options: options.into_iter().collect() })
}

/// A published port as a message.
pub fn port_to_wire(port: &PublishedPort) -> v1::PublishedPort {
    let protocol = match port.protocol {
        Protocol::Tcp => v1::Protocol::Tcp,
        Protocol::Udp => v1::Protocol::Udp,
        Protocol::Sctp => v1::Protocol::Sctp,
    };
    let mode = match port.mode {
        PortMode::Mesh => v1::published_port::Mode::Mesh,
        PortMode::Host => v1::published_port::Mode::Host,
    };
    v1::PublishedPort {
        protocol: protocol.into(),
        published: port.published.into(),
        target: port.target.into(),
        address: port.address.map(|address| address.to_string()).unwrap_or_default(),
        count: port.count.into(),
        mode: mode.into(),
    }
}

pub(super) fn resources_to_wire(resources: Resources) -> v1::Resources {
    v1::Resources {
        nano_cpus: resources.nano_cpus,
        memory_bytes: resources.memory_bytes,
        pids: resources.pids,
    }
}

#[cfg(test)]
mod tests;
