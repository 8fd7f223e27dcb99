//! Invariants of networks, addresses and published ports.

use std::collections::{BTreeMap, BTreeSet};

use crate::check::{Found, Violation};
use crate::network::apply::resolve as resolve_networks;
use crate::object::NetworkAddress;
use crate::spec::{EndpointMode, PublishedPort};
use crate::state::{EVERYWHERE, State, ports_held};

pub(super) fn check(state: &State, found: &mut Found) {
    for rule in [ranges, members, numbers, mesh_ports, host_ports, services, tasks] {
        rule(state, found);
    }
}

fn ranges(state: &State, found: &mut Found) {
    let mut ranges: Vec<_> = state
        .networks()
        .flat_map(|network| network.spec.pools.iter().map(|pool| (pool.subnet, &network.spec.name)))
        .collect();
    ranges.sort_unstable();
    for pair in ranges.windows(2).filter(|pair| pair[0].0.overlaps(&pair[1].0)) {
        let subject = format!("{} of {} and {} of {}", pair[0].0, pair[0].1, pair[1].0, pair[1].1);
        found.push(Violation { rule: "no two networks share an address", subject });
    }
}

/// Everybody who has an address, with what to call them.
fn holders(state: &State) -> impl Iterator<Item = (NetworkAddress, String)> + '_ {
    let of = |held: &[NetworkAddress], name: String| {
        held.iter().map(|held| (*held, name.clone())).collect::<Vec<_>>()
    };
    let nodes = state.nodes().flat_map(move |node| of(&node.addresses, format!("node {}", node.name)));
    let services = state
        .services()
        .flat_map(move |service| of(&service.addresses, format!("service {}", service.spec.name)));
    let tasks = state.tasks().flat_map(move |task| of(task.held_addresses(), format!("task {}", task.id)));
    let reserved = state.networks().flat_map(|network| {
        network
            .reserved()
            .map(|held| (held, format!("a reserved one of {}", network.spec.name)))
            .collect::<Vec<_>>()
    });
    let containers = state
        .containers
        .values()
        .flat_map(move |container| of(&container.addresses, format!("container {}", container.container)));
    reserved.chain(containers).chain(nodes).chain(services).chain(tasks)
}

fn members(state: &State, found: &mut Found) {
    let mut known: BTreeMap<NetworkAddress, String> = BTreeMap::new();
    for (held, name) in holders(state) {
        let pools = state.network(&held.network).map(|network| &network.spec.pools);
        if !pools.is_some_and(|pools| pools.iter().any(|pool| pool.subnet.contains(held.address))) {
            let subject = format!("{} of {name}", held.address);
            found.push(Violation { rule: "an address is one of its network", subject });
        }
        if let Some(other) = known.get(&held) {
            let subject = format!("{} is that of {other} and of {name}", held.address);
            found.push(Violation { rule: "an address belongs to one member", subject });
        }
        known.insert(held, name);
    }
}

fn numbers(state: &State, found: &mut Found) {
    let mut known = BTreeSet::new();
    for node in state.nodes().filter(|node| node.number != 0 && !known.insert(node.number)) {
        let subject = format!("{} of node {}", node.number, node.name);
        found.push(Violation { rule: "a number belongs to one node", subject });
    }
}

fn mesh_ports(state: &State, found: &mut Found) {
    let mut ports: Vec<(PublishedPort, &str)> = state
        .services()
        .flat_map(|service| ports_held(service).map(|port| (port, service.spec.name.as_str())))
        .collect();
    ports.sort_unstable();
    // By their first port: what overlaps with any earlier one overlaps with the one that reaches furthest.
    let mut furthest: BTreeMap<(_, &str), PublishedPort> = BTreeMap::new();
    for (port, service) in ports {
        let taken = |((_, other), held): (&(_, &str), &PublishedPort)| {
            *other != service && held.overlaps(&port) && (held.is_mesh() || port.is_mesh())
        };
        if furthest.iter().any(taken) {
            let subject = format!("port {port} of {service}");
            found.push(Violation { rule: "a port that every node serves belongs to one service", subject });
        }
        furthest.retain(|_, held| held.protocol == port.protocol && held.last() >= port.published);
        let known = furthest.entry((port.mode, service)).or_insert(port);
        if known.last() < port.last() {
            *known = port;
        }
    }
}

fn host_ports(state: &State, found: &mut Found) {
    for node in state.nodes() {
        let mut ports: Vec<PublishedPort> = state.host_ports(&node.id, None).collect();
        ports.sort_unstable();
        for pair in ports.windows(2).filter(|pair| pair[0].overlaps(&pair[1])) {
            let subject = format!("{} on {}", pair[1], node.name);
            found.push(Violation { rule: "a port of a node belongs to one task", subject });
        }
    }
}

fn services(state: &State, found: &mut Found) {
    for service in state.services() {
        let name = &service.spec.name;
        let mut places = state.index.places(service);
        places.remove(&EVERYWHERE);
        let stray = service.addresses.iter().find(|held| !places.contains(&held.network));
        if stray.is_some()
            || service.spec.endpoint_mode == EndpointMode::Dnsrr && !service.addresses.is_empty()
        {
            let subject = format!("{:?} of service {name}", service.addresses);
            found.push(Violation { rule: "a service has addresses where its tasks may be", subject });
        }
        let asked = resolve_networks(state, &mut service.spec.clone());
        if service.spec.options.joins_networks()
            && state.networks_of(&service.template)
                != state.networks_or_default(asked.clone().unwrap_or_default())
        {
            let subject = format!("service {name}: {asked:?}, {:?}", service.template.networks);
            found.push(Violation {
                rule: "new tasks are on the networks that the specification names",
                subject,
            });
        }
    }
}

fn tasks(state: &State, found: &mut Found) {
    for task in state.tasks().filter(|task| task.holds_resources()) {
        let mut on: Vec<_> = task.addresses.iter().map(|held| held.network).collect();
        on.dedup();
        // One that was placed before there was any network has no address.
        if on != state.networks_of(&task.spec) && !(on.is_empty() && task.spec.networks.is_empty()) {
            let subject = format!("task {}: {:?}", task.id, task.addresses);
            found.push(Violation { rule: "a task has an address on each of its networks", subject });
        }
    }
}
