//! The services of teams and their groups, for the packet filter and the DNS server.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use agent_engine::network::teams::{GroupMember, Teams};
use proto::v1::FabricService;

use super::{Known, addresses, subnets};

impl Known {
    /// Whom the tasks of the node `own` may reach.
    pub(in crate::fabric) fn teams(&self, own: &str) -> Teams {
        let of_teams = self.services.values().filter(|service| service.is_team);
        let groups: BTreeSet<&String> = of_teams.map(|service| &service.group).collect();
        let mut teams = Teams::default();
        if groups.is_empty() {
            return teams;
        }
        if let Some(ingress) = self.networks().find(|network| network.is_ingress) {
            teams.network.clone_from(&ingress.id);
            teams.subnets = subnets(ingress);
        }
        let numbers: BTreeMap<&String, u32> = groups.into_iter().zip(1..).collect();
        for (id, service) in &self.services {
            let Some(&group) = numbers.get(&service.group) else { continue };
            let name = service.name.to_ascii_lowercase();
            let addresses = self.addresses_on(service, &teams.network);
            teams
                .services
                .insert(id.clone(), GroupMember { name, group, is_team: service.is_team, addresses });
        }
        for task in self.tasks.values().filter(|task| task.node_id == own) {
            let member = teams.services.get(&task.service_id);
            for (network, address) in addresses(&task.addresses) {
                teams.local_tasks.extend(member.map(|_| (address, task.service_id.clone())));
                if *network == teams.network && !member.is_some_and(|member| member.is_team) {
                    teams.unrestricted.insert(address);
                }
            }
        }
        teams
    }

    fn addresses_on(&self, service: &FabricService, network: &str) -> Vec<IpAddr> {
        let names = service.names.iter().filter(|name| name.network_id == network);
        let own = names.flat_map(|name| &name.addresses).filter_map(|address| address.parse().ok());
        let of_tasks = self.tasks_of(&service.service_id).flat_map(|task| addresses(&task.addresses));
        own.chain(of_tasks.filter(|(on, _)| *on == network).map(|(_, address)| address)).collect()
    }

    /// What has to be kept of the teams' services if they are removed: their tasks run on for their grace period.
    pub(in crate::fabric) fn tombstones(&self) -> Vec<FabricService> {
        let tombstone = |service: &FabricService| FabricService {
            service_id: service.service_id.clone(),
            is_team: true,
            group: service.group.clone(),
            ..FabricService::default()
        };
        self.services.values().filter(|service| service.is_team).map(tombstone).collect()
    }

    /// Keeps those of earlier [`Self::tombstones`] whose services are gone and still have tasks.
    pub(in crate::fabric) fn keep_tombstones(&mut self, tombstones: Vec<FabricService>) {
        for tombstone in tombstones {
            let id = tombstone.service_id.clone();
            if self.tasks_of(&id).next().is_some() {
                self.services.entry(id).or_insert(tombstone);
            } else if self.services.get(&id) == Some(&tombstone) {
                self.services.remove(&id);
            }
        }
    }
}
