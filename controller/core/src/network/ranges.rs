//! Ranges of addresses for networks that name none.

use core::net::{IpAddr, Ipv6Addr};

use crate::ids::ClusterId;
use crate::refusal::Refusal;
use crate::spec::{NetworkSpec, Subnet};
use crate::state::State;

/// The prefix length of a network, unless the cluster has another.
const SUBNET_SIZE: u8 = 20;

/// The prefix length of `ingress`, and of the largest network that a stack gets.
const LARGE_SUBNET_SIZE: u8 = 16;

/// What ranges are cut from, and how long they are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetworkPools {
    ipv4: Vec<Subnet>,
    ipv6: Vec<Subnet>,
}

impl NetworkPools {
    /// What is not given for a family is the default: 10.64.0.0/10 without the range that Kubernetes has for Services on most
    /// of its nodes (10.96.0.0/12), and a range of unique local addresses that no other
    /// cluster has (RFC 4193).
    #[must_use]
    pub fn new(given: &[Subnet], cluster: &ClusterId) -> Self {
        let (mut ipv4, mut ipv6): (Vec<_>, Vec<_>) = given.iter().partition(|pool| pool.base().is_ipv4());
        if ipv4.is_empty() {
            ipv4.extend(Subnet::new(IpAddr::from([10, 64, 0, 0]), 11));
            ipv4.extend(Subnet::new(IpAddr::from([10, 112, 0, 0]), 12));
        }
        if ipv6.is_empty() {
            ipv6.extend(Subnet::new(own_prefix(cluster).into(), 48));
        }
        Self { ipv4, ipv6 }
    }

    /// The IPv4 pools and the prefix length of networks: the cluster's own if it has them, or else this controller's.
    #[must_use]
    pub fn shown(&self, state: &State) -> (Vec<Subnet>, u8) {
        let chosen = state.cluster().map(|cluster| cluster.swarm.networks.clone()).unwrap_or_default();
        let size = u8::try_from(chosen.subnet_size).ok().filter(|size| *size > 0).unwrap_or(SUBNET_SIZE);
        (if chosen.address_pools.is_empty() { self.ipv4.clone() } else { chosen.address_pools }, size)
    }

    /// Gives a specification a free range of each of these families of which it has none.
    pub fn complete(
        &self,
        state: &State,
        spec: &mut NetworkSpec,
        ipv4: bool,
        ipv6: bool,
    ) -> Result<(), Refusal> {
        self.complete_for(state, spec, ipv4, ipv6, 0)
    }

    /// As [`Self::complete`], for a network that begins with this many tasks and services. Unless the cluster has a subnet
    /// size, it gets room for twice as many: an update, or a node that is down, holds two addresses for a replica.
    pub fn complete_for(
        &self,
        state: &State,
        spec: &mut NetworkSpec,
        ipv4: bool,
        ipv6: bool,
        members: u64,
    ) -> Result<(), Refusal> {
        let (chosen, size) = self.shown(state);
        let is_exact = state.cluster().is_some_and(|cluster| cluster.swarm.networks.subnet_size > 0);
        // Of a pool such as Swarm's 10.0.0.0/8 the default ranges come first: the hosts' own networks are rarely there.
        let is_inside =
            |own: &&Subnet| chosen.iter().any(|pool| pool.prefix() < own.prefix() && pool.overlaps(own));
        let ipv4_pools: Vec<Subnet> = self.ipv4.iter().filter(is_inside).chain(&chosen).copied().collect();
        // Everything is on the first network; the others may be many.
        let has_room = |length: &u8| 1 << (32 - length) > members.saturating_mul(2);
        let (length, share) = match spec.is_ingress() {
            true => (LARGE_SUBNET_SIZE, 1),
            false if is_exact => (size, 0),
            false => ((LARGE_SUBNET_SIZE..=size).rfind(has_room).unwrap_or(LARGE_SUBNET_SIZE), 4),
        };
        for (wanted, pools, length) in [(ipv4, &ipv4_pools, length), (ipv6, &self.ipv6, 64)] {
            let is_family = |other: &Subnet| {
                pools.first().map(|pool| pool.base().is_ipv4()) == Some(other.base().is_ipv4())
            };
            if !wanted || spec.pools.iter().any(|pool| is_family(&pool.subnet)) {
                continue;
            }
            let taken: Vec<_> =
                state.networks().flat_map(|network| &network.spec.pools).map(|pool| pool.subnet).collect();
            let parts = pools.iter().flat_map(|pool| pool.parts(length.max(pool.prefix() + share)));
            let Some(free) = parts.into_iter().find(|part| !taken.iter().any(|range| range.overlaps(part)))
            else {
                return Err(Refusal::PoolsExhausted { pools: pools.clone() });
            };
            spec.pools.push(free.into());
        }
        Ok(())
    }
}

