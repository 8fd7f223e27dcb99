//! What may be asked for of a network, and what is left to choose when it is made. Pure: what the host has is given.

use std::net::IpAddr;

use ipnet::{IpNet, Ipv6Net};

use super::error::NetworkError;
use super::options::Options;
use super::range::{first_host, free_ipv4, free_ipv6, overlap};
use super::spec::{AddressPool, Driver, NetworkSpec};

/// Names that stand for what is always there.
const ALWAYS: [&str; 4] = ["bridge", "host", "none", "default"];
const MAX_NAME: usize = 200;

/// Checks what was asked for and writes out what it leaves unsaid, except for ranges that are to be chosen.
///
/// # Errors
/// [`NetworkError::Rule`] with the rule that is broken.
pub(crate) fn complete(mut spec: NetworkSpec) -> Result<NetworkSpec, NetworkError> {
    check_name(&spec.name)?;
    let refused = |rule: String| Err(NetworkError::Rule { name: spec.name.clone(), rule });
    match spec.driver {
        Driver::Bridge | Driver::Macvlan => {}
        Driver::Host | Driver::None => {
            return refused("only one network of this driver is allowed, and it is predefined".to_owned());
        }
        Driver::Overlay => {
            return refused(
                "a cluster network must be created through a controller, not on a single host".to_owned(),
            );
        }
    }
    Options::parse(&spec)?;
    for is_ipv6 in [false, true] {
        if spec.pools.iter().filter(|pool| is_of(pool, is_ipv6)).count() > 1 {
            let family = if is_ipv6 { "IPv6" } else { "IPv4" };
            return refused(format!("it can have only one {family} subnet"));
        }
    }
    let has = |is_ipv6| spec.pools.iter().any(|pool| is_of(pool, is_ipv6));
    if spec.no_ipv4 && has(false) {
        return refused("it has an IPv4 subnet, but IPv4 is disabled".to_owned());
    }
    // Whoever names a range wants it used.
    spec.ipv6 |= has(true);
    if spec.no_ipv4 && !spec.ipv6 {
        return refused("IPv4 and IPv6 cannot both be disabled".to_owned());
    }
    let name = spec.name.clone();
    for pool in &mut spec.pools {
        complete_pool(pool).map_err(|rule| NetworkError::Rule { name: name.clone(), rule })?;
    }
    Ok(spec)
}

/// Chooses the ranges that were not asked for; `networks` are the ranges of others by name, `host` is what the host has
/// addresses or routes in.
///
/// # Errors
/// A range that another network has, or none is free.
pub(crate) fn choose_ranges(
    spec: &mut NetworkSpec,
    networks: &[(String, IpNet)],
    host: &[IpNet],
    own_ipv6: Ipv6Net,
) -> Result<(), NetworkError> {
    for pool in &spec.pools {
        if let Some((other, range)) = networks.iter().find(|(_, range)| overlap(*range, pool.subnet)) {
            return Err(NetworkError::Overlap {
                name: spec.name.clone(),
                subnet: pool.subnet,
                other: other.clone(),
                taken: *range,
            });
        }
    }
    let taken: Vec<IpNet> = networks.iter().map(|(_, range)| *range).chain(host.iter().copied()).collect();
    let has = |spec: &NetworkSpec, is_ipv6| spec.pools.iter().any(|pool| is_of(pool, is_ipv6));
    let full = |family| NetworkError::NoRange { name: spec.name.clone(), family };
    let mut chosen = Vec::new();
    if !spec.no_ipv4 && !has(spec, false) {
        chosen.push(free_ipv4(&taken).ok_or_else(|| full("IPv4"))?);
    }
    if spec.ipv6 && !has(spec, true) {
        chosen.push(free_ipv6(own_ipv6, &taken).ok_or_else(|| full("IPv6"))?);
    }
    for subnet in chosen {
        let gateway = Some(first_host(subnet));
        spec.pools.push(AddressPool { subnet, gateway, range: None, reserved: Default::default() });
    }
    spec.pools.sort_by_key(|pool| is_of(pool, true));
    Ok(())
}

/// Ranges of a network of the cluster, which does not know its hosts, that a host has other ways to. Single addresses are those
/// of its own interfaces and containers.
fn reached_elsewhere(spec: &NetworkSpec, host: &[IpNet]) -> Vec<(IpNet, IpNet)> {
    let ways = || host.iter().filter(|net| net.prefix_len() + 1 < net.max_prefix_len());
    let pools = spec.pools.iter().map(|pool| pool.subnet);
    pools.filter_map(|range| Some((range, *ways().find(|way| overlap(**way, range))?))).collect()
}

/// The same, in words.
pub(crate) fn overlaps(spec: &NetworkSpec, host: &[IpNet]) -> impl Iterator<Item = String> {
    reached_elsewhere(spec, host).into_iter().map(|(range, there)| {
        format!(
            "network {}: its range {range} overlaps {there}, to which this host already has a route, so containers may not reach \
             hosts there; recreate it with another --subnet, or start controllers with --network-pool",
            spec.name
        )
    })
}

fn check_name(name: &str) -> Result<(), NetworkError> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_.- ".contains(&byte);
    let begins_well = name.bytes().next().is_some_and(|byte| byte.is_ascii_alphanumeric());
    if ALWAYS.contains(&name) {
        return Err(NetworkError::Exists { name: name.to_owned() });
    }
    if begins_well && !name.ends_with(' ') && name.len() <= MAX_NAME && name.bytes().all(is_plain) {
        return Ok(());
    }
    Err(NetworkError::BadName { name: name.chars().take(80).collect() })
}

pub(super) fn is_of(pool: &AddressPool, ipv6: bool) -> bool {
    matches!(pool.subnet, IpNet::V6(_)) == ipv6
}

