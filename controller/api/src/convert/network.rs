//! Networks and addresses on them, both ways.

use std::collections::BTreeMap;
use std::net::IpAddr;

use controller_core::{AddressPool, Network, NetworkAddress, NetworkSpec, SpecError, State, Subnet};
use proto::v1;

use super::broken;

/// Options of Docker's that mean something here.
const MTU: [&str; 2] = ["com.docker.network.driver.mtu", "mtu"];
const ENCRYPTED: &str = "encrypted";

/// Parses what a person asks for. The families that a range is to be chosen for are named by the caller.
///
/// # Errors
/// The first field that breaks a rule, as `spec.<path>`; ranges are judged by the core.
pub fn network_spec(spec: v1::NetworkSpec) -> Result<NetworkSpec, SpecError> {
    if !matches!(spec.driver.as_str(), "" | "overlay") {
        let rule = format!("{} is a driver of each host: a cluster's networks are overlay", spec.driver);
        return Err(broken("spec.driver", rule));
    }
    let pools = spec.pools.into_iter().enumerate();
    Ok(NetworkSpec {
        name: spec.name,
        pools: pools.map(|(index, pool)| self::pool(index, pool)).collect::<Result<_, _>>()?,
        internal: spec.internal,
        attachable: spec.attachable,
        encrypted: spec.options.get(ENCRYPTED).is_some_and(|value| value != "false"),
        mtu: mtu(&spec.options.iter().collect())?,
        labels: spec.labels.into_iter().collect(),
        options: spec.options.into_iter().collect(),
    })
}

fn mtu(options: &BTreeMap<&String, &String>) -> Result<u32, SpecError> {
    let given = options.iter().find(|(name, _)| MTU.contains(&name.as_str()));
    given.map_or(Ok(0), |(name, value)| {
        let wrong = |_| broken(format!("spec.options.{name}"), format!("{value:?} is not a number of bytes"));
        value.parse().map_err(wrong)
    })
}

fn pool(index: usize, pool: v1::AddressPool) -> Result<AddressPool, SpecError> {
    let field = |name: &str| format!("spec.pools[{index}].{name}");
    let range = |name: &str, text: &str| {
        text.parse::<Subnet>().map_err(|error| broken(field(name), error.to_string()))
    };
    let mut parsed = AddressPool::from(range("subnet", &pool.subnet)?);
    if !pool.gateway.is_empty() && pool.gateway.parse::<IpAddr>().ok() != Some(parsed.gateway()) {
        let rule = format!("is {} on every node, not {}", parsed.gateway(), pool.gateway);
        return Err(broken(field("gateway"), rule));
    }
    if !pool.range.is_empty() {
        parsed.range = Some(range("range", &pool.range)?);
    }
    for (name, address) in pool.reserved {
        let wrong = |_| broken(field("reserved"), format!("{address:?} is not an IP address"));
        let address = address.parse().map_err(wrong)?;
        parsed.reserved.insert(name, address);
    }
    Ok(parsed)
}

/// A network, with the services that are on it.
pub fn network(state: &State, network: &Network) -> v1::Network {
    let spec = &network.spec;
    let pool = |pool: &AddressPool| v1::AddressPool {
        subnet: pool.subnet.to_string(),
        gateway: pool.gateway().to_string(),
        range: pool.range.map(|range| range.to_string()).unwrap_or_default(),
        reserved: pool.reserved.iter().map(|(name, address)| (name.clone(), address.to_string())).collect(),
    };
    let has = |family: fn(&IpAddr) -> bool| spec.pools.iter().any(|pool| family(&pool.subnet.base()));
    let mut services: Vec<String> =
        state.services_on_network(&network.id).map(|service| service.spec.name.clone()).collect();
    services.sort();
    v1::Network {
        id: network.id.to_string(),
        spec: Some(v1::NetworkSpec {
            name: spec.name.clone(),
            driver: "overlay".to_owned(),
            pools: spec.pools.iter().map(pool).collect(),
            no_ipv4: !has(IpAddr::is_ipv4),
            ipv6: has(IpAddr::is_ipv6),
            internal: spec.internal,
            attachable: spec.attachable,
            labels: spec.labels.clone().into_iter().collect(),
            options: spec.options.clone().into_iter().collect(),
        }),
        created_at_ms: network.created_at.0,
        cluster: true,
        endpoints: Vec::new(),
        services,
        interface: String::new(),
    }
}

/// Addresses of one member.
pub fn addresses(held: &[NetworkAddress]) -> Vec<v1::NetworkAddress> {
    let one = |held: &NetworkAddress| v1::NetworkAddress {
        network_id: held.network.to_string(),
        address: held.address.to_string(),
    };
    held.iter().map(one).collect()
}
