//! Giving addresses out. Who has which one is written in the nodes, services and tasks themselves; what is free
//! follows from that.

use core::net::IpAddr;

use crate::{
    ids::NetworkId,
    object::{Network, NetworkAddress, TaskSpec},
    spec::{AddressPool, Subnet, subnet},
    state::State,
};

impl State {
    /// The networks of what runs `spec`, the one that its default route is by first. None while the cluster has none.
    #[must_use]
    pub fn networks_of(&self, spec: &TaskSpec) -> Vec<NetworkId> {
        if spec.options.joins_networks() {
            self.networks_or_default(spec.networks.clone())
        } else {
            Vec::new()
        }
    }

    /// These networks, or `ingress` where none is named.
    pub(crate) fn networks_or_default(&self, networks: Vec<NetworkId>) -> Vec<NetworkId> {
        if networks.is_empty() { self.index.ingress().into_iter().collect() } else { networks }
    }

    /// The range of a network that shares an address with this one.
    #[must_use]
    pub fn range_conflict(&self, range: &Subnet) -> Option<(Subnet, &Network)> {
        let ranges = self
            .networks()
            .flat_map(|network| network.spec.pools.iter().map(move |pool| (pool.subnet, network)));
        ranges.map(|(taken, network)| (taken, network.as_ref())).find(|(taken, _)| taken.overlaps(range))
    }

    /// How many more members a network has addresses for; not counted beyond `most`.
    pub(crate) fn free_addresses(&self, network: &NetworkId, most: usize) -> usize {
        let Some(network) = self.networks.get(network) else { return 0 };
        let free = |pool: &AddressPool| {
            let (first, last) = pool.members();
            self.index.held.count_free(network.id, first, last, most)
        };
        network.spec.pools.iter().map(free).min().unwrap_or(0)
    }

    /// Addresses for a new member of these networks: one of each pool of each. None when one of them is full.
    ///
    /// Nobody has them until they are written into an object.
    pub(crate) fn take_addresses(&mut self, networks: &[NetworkId]) -> Option<Vec<NetworkAddress>> {
        let mut taken = Vec::new();
        let mut moved = Vec::new();
        for id in networks {
            let mut network = Network::clone(self.networks.get(id)?);
            for (pool, next) in network.spec.pools.iter().zip(&mut network.next) {
                let address = self.free_address(*id, pool, *next)?;
                *next = subnet::next(address);
                taken.push(NetworkAddress { network: *id, address });
            }
            moved.push(network);
        }
        for network in moved {
            // Where the next search begins is nobody's business: nothing is touched.
            self.networks.insert_mut(network.id, network.into());
        }
        Some(taken)
    }

    /// The same, but none that a service of the container's stack is about to get as its fixed address.
    pub(crate) fn take_addresses_for(
        &mut self,
        container: &crate::ContainerSpec,
        networks: &[NetworkId],
    ) -> Option<Vec<NetworkAddress>> {
        let coming = self
            .stack_of(container)
            .and_then(|stack| stack.wanted())
            .into_iter()
            .flat_map(|content| &content.services);
        let fixed: Vec<IpAddr> = coming
            .flat_map(|service| &service.spec.networks)
            .flat_map(|network| network.addresses.iter().copied())
            .collect();
        // Each attempt continues after the addresses of the one before.
        let mut attempts = (0..=fixed.len()).map_while(|_| self.take_addresses(networks));
        attempts.find(|taken| !taken.iter().any(|held| fixed.contains(&held.address)))
    }

    /// Whether a member of a network may have this address, and nobody has.
    #[must_use]
    pub fn is_free(&self, network: &Network, address: IpAddr) -> bool {
        let offers = |pool: &AddressPool| {
            pool.subnet.contains(address) && pool.gateway() < address && address < pool.subnet.last()
        };
        network.spec.pools.iter().any(offers)
            && !self.index.held.contains(&NetworkAddress { network: network.id, address })
    }

    /// Gives out addresses from the other half of each pool from now on. In a restored State, the next ones are those that
    /// tasks have got since the backup, and their nodes have yet to say so.
    pub(crate) fn skip_next_addresses(&mut self) {
        for known in self.networks.values().cloned().collect::<Vec<_>>() {
            let mut network = Network::clone(&known);
            for (pool, next) in network.spec.pools.iter().zip(&mut network.next) {
                let (first, last) = pool.members();
                *next = subnet::opposite(*next, first, last);
            }
            self.networks.insert_mut(network.id, network.into());
        }
    }

    /// The first free one from `next` on, and then from the beginning.
    fn free_address(&self, network: NetworkId, pool: &AddressPool, next: IpAddr) -> Option<IpAddr> {
        let (first, last) = pool.members();
        let held = &self.index.held;
        held.first_free(network, next.max(first), last).or_else(|| held.first_free(network, first, last))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{apply, command::Command, ids::Ids, spec::NetworkSpec, time::Timestamp};

    #[test]
    fn the_last_of_65000_addresses_is_found_as_fast_as_the_first() {
        let mut state = State::new();
        let id = Ids::new(1).network();
        let pools = vec!["10.64.0.0/16".parse::<Subnet>().unwrap().into()];
        let spec = NetworkSpec { name: "wide".into(), pools, ..NetworkSpec::default() };
        apply(&mut state, &Command::CreateNetwork { id, spec, at: Timestamp(0) });
        let mut taken = Vec::new();
        while let Some(addresses) = state.take_addresses(&[id]) {
            state.index.held.hold(&addresses[0]);
            taken.extend(addresses);
        }
        assert_eq!(taken.len(), 65_533, "all but the network's name, its gateway and the last one");
        assert_eq!(state.index.held.runs(), 1, "what is looked at does not grow with what is taken");
        for free in [&taken[40_000], &taken[5], &taken[65_532]] {
            state.index.held.release(free);
            assert_eq!(state.free_addresses(&id, 9), 1);
            assert_eq!(state.take_addresses(&[id]).unwrap(), [*free]);
            state.index.held.hold(free);
        }
    }
}
