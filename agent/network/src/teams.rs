//! Who reaches and resolves whom on the ingress network, which all services share. The packet filter and the DNS server
//! both follow this. Each host judges only what its own containers ask for.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;

/// The default is for a cluster without teams, and restricts nobody.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Teams {
    /// The ID of the ingress network.
    pub network: String,
    /// Its ranges.
    pub subnets: Vec<IpNet>,
    /// The addresses of this host's containers that are no team's. Unknown addresses are restricted.
    pub unrestricted: BTreeSet<IpAddr>,
    /// The services of teams and all others of their groups, by ID.
    pub services: BTreeMap<String, GroupMember>,
    /// The addresses of this host's tasks of those services, on all networks, each with its service's ID.
    pub local_tasks: BTreeMap<IpAddr, String>,
}

/// A service of a team, or of a stack that has one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupMember {
    /// In lower case.
    pub name: String,
    /// The same for services that reach each other.
    pub group: u32,
    /// Its tasks reach only its group.
    pub is_team: bool,
    /// Its virtual addresses and those of all its tasks, on the ingress network.
    pub addresses: Vec<IpAddr>,
}

impl Teams {
    /// The service of this host's task with this address.
    pub(crate) fn at(&self, address: IpAddr) -> Option<&GroupMember> {
        self.services.get(self.local_tasks.get(&address)?)
    }
}

/// Whether `asker` resolves a name that `owner` has on the ingress network. Others resolve a team's service only by its
/// own name: with an alias or a host name it could take their connections.
pub(crate) fn resolves(asker: Option<&GroupMember>, owner: Option<&GroupMember>, name: &str) -> bool {
    match (asker, owner) {
        (Some(asker), Some(owner)) if asker.group == owner.group => true,
        (Some(asker), _) if asker.is_team => false,
        (_, Some(owner)) if owner.is_team => {
            name == owner.name
                || name.split_once('.').is_some_and(|(first, rest)| {
                    rest == owner.name && (first == "tasks" || first.parse::<u32>().is_ok())
                })
        }
        _ => true,
    }
}
