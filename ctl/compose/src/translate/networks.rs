//! The stack's networks, and the names that a service has on them.

use proto::v1::{AddressPool, NetworkSpec, ServiceNetwork};

use super::Stack;
use super::keys::Keys;
use crate::node::Node;

/// `None` for a network that the stack only uses.
pub(super) fn network(keys: &Keys<'_>, stack: &Stack<'_>) -> Option<NetworkSpec> {
    let name = keys.text("name");
    if ["host", "none", "bridge"].contains(&name.as_str()) {
        keys.error(
            "name",
            format!("tasks cannot join a node's network {name}; use a network of the cluster"),
        );
    }
    if keys.flag("external") {
        for key in [
            "driver",
            "driver_opts",
            "ipam",
            "internal",
            "attachable",
            "enable_ipv4",
            "enable_ipv6",
            "labels",
        ] {
            keys.ignore(key, "an external network is used as it is; set this where the network is created");
        }
        return None;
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
            .filter(|option| applies(option, keys))
            .collect(),
    })
}

/// Options of a bridge mean nothing to an overlay.
fn applies((name, value): &(String, String), keys: &Keys<'_>) -> bool {
    match (name.strip_prefix("com.docker.network.bridge."), value.as_str()) {
        (None, _) => return true,
        (Some("enable_icc" | "enable_ip_masquerade"), "false" | "0") | (Some("host_binding_ipv4"), _) => keys.error(
            "driver_opts",
            format!("an overlay network cannot enforce {name}; remove it, and use separate or internal networks"),
        ),
        _ => keys.warning("driver_opts", format!("{name} is ignored, because the network is an overlay; remove it")),
    }
    false
}

pub(super) fn endpoints(name: &str, service: &Keys<'_>, stack: &Stack<'_>) -> Vec<ServiceNetwork> {
    let instead = match service.text("network_mode").as_str() {
        "host" => "publish its ports with mode: host",
        "none" => "put it alone on a network with internal: true",
        mode if mode.contains(':') => {
            "put both services on one network, and use the other's name in place of localhost"
        }
        _ => "remove it",
    };
    service.refuse(
        "network_mode",
        &format!("each task has its own addresses on the cluster's networks; {instead}"),
    );
    if service.has("container_name") {
        service.warning(
            "container_name",
            "only a network alias, because the cluster names containers; use the service's name",
        );
    }
    service.skip(&["links"]);
    if service.has("links") {
        service.warning(
            "links",
            "link names become network aliases that all services see; use aliases and depends_on",
        );
    }
    let mut names = vec![name.to_owned(), service.text("container_name"), service.text("hostname")];
    names.retain(|name| !name.is_empty() && !name.contains("{{"));
    let endpoint = |(network, keys): (&str, Keys<'_>)| {
        for key in ["ipv4_address", "ipv6_address", "link_local_ips", "mac_address"] {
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
        let mut seen = std::collections::BTreeSet::new();
        aliases.retain(|alias| seen.insert(alias.clone()));
        ServiceNetwork { network: stack.name_of("networks", network), aliases }
    };
    service.named("networks").into_iter().map(endpoint).collect()
}

/// The names under which services on `network` link to `name`.
fn link_names(name: &str, network: &str, stack: &Stack<'_>) -> Vec<String> {
    let services = stack.project.model.entries_of("services").map(|(_, service)| service);
    let near = services.filter(|service| service.find(&["networks", network]).is_some());
    let links = near.flat_map(|service| service.items_of("links")).filter_map(Node::text);
    links.filter_map(|link| link.strip_prefix(name)?.strip_prefix(':')).map(str::to_owned).collect()
}
