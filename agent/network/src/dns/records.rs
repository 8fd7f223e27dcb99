//! The names of one network: who has them and which addresses they give, both ways.

use std::{collections::HashMap, net::IpAddr, sync::Arc};

use super::directory::{Found, Subject, Zone};
use crate::teams::{self, Teams};

/// Who gave a name. Ids of containers and of services are told apart by their kind.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum Owner {
    /// By its id.
    Container(Arc<str>),
    /// By its id.
    Service(Arc<str>),
}

/// Shared between the ways to find them.
type Addresses = Arc<[IpAddr]>;

/// What is known of one network.
#[derive(Debug, Default)]
pub(super) struct Records {
    zone: Zone,
    /// By name, in lower case. Several may share one, as aliases do.
    names: HashMap<String, Vec<(Owner, Addresses)>>,
    holders: HashMap<IpAddr, Vec<Holder>>,
    /// What each owner gave, to take it back.
    given: HashMap<Owner, Vec<(String, Addresses)>>,
}

/// A name that an address goes by.
#[derive(Debug)]
struct Holder {
    owner: Owner,
    name: String,
    /// Addresses that share the name: `2.web` says more of a task than `tasks.web` does.
    sharing: usize,
}

impl Records {
    pub(super) fn set_zone(&mut self, mut zone: Zone) {
        zone.name.make_ascii_lowercase();
        self.zone = zone;
    }

    pub(super) fn gateways(&self) -> &[IpAddr] {
        &self.zone.gateways
    }

    pub(super) fn is_gateway(&self, address: IpAddr) -> bool {
        self.zone.gateways.contains(&address)
    }

    pub(super) fn is_internal(&self) -> bool {
        self.zone.internal
    }

    /// Replaces all that this owner had.
    pub(super) fn set(&mut self, owner: Owner, names: Vec<(String, Vec<IpAddr>)>) {
        self.take_back(&owner);
        let mut given: Vec<(String, Addresses)> = Vec::with_capacity(names.len());
        for (mut name, addresses) in names {
            name.make_ascii_lowercase();
            let addresses: Addresses = addresses.into();
            let entries = self.names.entry(name.clone()).or_default();
            if entries.iter().any(|(other, _)| *other == owner) {
                continue;
            }
            entries.push((owner.clone(), Arc::clone(&addresses)));
            for address in &*addresses {
                self.hold(*address, &owner, &name, addresses.len());
            }
            given.push((name, addresses));
        }
        if !given.is_empty() {
            self.given.insert(owner, given);
        }
    }

    fn hold(&mut self, address: IpAddr, owner: &Owner, name: &str, sharing: usize) {
        let holders = self.holders.entry(address).or_default();
        match holders.iter_mut().find(|holder| holder.owner == *owner) {
            Some(holder) if holder.sharing <= sharing => {}
            Some(holder) => (holder.name, holder.sharing) = (name.to_owned(), sharing),
            None => holders.push(Holder { owner: owner.clone(), name: name.to_owned(), sharing }),
        }
    }

    fn take_back(&mut self, owner: &Owner) {
        for (name, addresses) in self.given.remove(owner).unwrap_or_default() {
            if let Some(entries) = self.names.get_mut(&name) {
                entries.retain(|(other, _)| other != owner);
                if entries.is_empty() {
                    self.names.remove(&name);
                }
            }
            for address in &*addresses {
                if let Some(holders) = self.holders.get_mut(address) {
                    holders.retain(|holder| holder.owner != *owner);
                    if holders.is_empty() {
                        self.holders.remove(address);
                    }
                }
            }
        }
    }

    /// What this network knows of it, and `teams` let the container at `source` learn.
    pub(super) fn find(&self, subject: Subject<'_>, source: IpAddr, teams: Option<&Teams>) -> Option<Found> {
        let is_visible = |owner: &Owner, name: &str, addresses: &[IpAddr]| {
            let Some(teams) = teams else { return true };
            let owner = match owner {
                Owner::Service(id) => teams.services.get(&**id),
                Owner::Container(_) => addresses.first().and_then(|address| teams.at(*address)),
            };
            teams::resolves(teams.at(source), owner, name)
        };
        match subject {
            Subject::Name(name) => {
                let visible = |name: &str| {
                    let all = self.names.get(name)?.iter();
                    let entries: Vec<_> =
                        all.filter(|(owner, addresses)| is_visible(owner, name, addresses)).collect();
                    (!entries.is_empty()).then_some(entries)
                };
                let entries = visible(name).or_else(|| visible(self.without_network(name)?))?;
                let addresses = entries.iter().flat_map(|(_, addresses)| addresses.iter().copied());
                // A task of this host has its host name both as a container and from its service.
                let mut seen = std::collections::HashSet::new();
                Some(Found::Addresses(
                    addresses.filter(|address| entries.len() == 1 || seen.insert(*address)).collect(),
                ))
            }
            Subject::Address(address) => {
                let holders = self.holders.get(&address)?.iter();
                let holder = holders
                    .filter(|holder| is_visible(&holder.owner, &holder.name, &[address]))
                    .min_by_key(|holder| holder.sharing)?;
                Some(Found::Name(match self.zone.name.as_str() {
                    "" => holder.name.clone(),
                    network => format!("{}.{network}", holder.name),
                }))
            }
        }
    }

    /// Whether a container or service has this address.
    pub(super) fn has(&self, address: IpAddr) -> bool {
        self.holders.contains_key(&address)
    }

    /// The addresses of a service's tasks, if this is its virtual IP.
    pub(super) fn tasks_behind(&self, address: IpAddr) -> Option<&[IpAddr]> {
        self.holders.get(&address)?.iter().find_map(|holder| {
            let entries = self.names.get(&format!("tasks.{}", holder.name))?;
            entries.iter().find(|(owner, _)| *owner == holder.owner).map(|(_, tasks)| &**tasks)
        })
    }

    /// `web` of `web.front` when this network is `front`.
    fn without_network<'a>(&self, name: &'a str) -> Option<&'a str> {
        name.strip_suffix(self.zone.name.as_str())?.strip_suffix('.')
    }
}
