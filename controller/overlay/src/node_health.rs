//! What the leader knows about each node beyond the State: its last report, and whether its agent can be called. It lasts
//! as long as the node's session.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use controller_api::{convert, finding};
use controller_base::clock::clock;
use controller_consensus::store::Store;
use controller_core::finding::NodeHealth;
use controller_core::{NodeId, State, generation, health};
use parking_lot::Mutex;
use proto::v1::{self, node_path};
use tokio::time::{Instant, sleep};

/// An agent gives a new path up after about 12 s.
const CHECK_TIMEOUT: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(50);

/// The health of one node, as its current session shows it.
#[derive(Clone, Debug, Default)]
pub struct Observation {
    /// The agent's last report.
    pub report: Option<v1::NodeHealth>,
    /// `None` until it is known.
    pub dialled: Option<Result<(), String>>,
}

impl Observation {
    fn health(&self) -> NodeHealth {
        let reported = self.report.as_ref().map(convert::underlay::health).unwrap_or_default();
        NodeHealth { dial_error: self.dialled.clone().and_then(Result::err), ..reported }
    }

    fn is_complete(&self, state: &State) -> bool {
        let is_pending = |path: &v1::NodePath| {
            let peer = path.node.parse().ok().and_then(|id| state.node(&id));
            path.state() == node_path::State::Unknown && peer.is_some_and(|peer| peer.is_ready())
        };
        self.dialled.is_some()
            && self
                .report
                .as_ref()
                .is_some_and(|report| report.data_port != 0 && !report.paths.iter().any(is_pending))
    }
}

/// The health of all connected nodes; clones share it.
#[derive(Clone, Debug, Default)]
pub struct Observations(Arc<Mutex<BTreeMap<NodeId, Weak<Mutex<Observation>>>>>);

impl Observations {
    /// Begins that of a new session. It is forgotten when the result is dropped.
    pub fn begin(&self, node: NodeId) -> Arc<Mutex<Observation>> {
        let observation = Arc::default();
        self.0.lock().insert(node, Arc::downgrade(&observation));
        observation
    }

    fn get(&self, node: &NodeId) -> Option<Arc<Mutex<Observation>>> {
        self.0.lock().get(node)?.upgrade()
    }

    /// Whether the node is connected to this controller.
    pub fn has_session(&self, node: &NodeId) -> bool {
        self.get(node).is_some()
    }

    /// The health of all connected nodes.
    pub fn all(&self) -> BTreeMap<NodeId, NodeHealth> {
        let mut all = self.0.lock();
        all.retain(|_, observation| observation.strong_count() > 0);
        all.iter()
            .filter_map(|(id, observation)| Some((*id, observation.upgrade()?.lock().health())))
            .collect()
    }
}

/// A node's report for people. With `wait`, once everything has been tried.
pub async fn describe(
    store: &Store,
    observations: &Observations,
    id: NodeId,
    wait: bool,
) -> v1::GetNodeHealthResponse {
    let observe = || observations.get(&id).map(|observation| observation.lock().clone()).unwrap_or_default();
    let node = store.state().node(&id).cloned();
    let will_report = node
        .as_ref()
        .is_some_and(|node| node.is_ready() && node.description.agent_generation >= generation::UNDERLAY);
    let began = Instant::now();
    while wait && will_report && began.elapsed() < CHECK_TIMEOUT && !observe().is_complete(&store.state()) {
        sleep(POLL).await;
    }
    let state = store.state();
    let mut observation = observe();
    let findings = health::findings_of_node(&state, id, observation.health(), clock());
    let name = |id: &str| Some(state.node(&id.parse().ok()?)?.name.clone());
    if let Some(report) = &mut observation.report {
        let named = |path: v1::NodePath| {
            Some(v1::NodePath {
                node: name(&path.node)?,
                relay: name(&path.relay).unwrap_or_default(),
                ..path
            })
        };
        report.paths = report.paths.drain(..).filter_map(named).collect();
        report.paths.sort_by(|one, other| one.node.cmp(&other.node));
    }
    v1::GetNodeHealthResponse {
        health: observation.report,
        findings: findings.into_iter().map(|finding| finding::to_wire(&state, finding)).collect(),
        public_address: node
            .and_then(|node| node.description.public_address)
            .map(|address| address.to_string())
            .unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use controller_core::Ids;

    use super::*;

    #[test]
    fn only_the_newest_session_of_a_node_counts() {
        let observations = Observations::default();
        let node = Ids::new(1).node();
        let old = observations.begin(node);
        let new = observations.begin(node);
        new.lock().dialled = Some(Err("refused".to_owned()));
        drop(old);
        assert_eq!(observations.all()[&node].dial_error.as_deref(), Some("refused"));
        drop(new);
        assert!(!observations.has_session(&node) && observations.all().is_empty());
    }
}
