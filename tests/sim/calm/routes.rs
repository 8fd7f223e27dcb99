//! At rest, each route leads to exactly the running containers of the service that was deployed with it.

use std::collections::{BTreeMap, BTreeSet};

use controller_core::{State, routes};

use crate::people::is_good;
use crate::world::World;

impl World {
    /// A route that is missing, left over, or leads elsewhere.
    pub(super) fn misrouted(&self, state: &State) -> Option<String> {
        let mut served: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for share in routes::addresses(state).iter().flatten() {
            let targets = share.targets(state).into_iter().map(|target| target.ip().to_string());
            served.entry(share.route.address()).or_default().extend(targets);
        }
        for spec in self.judge.stacks.services() {
            for address in spec.routes.iter().map(|route| route.address()) {
                let Some(targets) = served.remove(&address) else {
                    return Some(format!("route {address} of {} is not served", spec.name));
                };
                let running = self.running_addresses(&spec.name);
                if is_good(&spec.container.image) && targets != running {
                    return Some(format!(
                        "route {address} leads to {targets:?}; {} runs at {running:?}",
                        spec.name
                    ));
                }
            }
        }
        served.keys().next().map(|address| format!("route {address} is served, but no service has it"))
    }

    fn running_addresses(&self, service: &str) -> BTreeSet<String> {
        let containers = self.hosts.iter().flat_map(|host| host.containers.values());
        let running =
            containers.filter(|container| container.is_running() && container.task.service_name == service);
        let addresses = running.flat_map(|container| &container.task.addresses);
        addresses.map(|held| held.address.clone()).collect()
    }
}
