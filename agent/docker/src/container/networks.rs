//! A container's network endpoints in Docker's JSON.

use agent_engine::isolation::NetworkMode;
use agent_engine::network::spec::{EndpointInfo, EndpointSpec};
use agent_engine::{Container, Engine};
use serde_json::{Map, Value, json};

use crate::verbatim;

/// `HostConfig.NetworkMode`: `host`, `none`, `container:NAME`, or the name of the container's first network.
pub(super) fn mode(container: &Container) -> String {
    match &container.config.isolation.namespaces.network {
        NetworkMode::Bridge => container
            .endpoints
            .first()
            .map_or_else(|| "bridge".to_owned(), |first| first.network_name.clone()),
        NetworkMode::None => "none".to_owned(),
        NetworkMode::Host => "host".to_owned(),
        NetworkMode::Container(other) => format!("container:{other}"),
    }
}

/// `NetworkSettings.Networks`: each by its name.
pub(super) fn all(engine: &Engine, container: &Container) -> Value {
    if matches!(container.config.isolation.namespaces.network, NetworkMode::Host | NetworkMode::None)
        && !container.config.verbatim.contains_key(verbatim::NETWORK_DISABLED)
    {
        let name = mode(container);
        let network = engine.network(&name).ok().filter(|_| container.started_at_ms.is_some());
        let mut fields = unconnected();
        fields.insert("NetworkID".to_owned(), json!(network.map(|network| network.id).unwrap_or_default()));
        if container.state.is_alive() {
            fields.insert("EndpointID".to_owned(), json!(container.id));
        }
        for field in ["IPAMConfig", "Links", "Aliases", "DriverOpts", "DNSNames"] {
            fields.insert(field.to_owned(), Value::Null);
        }
        return json!({ name: fields });
    }
    let one = |endpoint: &EndpointInfo| {
        (endpoint.network_name.clone(), Value::Object(endpoint_settings(container, endpoint)))
    };
    Value::Object(container.endpoints.iter().map(one).collect())
}

/// The endpoint on the default bridge, which older clients read directly from `NetworkSettings`.
pub(super) fn legacy(container: &Container) -> Map<String, Value> {
    const NAMES: [&str; 8] = [
        "EndpointID",
        "Gateway",
        "GlobalIPv6Address",
        "GlobalIPv6PrefixLen",
        "IPAddress",
        "IPPrefixLen",
        "IPv6Gateway",
        "MacAddress",
    ];
    let default = container.endpoints.iter().find(|endpoint| endpoint.network_name == "bridge");
    let mut fields =
        default.map(|endpoint| endpoint_settings(container, endpoint)).unwrap_or_else(unconnected);
    fields.retain(|name, _| NAMES.contains(&name.as_str()));
    fields
}

fn unconnected() -> Map<String, Value> {
    let texts = ["EndpointID", "Gateway", "GlobalIPv6Address", "IPAddress", "IPv6Gateway", "MacAddress"];
    let numbers = ["GlobalIPv6PrefixLen", "IPPrefixLen"].map(|name| (name.to_owned(), json!(0)));
    texts.map(|name| (name.to_owned(), json!(""))).into_iter().chain(numbers).collect()
}

fn endpoint_settings(container: &Container, endpoint: &EndpointInfo) -> Map<String, Value> {
    let config = &container.config;
    let asked =
        config.networks.iter().find(|spec| spec.network == endpoint.network).cloned().unwrap_or_default();
    let text = |address: Option<String>| json!(address.unwrap_or_default());
    let links: Vec<String> = asked.links.iter().map(|(other, alias)| format!("{other}:{alias}")).collect();
    let live = endpoint.is_live();
    let fields = [
        ("IPAMConfig", addresses(&asked)),
        ("Links", if links.is_empty() { Value::Null } else { json!(links) }),
        ("Aliases", if asked.aliases.is_empty() { Value::Null } else { json!(asked.aliases) }),
        ("MacAddress", json!(endpoint.mac)),
        ("DriverOpts", if asked.options.is_empty() { Value::Null } else { json!(asked.options) }),
        ("GwPriority", json!(asked.gateway_priority)),
        ("NetworkID", json!(if container.started_at_ms.is_some() { endpoint.network.as_str() } else { "" })),
        ("EndpointID", json!(if live { endpoint.id.as_str() } else { "" })),
        ("Gateway", text(endpoint.gateway_ipv4.map(|address| address.to_string()))),
        ("IPAddress", text(endpoint.ipv4.map(|address| address.addr().to_string()))),
        ("IPPrefixLen", json!(endpoint.ipv4.map_or(0, |address| address.prefix_len()))),
        ("IPv6Gateway", text(endpoint.gateway_ipv6.map(|address| address.to_string()))),
        ("GlobalIPv6Address", text(endpoint.ipv6.map(|address| address.addr().to_string()))),
        ("GlobalIPv6PrefixLen", json!(endpoint.ipv6.map_or(0, |address| address.prefix_len()))),
        ("DNSNames", json!(endpoint.names)),
    ];
    fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// `IPAMConfig`: the static addresses that were requested.
fn addresses(asked: &EndpointSpec) -> Value {
    let mut fields = Map::new();
    if let Some(address) = asked.ipv4 {
        fields.insert("IPv4Address".to_owned(), json!(address));
    }
    if let Some(address) = asked.ipv6 {
        fields.insert("IPv6Address".to_owned(), json!(address));
    }
    if !asked.link_local.is_empty() {
        fields.insert("LinkLocalIPs".to_owned(), json!(asked.link_local));
    }
    if fields.is_empty() { Value::Null } else { Value::Object(fields) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fixed_addresses_are_told_and_others_are_not() {
        let fixed = EndpointSpec { ipv4: Some([10, 5, 0, 7].into()), ..EndpointSpec::default() };
        assert_eq!(addresses(&fixed), json!({ "IPv4Address": "10.5.0.7" }));
        assert_eq!(addresses(&EndpointSpec::default()), Value::Null);
        assert_eq!(unconnected().len(), 8);
    }
}
