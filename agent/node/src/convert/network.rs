//! Networks and endpoints on the wire turned into the engine's, and back. Only form is judged here; the engine judges
//! what is asked for.

use std::str::FromStr;

use agent_engine::network::spec::{
    AddressPool, Driver, EndpointInfo, EndpointSpec, NetworkInfo, NetworkSpec,
};
use proto::v1;

use super::{Invalid, invalid};

/// What a new network is to be.
///
/// # Errors
/// The field that breaks a rule.
pub fn spec(given: v1::NetworkSpec) -> Result<NetworkSpec, Invalid> {
    Ok(NetworkSpec {
        name: given.name,
        driver: match given.driver.as_str() {
            "" | "bridge" => Driver::Bridge,
            "macvlan" => Driver::Macvlan,
            "overlay" => Driver::Overlay,
            other => {
                let rule = format!("unknown driver {other:?}; use bridge, macvlan or overlay");
                return invalid("driver", rule);
            }
        },
        no_ipv4: given.no_ipv4,
        ipv6: given.ipv6,
        pools: given.pools.into_iter().map(pool).collect::<Result<_, _>>()?,
        internal: given.internal,
        attachable: given.attachable,
        labels: given.labels.into_iter().collect(),
        options: given.options.into_iter().collect(),
    })
}

fn pool(given: v1::AddressPool) -> Result<AddressPool, Invalid> {
    let reserved = |(name, text): (String, String)| Ok((name, address("reserved", &text)?));
    Ok(AddressPool {
        subnet: address("subnet", &given.subnet)?,
        gateway: optional("gateway", &given.gateway)?,
        range: optional("range", &given.range)?,
        reserved: given.reserved.into_iter().map(reserved).collect::<Result<_, _>>()?,
    })
}

/// How a container is to be on a network.
///
/// # Errors
/// The field that breaks a rule.
pub fn endpoint(given: v1::EndpointSpec) -> Result<EndpointSpec, Invalid> {
    if given.network.is_empty() {
        return invalid("network", "say which network");
    }
    Ok(EndpointSpec {
        network: given.network,
        aliases: given.aliases,
        ipv4: optional("ip", &given.ipv4)?,
        ipv6: optional("ip6", &given.ipv6)?,
        mac: if given.mac.is_empty() { None } else { Some(hardware(&given.mac)?) },
        links: Vec::new(),
        link_local: Vec::new(),
        gateway_priority: given.gateway_priority,
        options: given.options.into_iter().collect(),
    })
}

fn optional<A: FromStr>(field: &'static str, text: &str) -> Result<Option<A>, Invalid> {
    if text.is_empty() { Ok(None) } else { address(field, text).map(Some) }
}

fn address<A: FromStr>(field: &'static str, text: &str) -> Result<A, Invalid> {
    text.parse().or_else(|_| invalid(field, format!("{text:?} is not valid")))
}

/// Six bytes in hexadecimal digits, with colons or hyphens between them.
fn hardware(text: &str) -> Result<[u8; 6], Invalid> {
    let bytes: Option<Vec<u8>> = text
        .split([':', '-'])
        .map(|part| u8::from_str_radix(part, 16).ok().filter(|_| part.len() == 2))
        .collect();
    let bytes = bytes.and_then(|bytes| <[u8; 6]>::try_from(bytes).ok());
    bytes.map_or_else(|| invalid("mac-address", format!("{text:?} is not like 02:42:ac:11:00:02")), Ok)
}

/// A network as the wire shows it.
pub fn shown(network: NetworkInfo) -> v1::Network {
    let spec = network.spec;
    v1::Network {
        id: network.id,
        spec: Some(v1::NetworkSpec {
            name: spec.name,
            driver: spec.driver.name().to_owned(),
            pools: spec.pools.iter().map(shown_pool).collect(),
            no_ipv4: spec.no_ipv4,
            ipv6: spec.ipv6,
            internal: spec.internal,
            attachable: spec.attachable,
            labels: spec.labels.into_iter().collect(),
            options: spec.options.into_iter().collect(),
        }),
        created_at_ms: network.created_at_ms,
        cluster: spec.driver == Driver::Overlay,
        endpoints: network.endpoints.into_iter().map(shown_endpoint).collect(),
        services: Vec::new(),
        interface: network.interface.unwrap_or_default(),
    }
}

fn shown_pool(pool: &AddressPool) -> v1::AddressPool {
    v1::AddressPool {
        subnet: pool.subnet.to_string(),
        gateway: text(pool.gateway),
        range: text(pool.range),
        reserved: pool.reserved.iter().map(|(name, address)| (name.clone(), address.to_string())).collect(),
    }
}

fn shown_endpoint(endpoint: EndpointInfo) -> v1::Endpoint {
    v1::Endpoint {
        id: endpoint.id,
        network_id: endpoint.network,
        network_name: endpoint.network_name,
        container_id: endpoint.container,
        container_name: endpoint.container_name,
        interface: endpoint.interface,
        mac: endpoint.mac,
        ipv4: text(endpoint.ipv4),
        ipv6: text(endpoint.ipv6),
        gateway_ipv4: text(endpoint.gateway_ipv4),
        gateway_ipv6: text(endpoint.gateway_ipv6),
        names: endpoint.names,
        spec: None,
    }
}

fn text(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_survives_the_wire() {
        let given = v1::NetworkSpec {
            name: "app".into(),
            driver: "bridge".into(),
            pools: vec![v1::AddressPool {
                subnet: "10.5.0.0/16".into(),
                gateway: "10.5.0.9".into(),
                range: "10.5.7.0/24".into(),
                reserved: [("printer".to_owned(), "10.5.0.3".to_owned())].into(),
            }],
            ipv6: true,
            internal: true,
            ..v1::NetworkSpec::default()
        };
        let info = NetworkInfo {
            id: "a".repeat(64),
            spec: spec(given.clone()).unwrap(),
            created_at_ms: 1,
            endpoints: Vec::new(),
            interface: None,
        };
        assert_eq!(shown(info).spec, Some(given));
    }

    #[test]
    fn what_is_no_address_is_refused_by_field() {
        let with = |change: &dyn Fn(&mut v1::EndpointSpec)| {
            let mut given = v1::EndpointSpec { network: "app".into(), ..v1::EndpointSpec::default() };
            change(&mut given);
            endpoint(given).map_err(|error| error.field)
        };
        assert_eq!(with(&|given| given.ipv4 = "fd00::1".into()), Err("ip"));
        assert_eq!(with(&|given| given.ipv6 = "10.0.0.1".into()), Err("ip6"));
        assert_eq!(with(&|given| given.mac = "02:42:ac:11:00".into()), Err("mac-address"));
        assert_eq!(with(&|given| given.network.clear()), Err("network"));
        let mac = with(&|given| given.mac = "02-42-AC-11-00-02".into()).unwrap().mac;
        assert_eq!(mac, Some([2, 0x42, 0xac, 0x11, 0, 2]));
        let driver = v1::NetworkSpec { driver: "ipvlan".into(), ..v1::NetworkSpec::default() };
        assert_eq!(spec(driver).unwrap_err().field, "driver");
    }
}
