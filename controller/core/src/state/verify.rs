//! Compares the indexes with the tables they are derived from.

use crate::state::{Index, State, Usage, dump::Dump};

impl State {
    /// The indexes that differ from what the tables say.
    pub(crate) fn broken_indexes(&self) -> Vec<&'static str> {
        let Ok(rebuilt) = Self::try_from(Dump::from(self.clone())) else { return vec!["revisions"] };
        let have = &self.index;
        let want = &rebuilt.index;
        let usage = |index: &Index| {
            let held = index.usage.iter().filter(|(_, usage)| **usage != Usage::default());
            held.map(|(node, usage)| (*node, *usage)).collect::<Vec<_>>()
        };
        let services = |index: &Index| index.services.keys().copied().collect::<Vec<_>>();
        let nodes = |index: &Index| index.nodes.keys().copied().collect::<Vec<_>>();
        let networks = |index: &Index| index.networks.keys().copied().collect::<Vec<_>>();
        let endpoints = |index: &Index| index.endpoints.keys().copied().collect::<Vec<_>>();
        [
            ("ends of tokens", have.token_ends == want.token_ends),
            ("network names", have.network_names == want.network_names),
            ("names of secrets and configs", have.file_names == want.file_names),
            ("held addresses", have.held == want.held),
            ("members of networks", have.members == want.members),
            ("touched networks", networks(have) == networks(want)),
            ("touched endpoints", endpoints(have) == endpoints(want)),
            ("node names", have.node_names == want.node_names),
            ("node numbers", have.node_numbers == want.node_numbers),
            ("nodes that are down", have.down == want.down),
            ("volumes of slots", have.slot_volumes == want.slot_volumes),
            ("services of stacks", have.stack_services == want.stack_services),
            ("stopping writers", have.stopping_writers == want.stopping_writers),
            ("global services", have.global == want.global),
            ("services with routes", have.routed == want.routed),
            ("services for forward authentication", have.auth_services == want.auth_services),
            ("service names", have.service_names == want.service_names),
            ("ports", have.ports == want.ports),
            ("ports of nodes", have.host_ports == want.host_ports),
            ("holders of generic resources", have.generic == want.generic),
            ("tasks of services", have.service_tasks == want.service_tasks),
            ("tasks on nodes", have.node_tasks == want.node_tasks),
            ("containers on nodes", have.node_containers == want.node_containers),
            ("unplaced tasks", have.unplaced == want.unplaced),
            ("usage", usage(have) == usage(want)),
            ("touched services", services(have) == services(want)),
            ("touched nodes", nodes(have) == nodes(want)),
        ]
        .into_iter()
        .filter_map(|(name, same)| (!same).then_some(name))
        .collect()
    }
}
