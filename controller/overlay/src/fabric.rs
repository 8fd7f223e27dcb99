//! The cluster's networks, as an agent is told of them.

use std::net::IpAddr;

use controller_api::convert::{spec, underlay};
use controller_core::network::fabric::{FabricDiff, FabricName, FabricNode, FabricService, FabricTask};
use controller_core::{Network, NetworkAddress, PublishedPort};
use proto::v1;

/// The changes of the cluster's networks, as a message for an agent.
pub fn fabric(diff: &FabricDiff) -> v1::Fabric {
    v1::Fabric {
        underlay: diff.underlay.as_ref().map(underlay::to_wire),
        nodes: diff.nodes.iter().map(node).collect(),
        removed_nodes: texts(&diff.removed_nodes),
        networks: diff.networks.iter().map(|network| fabric_network(network)).collect(),
        removed_networks: texts(&diff.removed_networks),
        services: diff.services.iter().map(service).collect(),
        removed_services: texts(&diff.removed_services),
        tasks: diff.tasks.iter().map(task).collect(),
        removed_tasks: texts(&diff.removed_tasks),
    }
}

fn texts<T: ToString>(ids: &[T]) -> Vec<String> {
    ids.iter().map(ToString::to_string).collect()
}

fn node(node: &FabricNode) -> v1::FabricNode {
    let address = |family: fn(&IpAddr) -> bool| {
        let mut addresses = node.addresses.iter().map(|held| held.address);
        addresses.find(family).map(|address| address.to_string()).unwrap_or_default()
    };
    v1::FabricNode {
        node_id: node.id.to_string(),
        number: node.number.into(),
        data_address: node.data_address.clone(),
        address: address(IpAddr::is_ipv4),
        tunnel_key: node.tunnel_key.clone(),
        ipv6_address: address(IpAddr::is_ipv6),
        public_address: node.public_address.map(|address| address.to_string()).unwrap_or_default(),
        api_port: node.api_port.into(),
        is_current: node.is_current,
        is_outbound_only: node.is_outbound_only,
        is_manager: node.is_manager,
        zone: node.zone.clone(),
    }
}

/// A network as a message for agents.
pub fn fabric_network(network: &Network) -> v1::FabricNetwork {
    let spec = &network.spec;
    v1::FabricNetwork {
        id: network.id.to_string(),
        name: spec.name.clone(),
        subnets: spec.pools.iter().map(|pool| pool.subnet.to_string()).collect(),
        internal: spec.internal,
        encrypted: spec.encrypted,
        mtu: spec.mtu,
        is_ingress: spec.is_ingress(),
        labels: spec.labels.clone().into_iter().collect(),
    }
}

fn ports(ports: &[PublishedPort]) -> Vec<v1::PublishedPort> {
    ports.iter().map(spec::port_to_wire).collect()
}

fn service(service: &FabricService) -> v1::FabricService {
    let name = |name: &FabricName| v1::FabricName {
        network_id: name.network.to_string(),
        addresses: name.addresses.iter().map(|held: &NetworkAddress| held.address.to_string()).collect(),
        aliases: name.aliases.clone(),
    };
    v1::FabricService {
        service_id: service.id.to_string(),
        name: service.name.clone(),
        names: service.names.iter().map(name).collect(),
        ports: ports(&service.ports),
        compose_name: service.compose_name.clone(),
        may_sleep: service.may_sleep,
        is_team: service.is_team,
        group: service.group.clone(),
    }
}

fn task(task: &FabricTask) -> v1::FabricTask {
    v1::FabricTask {
        task_id: task.id.to_string(),
        service_id: task.service.as_ref().map(ToString::to_string).unwrap_or_default(),
        slot: task.slot,
        node_id: task.node.to_string(),
        addresses: controller_api::convert::addresses(&task.addresses),
        ready: task.ready,
        ports: ports(&task.ports),
        names: task.names.clone(),
        hostname: task.hostname.clone(),
        is_starting: task.is_starting,
        is_draining: task.is_draining,
        awaits_port: task.awaits_port,
    }
}
