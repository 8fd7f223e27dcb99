//! What follows from the probes of the paths to other nodes: connections avoid the broken ones, and the leader is told.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;

use agent_engine::network::overlay::{Connectivity, Encryption, PathState, PathStatus, Route};
use proto::v1::{self, node_path::State};
use tokio::sync::watch;
use tracing::warn;

use super::{Fabric, Inner};

/// How many paths a report lists.
const MAX_FAULTY_PATHS: usize = 256;
const MAX_WORKING_PATHS: usize = 64;

impl Fabric {
    /// Changes after each round of probes.
    pub fn connectivity(&self) -> watch::Receiver<Connectivity> {
        self.inner.engine.host_network().overlay().connectivity()
    }

    /// Changes when [`Fabric::keep_nearest`] would choose other tasks.
    pub fn distances(&self) -> watch::Receiver<()> {
        self.inner.distances.subscribe()
    }

    /// Leaves routes the tasks that this node can reach, and of those the ones in its zone.
    pub async fn keep_nearest(&self, routing: &mut v1::Routing) {
        self.inner.state.lock().await.known.keep_nearest(routing);
    }

    /// This node's report, without its problems.
    pub fn health(&self, seen: &Connectivity) -> v1::NodeHealth {
        let ids = self.inner.node_ids.lock();
        let works = |(_, path): &(&u16, &PathStatus)| path.state == PathState::Up && !path.is_switching;
        let faulty = seen.paths.iter().filter(|path| !works(path)).take(MAX_FAULTY_PATHS);
        let listed = faulty.chain(seen.paths.iter().filter(works).take(MAX_WORKING_PATHS));
        let encryption = match seen.encryption {
            Encryption::Off => v1::Encryption::Off,
            Encryption::Switching => v1::Encryption::Switching,
            Encryption::On => v1::Encryption::On,
        };
        v1::NodeHealth {
            paths: listed.filter_map(|(number, status)| to_wire(&ids, *number, status)).collect(),
            problems: Vec::new(),
            encryption: encryption.into(),
            data_port: seen.port.into(),
            tunnel_port: seen.tunnel_port.into(),
            is_userspace: seen.is_userspace,
        }
    }
}

fn to_wire(ids: &BTreeMap<u16, String>, number: u16, status: &PathStatus) -> Option<v1::NodePath> {
    let state = match status.state {
        PathState::Unknown => State::Unknown,
        PathState::Up => State::Up,
        PathState::Down => State::Down,
        PathState::LosesLargePackets => State::LosesLargePackets,
        PathState::LacksTunnel => State::NoDirectTunnel,
    };
    Some(v1::NodePath {
        node: ids.get(&number)?.clone(),
        state: state.into(),
        is_encrypted: status.path.route != Route::Plain,
        relay: status.relay.and_then(|relay| ids.get(&relay)).cloned().unwrap_or_default(),
        mtu: status.path.mtu,
        round_trip_us: u32::try_from(status.round_trip.as_micros()).unwrap_or(u32::MAX),
        is_switching: status.is_switching,
    })
}

/// Takes the tasks behind broken paths out of load balancing, for as long as the fabric exists.
pub(super) async fn avoid_broken(inner: Weak<Inner>, mut connectivity: watch::Receiver<Connectivity>) {
    while connectivity.changed().await.is_ok()
        && let Some(inner) = inner.upgrade()
    {
        let mut state = inner.state.lock().await;
        let mut broken = BTreeSet::new();
        let seen = connectivity.borrow_and_update().clone();
        for (number, status) in seen
            .paths
            .iter()
            .filter(|(_, path)| matches!(path.state, PathState::Down | PathState::LosesLargePackets))
        {
            broken.insert(*number);
            if !state.unreachable.contains(number) {
                let port = if status.path.route == Route::Plain { seen.port } else { seen.tunnel_port };
                warn!(
                    node = inner.node_ids.lock().get(number),
                    "cannot reach a node; if it is up, open {port}/udp between the hosts"
                );
            }
        }
        if std::mem::replace(&mut state.unreachable, broken) != state.unreachable
            && let Err(error) = inner.balance(&mut state).await
        {
            inner.retry_later(&mut state, &error);
        }
    }
}