fn complete_pool(pool: &mut AddressPool) -> Result<(), String> {
    let subnet = pool.subnet;
    let address = subnet.addr();
    let longest = subnet.max_prefix_len() - 2;
    if subnet.trunc() != subnet {
        return Err(format!("subnet {subnet} has host bits set: did you mean {}?", subnet.trunc()));
    }
    if !(8..=longest).contains(&subnet.prefix_len()) {
        return Err(format!("the prefix of subnet {subnet} must have 8 to {longest} bits"));
    }
    let is_local = matches!(subnet, IpNet::V6(net) if net.addr().is_unicast_link_local());
    if address.is_loopback() || address.is_multicast() || address.is_unspecified() || is_local {
        return Err(format!("subnet {subnet} must be a unicast range"));
    }
    let gateway = pool.gateway.unwrap_or_else(|| first_host(subnet));
    if let Some(range) = pool.range
        && !subnet.contains(&range)
    {
        return Err(format!("range {range} is not within subnet {subnet}"));
    }
    let reserved = pool.reserved.iter().map(|(name, address)| (name.as_str(), *address));
    for (name, address) in reserved.chain([("the gateway", gateway)]) {
        if !is_usable(subnet, address) {
            return Err(format!("{address} of {name} is not a valid host address in subnet {subnet}"));
        }
    }
    pool.gateway = Some(gateway);
    Ok(())
}

/// Whether a host can have this address: in the subnet, and neither its first nor, in IPv4, its last one.
pub(crate) fn is_usable(subnet: IpNet, address: IpAddr) -> bool {
    let is_broadcast = address.is_ipv4() && address == subnet.broadcast();
    subnet.contains(&address) && address != subnet.network() && !is_broadcast
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::range::own_ipv6;

    fn spec(pools: &[&str]) -> NetworkSpec {
        let pool = |text: &&str| AddressPool {
            subnet: text.parse().unwrap(),
            gateway: None,
            range: None,
            reserved: Default::default(),
        };
        NetworkSpec { name: "n".into(), pools: pools.iter().map(pool).collect(), ..NetworkSpec::default() }
    }

    fn refused(change: impl FnOnce(&mut NetworkSpec)) -> String {
        let mut spec = spec(&["10.5.0.0/16"]);
        change(&mut spec);
        complete(spec).unwrap_err().to_string()
    }

    #[test]
    fn what_was_not_said_is_chosen() {
        let mut plain = complete(spec(&[])).unwrap();
        choose_ranges(&mut plain, &[], &[], own_ipv6("")).unwrap();
        assert_eq!(plain.pools[0].subnet.to_string(), "172.18.0.0/22");
        assert_eq!(plain.pools[0].gateway.unwrap().to_string(), "172.18.0.1");
        let mut both = complete(NetworkSpec { ipv6: true, ..spec(&["10.5.0.0/16"]) }).unwrap();
        choose_ranges(&mut both, &[], &[], own_ipv6("")).unwrap();
        assert_eq!(both.pools.len(), 2);
        assert!(is_of(&both.pools[1], true) && both.pools[1].gateway.is_some());
        let ipv6 = complete(spec(&["fd00:5::/64"])).unwrap();
        assert!(ipv6.ipv6, "a range of it was asked for");
        let others = [("web".to_owned(), "10.0.0.0/8".parse().unwrap())];
        let error = choose_ranges(&mut both, &others, &[], own_ipv6("")).unwrap_err().to_string();
        assert!(error.contains("10.5.0.0/16 overlaps 10.0.0.0/8 of network web"), "{error}");
    }

    #[test]
    fn a_range_that_a_host_reaches_elsewhere_is_noticed() {
        let nets = |texts: &[&str]| texts.iter().map(|text| text.parse().unwrap()).collect::<Vec<IpNet>>();
        let host = nets(&["10.64.0.7/32", "192.168.1.0/24", "10.65.0.0/16"]);
        assert_eq!(reached_elsewhere(&spec(&["10.64.0.0/16"]), &host), []);
        let found = reached_elsewhere(&spec(&["10.65.16.0/20"]), &host);
        assert_eq!(found, [(nets(&["10.65.16.0/20"])[0], host[2])]);
    }

    #[test]
    fn what_cannot_work_is_refused_with_the_reason() {
        assert!(refused(|spec| spec.name = "a/b".into()).contains("a/b"));
        assert!(refused(|spec| spec.name = "host".into()).contains("host"));
        assert!(refused(|spec| spec.driver = Driver::Host).contains("predefined"));
        assert!(refused(|spec| spec.no_ipv4 = true).contains("IPv4 is disabled"));
        assert!(refused(|spec| spec.pools.push(spec.pools[0].clone())).contains("only one IPv4 subnet"));
        let pool = |change: fn(&mut AddressPool)| refused(|spec| change(&mut spec.pools[0]));
        assert!(
            pool(|pool| pool.subnet = "10.5.0.1/16".parse().unwrap()).contains("did you mean 10.5.0.0/16?")
        );
        assert!(pool(|pool| pool.subnet = "10.5.0.0/31".parse().unwrap()).contains("8 to 30"));
        assert!(pool(|pool| pool.subnet = "127.0.0.0/16".parse().unwrap()).contains("unicast"));
        assert!(pool(|pool| pool.gateway = "10.6.0.1".parse().ok()).contains("10.6.0.1"));
        assert!(pool(|pool| pool.gateway = "10.5.255.255".parse().ok()).contains("10.5.255.255"));
        assert!(pool(|pool| pool.range = "10.6.0.0/24".parse().ok()).contains("10.6.0.0/24"));
    }
}
