//! What a Compose file asks for a service beyond its specification: its names, fixed addresses, and ports without a number.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use controller_api::convert;
use controller_core::object::StackContent;
use controller_core::spec::ComposeService;
use controller_core::{EndpointMode, PublishedPort, ServiceSpec, State, generation};
use proto::v1;
use sha2::{Digest, Sha256};
use tonic::Status;

use super::plan::{Trial, about};

/// The numbers that are given out, as in Swarm.
const AUTOMATIC_PORTS: RangeInclusive<u16> = 30_000..=32_767;
/// The most ports of one service that are published automatically.
const MAX_AUTOMATIC_PORTS: usize = 32;
const MAX_NAME_BYTES: usize = 255;

/// Takes over its names and the paths that it may create. During an upgrade it runs without.
pub(super) fn describe(
    state: &State,
    wanted: &v1::StackService,
    spec: &mut ServiceSpec,
) -> Result<(), Status> {
    let Some(given) = wanted.compose.as_ref().filter(|_| state.is_upgraded_to(generation::COMPOSE)) else {
        return Ok(());
    };
    let is_name = |name: &str| {
        name.len() <= MAX_NAME_BYTES
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte))
    };
    if !is_name(&given.name) {
        return Err(Status::invalid_argument(format!(
            "service {}: compose.name is not the name of a service",
            spec.name
        )));
    }
    let creatable: BTreeSet<&String> = given.creatable_paths.iter().collect();
    let sources = spec.options.mounts.iter().map(|mount| &mount.source);
    spec.compose = Some(ComposeService {
        name: given.name.clone(),
        container_name: Some(given.container_name.clone()).filter(|name| is_name(name)).unwrap_or_default(),
        creatable_paths: sources
            .filter(|source| source.starts_with('/') && creatable.contains(source))
            .cloned()
            .collect(),
    });
    Ok(())
}

/// Leaves out, with a warning, the fixed addresses that a service cannot get. Its networks have been planned.
pub(super) fn check_addresses(trial: &mut Trial<'_>, spec: &mut ServiceSpec) {
    let state = &trial.state;
    let own = state.service_by_name(&spec.name).map_or(&[][..], |live| &live.addresses);
    for asked in &mut spec.networks {
        let Some(network) = state.network_by_name(&asked.network) else { continue };
        asked.addresses.retain(|address| {
            let why = if !state.records(generation::COMPOSE) {
                "a controller is too old for that".to_owned()
            } else if spec.endpoint_mode == EndpointMode::Dnsrr {
                "with dnsrr it has no address of its own".to_owned()
            } else if state.is_free(network, *address) || own.iter().any(|held| held.address == *address) {
                return true;
            } else {
                format!("it is in use, or outside of the subnet of {}", asked.network)
            };
            trial.warnings.push(format!("service {} does not get the address {address}: {why}", spec.name));
            false
        });
    }
}

/// The ports of all services, and of those that deploys are about to create.
pub(super) fn ports_in_use(state: &State) -> impl Iterator<Item = &PublishedPort> {
    let coming = state.stacks().filter_map(|stack| stack.wanted()).flat_map(|content| &content.services);
    state
        .services()
        .map(|service| &service.spec)
        .chain(coming.map(|service| &service.spec))
        .flat_map(|spec| &spec.ports)
}

/// Publishes the ports without a number of the service `name`. One that exists keeps the numbers that it has, and gets no more.
pub(super) fn number_ports(
    trial: &mut Trial<'_>,
    content: &mut StackContent,
    name: &str,
    ports: &[v1::PublishedPort],
) -> Result<(), Status> {
    let Some(index) = content.services.iter().position(|service| service.spec.name == name) else {
        return Ok(());
    };
    let live = trial.state.service_by_name(name).cloned();
    for (number, port) in ports.iter().enumerate() {
        let asked =
            convert::port_from_wire(number, &v1::PublishedPort { published: 1, count: 0, ..port.clone() })
                .map_err(about("service", name))?;
        let of_stack = || content.services.iter().flat_map(|service| &service.spec.ports);
        let spec = &content.services[index].spec;
        let found = match &live {
            _ if spec.may_sleep() => Err("the service may sleep"),
            _ if is_internal(&trial.state, content, spec) => Err("all networks of the service are internal"),
            _ if number >= MAX_AUTOMATIC_PORTS => Err("the service has too many of them"),
            Some(live) => {
                let is_same = |old: &PublishedPort| {
                    AUTOMATIC_PORTS.contains(&old.published)
                        && *old == PublishedPort { published: old.published, ..asked }
                };
                live.spec
                    .ports
                    .iter()
                    .copied()
                    .find(|old| is_same(old) && !of_stack().any(|other| other.overlaps(old)))
                    .ok_or("the service was deployed without")
            }
            None => free_port(name, asked, &ports_in_use(&trial.state).chain(of_stack()).collect::<Vec<_>>())
                .ok_or("no number is free"),
        };
        match found {
            Ok(port) => {
                trial.new_ports.extend(live.is_none().then_some(port));
                trial.notes.push(format!("port {} of {name} is published as {port}", port.target));
                content.services[index].spec.ports.push(port);
            }
            Err(why) => {
                let warning = format!(
                    "{name}: a port without a number is not published, because {why}; write PUBLISHED:TARGET"
                );
                if trial.warnings.last() != Some(&warning) {
                    trial.warnings.push(warning);
                }
            }
        }
    }
    Ok(())
}

fn is_internal(state: &State, content: &StackContent, spec: &ServiceSpec) -> bool {
    let all = || {
        content
            .networks
            .iter()
            .map(|network| &network.spec)
            .chain(state.networks().map(|network| network.spec.as_ref()))
    };
    !spec.networks.is_empty()
        && spec.networks.iter().all(|on| all().any(|network| network.name == on.network && network.internal))
}

/// The search starts at a number that follows from the service's name, so that other deploys seldom take the one that a plan has shown.
fn free_port(service: &str, asked: PublishedPort, taken: &[&PublishedPort]) -> Option<PublishedPort> {
    let digest = Sha256::digest(service);
    let start = usize::from(u16::from_be_bytes([digest[0], digest[1]])) % AUTOMATIC_PORTS.len();
    let numbers = AUTOMATIC_PORTS.cycle().skip(start).take(AUTOMATIC_PORTS.len());
    numbers
        .map(|published| PublishedPort { published, ..asked })
        .find(|port| !taken.iter().any(|other| other.overlaps(port)))
}
