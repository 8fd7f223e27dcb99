//! The other nodes: how they are reached, and whose tasks get this node's connections.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use agent_engine::network::overlay::{Encryption, Node, Underlay, node_address};
use agent_engine::network::tunnel::PublicKey;
use agent_identity::directory::Ways;
use proto::v1::{self, FabricNode};

use super::{Known, addresses, number};

/// How well a node is reached from this one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Distance {
    #[default]
    Near,
    OtherZone,
    Unreachable,
}

/// The distance of each node that is not near, by ID.
pub(crate) type Distances = BTreeMap<String, Distance>;

/// Those with the least distance. Even unreachable ones are better than none: the probes may be wrong.
pub(crate) fn nearest<T>(all: impl IntoIterator<Item = (Distance, T)>) -> Vec<T> {
    let all: Vec<(Distance, T)> = all.into_iter().collect();
    let least = all.iter().map(|(distance, _)| *distance).min();
    all.into_iter().filter(|(distance, _)| Some(*distance) == least).map(|(_, one)| one).collect()
}

impl Known {
    /// Without the addresses of controllers.
    pub(super) fn underlay(&self, own: &str, port: u16) -> Underlay {
        Underlay {
            own: self.number(own).unwrap_or_default(),
            port,
            nodes: self.nodes.values().filter_map(|node| Some((number(node), reachable(node)?))).collect(),
            encryption: match self.underlay.encryption() {
                v1::Encryption::Off => Encryption::Off,
                v1::Encryption::Switching => Encryption::Switching,
                v1::Encryption::On => Encryption::On,
            },
            trusted: self.underlay.trusted_networks.iter().filter_map(|range| range.parse().ok()).collect(),
            relays: self.underlay.relays.iter().filter_map(|number| u16::try_from(*number).ok()).collect(),
            controllers: Vec::new(),
        }
    }

    pub(crate) fn node_ids(&self) -> BTreeMap<u16, String> {
        self.nodes.values().map(|node| (number(node), node.node_id.clone())).collect()
    }

    /// To the agents of other nodes, by ID.
    pub(crate) fn ways(&self) -> BTreeMap<String, Ways> {
        let ways = |node: &FabricNode| {
            let Node { public_address, api_port, is_outbound_only, .. } = reachable(node)?;
            let at = |address: IpAddr| SocketAddr::new(address, api_port);
            Some((
                node.node_id.clone(),
                Ways {
                    public: public_address.map(at),
                    overlay: at(node_address(number(node))),
                    is_outbound_only,
                },
            ))
        };
        self.nodes.values().filter(|node| node.is_current).filter_map(ways).collect()
    }

    /// Ranks the nodes as seen from `own`, which has no working path to the nodes `unreachable`. Returns whether that is news.
    pub(crate) fn measure_distances(&mut self, own: &str, unreachable: &BTreeSet<u16>) -> bool {
        let zone = self.nodes.get(own).map(|own| &own.zone).filter(|zone| !zone.is_empty());
        let distance = |node: &FabricNode| match unreachable.contains(&number(node)) {
            true => Some(Distance::Unreachable),
            false => zone.is_some_and(|zone| *zone != node.zone).then_some(Distance::OtherZone),
        };
        let distances: Distances =
            self.nodes.values().filter_map(|node| Some((node.node_id.clone(), distance(node)?))).collect();
        std::mem::replace(&mut self.distances, distances) != self.distances
    }

    pub(super) fn distance(&self, task: &v1::FabricTask) -> Distance {
        self.distances.get(&task.node_id).copied().unwrap_or_default()
    }

    /// Leaves each backend of the router its nearest tasks.
    pub(crate) fn keep_nearest(&self, routing: &mut v1::Routing) {
        if self.distances.is_empty() {
            return;
        }
        let of_tasks = self
            .tasks
            .values()
            .flat_map(|task| addresses(&task.addresses).map(|(_, address)| (address, self.distance(task))));
        let distances: BTreeMap<IpAddr, Distance> = of_tasks.collect();
        for backend in routing
            .routes
            .iter_mut()
            .flat_map(|route| route.backends.iter_mut().chain(&mut route.forward_auth))
        {
            // A canary needs its share of the requests in whichever zone it runs.
            let least = if backend.canary_id == 0 { Distance::Near } else { Distance::OtherZone };
            let distance = |address: &str| distances.get(&address.parse::<SocketAddr>().ok()?.ip()).copied();
            backend.addresses = nearest(
                backend
                    .addresses
                    .drain(..)
                    .map(|address| (distance(&address).unwrap_or_default().max(least), address)),
            );
            backend.canary_addresses.retain(|address| backend.addresses.contains(address));
        }
    }
}

fn reachable(node: &FabricNode) -> Option<Node> {
    Some(Node {
        address: node.data_address.parse().ok()?,
        public_address: node.public_address.parse().ok(),
        api_port: u16::try_from(node.api_port).unwrap_or_default(),
        key: node.tunnel_key.as_slice().try_into().ok().map(PublicKey),
        is_outdated: !node.is_current,
        is_outbound_only: node.is_outbound_only,
        is_manager: node.is_manager,
    })
}