/// fd, and 40 bits that follow from the id of the cluster (FNV-1a).
fn own_prefix(cluster: &ClusterId) -> Ipv6Addr {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01B3);
    let hash = cluster.as_str().bytes().fold(0xCBF2_9CE4_8422_2325, step);
    let bits = (0xFD_u128 << 40) | u128::from(hash >> 24);
    Ipv6Addr::from(bits << 80)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::network::INGRESS;
    use crate::{apply, command::Command, ids::Ids, time::Timestamp};

    fn create(
        state: &mut State,
        ids: &mut Ids,
        pools: &NetworkPools,
        name: &str,
    ) -> Result<Vec<String>, Refusal> {
        let mut spec = NetworkSpec { name: name.into(), ..NetworkSpec::default() };
        pools.complete(state, &mut spec, true, true)?;
        let ranges = spec.pools.iter().map(|pool| pool.subnet.to_string()).collect();
        apply(state, &Command::CreateNetwork { id: ids.network(), spec, at: Timestamp(0) });
        Ok(ranges)
    }

    #[test]
    fn networks_get_ranges_of_their_own() {
        let mut state = State::new();
        let mut ids = Ids::new(1);
        let pools = NetworkPools::new(&[], &ids.cluster());
        let ingress = create(&mut state, &mut ids, &pools, INGRESS).unwrap();
        assert_eq!(ingress[0], "10.64.0.0/16");
        assert!(ingress[1].starts_with("fd") && ingress[1].ends_with("::/64"), "{ingress:?}");
        assert_eq!(create(&mut state, &mut ids, &pools, "a").unwrap()[0], "10.65.0.0/20");
        assert_eq!(create(&mut state, &mut ids, &pools, "b").unwrap()[0], "10.65.16.0/20");
        assert_eq!(state.check(), []);
        let services: Subnet = "10.96.0.0/12".parse().unwrap();
        assert!(!pools.ipv4.iter().any(|pool| pool.overlaps(&services)));
    }

    #[test]
    fn a_network_with_many_members_gets_a_larger_range() {
        let pools = NetworkPools::new(&[], &Ids::new(1).cluster());
        let prefix = |members| {
            let mut spec = NetworkSpec::default();
            pools.complete_for(&State::new(), &mut spec, true, false, members).unwrap();
            spec.pools[0].subnet.prefix()
        };
        assert_eq!([10, 2_000, 3_000, 6_000, 1_000_000].map(prefix), [20, 20, 19, 18, 16]);
    }

    #[test]
    fn a_small_pool_is_shared_and_its_end_is_said() {
        let mut state = State::new();
        let mut ids = Ids::new(1);
        let pools = NetworkPools::new(&["192.168.8.0/24".parse().unwrap()], &ids.cluster());
        assert_eq!(create(&mut state, &mut ids, &pools, INGRESS).unwrap()[0], "192.168.8.0/25");
        for number in 8..16 {
            let range = create(&mut state, &mut ids, &pools, &format!("n{number}")).unwrap().swap_remove(0);
            assert_eq!(range, format!("192.168.8.{}/28", number * 16));
        }
        let error = create(&mut state, &mut ids, &pools, "more").unwrap_err().to_string();
        assert!(error.starts_with("no range of 192.168.8.0/24 is free"), "{error}");
    }
}
