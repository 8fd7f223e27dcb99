//! The stack's networks, and the names that a service has on them.

use std::collections::BTreeSet;
use std::net::IpAddr;

use container_spec::isolation::NetworkMode;
use proto::v1::{AddressPool, NetworkSpec, ServiceNetwork};

use super::Stack;
use super::keys::Keys;
use crate::node::Node;

/// The networks that every node has. Naming one as an external network is the same as `network_mode`.
const NODE_NETWORKS: [&str; 3] = ["host", "none", "bridge"];

/// `None` for a network that the stack only uses.
pub(super) fn network(keys: &Keys<'_>, stack: &Stack<'_>) -> Option<NetworkSpec> {
    let name = keys.text("name");
    if keys.flag("external") {
        keys.skip(&[
            "driver",
            "driver_opts",
            "ipam",
            "internal",
            "attachable",
            "enable_ipv4",
            "enable_ipv6",
            "labels",
        ]);
        return None;
    }
    if NODE_NETWORKS.contains(&name.as_str()) {
        keys.error(
            "name",
            format!("{name} is a network that each node has; add external: true, or choose another name"),
        );
    }
    if !["", "bridge", "overlay"].contains(&keys.text("driver").as_str()) {
        keys.error("driver", "services can only join overlay networks; remove it");
    }
    let ipam = keys.object("ipam");
    if !["", "default"].contains(&ipam.text("driver").as_str()) {
        ipam.error("driver", "the cluster assigns addresses itself; remove it");
    }
    ipam.ignore("options", "the cluster assigns addresses itself; remove it");
    let pool = |keys: &Keys<'_>| AddressPool {
        subnet: keys.text("subnet"),
        gateway: keys.text("gateway"),
        range: keys.text("ip_range"),
        reserved: keys.pairs("aux_addresses"),
    };
    Some(NetworkSpec {
        name,
        driver: "overlay".to_owned(),
        pools: ipam.objects("config").iter().map(pool).collect(),
        no_ipv4: keys.maybe_flag("enable_ipv4") == Some(false),
        ipv6: keys.flag("enable_ipv6"),
        internal: keys.flag("internal"),
        attachable: keys.flag("attachable"),
        labels: stack.labels(keys),
        options: keys
            .pairs::<Vec<_>>("driver_opts")
            .into_iter()
            .filter(|(name, value)| applies(name, value, keys))
            .collect(),
    })
}

/// Options of a bridge mean nothing to an overlay.
fn applies(name: &str, value: &str, keys: &Keys<'_>) -> bool {
    match (name.strip_prefix("com.docker.network.bridge."), value) {
        (None, _) => return true,
        (Some("enable_icc" | "enable_ip_masquerade"), "false" | "0") | (Some("host_binding_ipv4"), _) => keys.error(
            "driver_opts",
            format!("an overlay network cannot enforce {name}; remove it, and use separate or internal networks"),
        ),
        _ => keys.warning("driver_opts", "the options of a bridge are ignored, because the network is an overlay"),
    }
    false
}

/// From `network_mode`, or from the external network `host` or `none`, as files for Swarm have it.
pub(super) fn mode(service: &Keys<'_>, stack: &Stack<'_>) -> NetworkMode {
    let networks = service.names("networks");
    let mut names = networks.iter().map(|network| stack.name_of("networks", network));
    let exclusive = names.find(|name| name == "host" || name == "none");
    if let Some(name) = exclusive.as_ref().filter(|_| networks.len() > 1) {
        service.error(
            "networks",
            format!("the network {name} cannot be combined with others; keep one of them"),
        );
    }
    if let Some(owner) = stack.joined(service, "network_mode") {
        return NetworkMode::Container(owner);
    }
    match exclusive.unwrap_or_else(|| service.text("network_mode")).as_str() {
        "" | "bridge" | "default" => {}
        "host" => return NetworkMode::Host,
        "none" => return NetworkMode::None,
        _ => service.error(
            "network_mode",
            "expected host, none, bridge or service:NAME; name other networks under networks",
        ),
    }
    NetworkMode::Bridge
}

/// Whether the service's first network has IPv6, or is external and so may have it.
pub(super) fn has_ipv6(service: &Keys<'_>, stack: &Stack<'_>) -> bool {
    let first =
        service.names("networks").first().and_then(|name| stack.project.model.find(&["networks", name]));
    first.is_some_and(|network| network.has("enable_ipv6") || network.has("external"))
}

pub(super) fn endpoints(name: &str, service: &Keys<'_>, stack: &Stack<'_>) -> Vec<ServiceNetwork> {
    // They become aliases of the services that they name.
    service.skip(&["links"]);
    let mut names = vec![name.to_owned(), service.text("container_name"), service.text("hostname")];
    names.retain(|name| !name.is_empty() && !name.contains("{{"));
    let endpoint = |(network, keys): (&str, Keys<'_>)| {
        let address = |key| match keys.text(key) {
            text if text.parse::<IpAddr>().is_ok() => Some(text),
            _ => {
                keys.ignore(key, "it is not an IP address");
                None
            }
        };
        let addresses = ["ipv4_address", "ipv6_address"].into_iter().filter_map(address).collect();
        for key in ["link_local_ips", "mac_address"] {
            keys.refuse(
                key,
                "tasks get their addresses from the cluster; remove it, and use the service's name",
            );
        }
        keys.refuse("interface_name", "the cluster names the interfaces of tasks; remove it");
        for key in ["priority", "gw_priority", "driver_opts"] {
            keys.ignore(key, "tasks have no settings for each network; remove it");
        }
        let mut aliases = [names.clone(), keys.texts("aliases"), link_names(name, network, stack)].concat();
        let mut seen = BTreeSet::new();
        aliases.retain(|alias| seen.insert(alias.clone()));
        ServiceNetwork { network: stack.name_of("networks", network), aliases, addresses }
    };
    let endpoints = service.named("networks").into_iter().map(endpoint);
    endpoints.filter(|endpoint| !NODE_NETWORKS.contains(&endpoint.network.as_str())).collect()
}

/// The names under which services on `network` link to `name`.
fn link_names(name: &str, network: &str, stack: &Stack<'_>) -> Vec<String> {
    let services = stack.project.model.entries_of("services").map(|(_, service)| service);
    let near = services.filter(|service| service.find(&["networks", network]).is_some());
    let links = near.flat_map(|service| service.items_of("links")).filter_map(Node::text);
    links.filter_map(|link| link.strip_prefix(name)?.strip_prefix(':')).map(str::to_owned).collect()
}
