//! Which ACME challenges each node's router has taken, as its agent's heartbeats say.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use controller_consensus::store::Store;
use controller_core::NodeId;
use controller_core::object::routing::Challenge;
use controller_core::routes::certificates::routers::Delivery;
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use tokio::time::{Instant, sleep};

/// How long routers may take to acknowledge a challenge.
const TIMEOUT: Duration = Duration::from_secs(15);
/// How long an agent that is too old to acknowledge a challenge gets to learn of it.
const OLD_AGENT_DELAY: Duration = Duration::from_secs(2);
const POLL_EVERY: Duration = Duration::from_millis(50);
/// The most challenges that are remembered for one node.
const MAX_CHALLENGES: usize = 4096;

/// The ID by which agents acknowledge a challenge.
pub(crate) fn challenge_id(challenge: &Challenge) -> u64 {
    let text = match challenge {
        Challenge::Http { answer, .. } => answer,
        Challenge::TlsAlpn(pair) => &pair.chain,
    };
    Sha256::digest(text).iter().take(8).fold(0, |id, byte| id << 8 | u64::from(*byte))
}

/// The IDs of the challenges by node; clones share them.
#[derive(Clone, Debug, Default)]
pub struct Acknowledgements(Arc<Mutex<BTreeMap<NodeId, Vec<u64>>>>);

impl Acknowledgements {
    /// Replaces what a node has acknowledged.
    pub fn set(&self, node: NodeId, ids: &[u64]) {
        if ids.is_empty() {
            self.0.lock().remove(&node);
        } else {
            self.0.lock().insert(node, ids.iter().copied().take(MAX_CHALLENGES).collect());
        }
    }

    /// Waits until the routers of all nodes that are up know a challenge, or until the timeout.
    pub(super) async fn wait(&self, store: &Store, id: u64) -> Delivery {
        let began = Instant::now();
        loop {
            let has_acknowledged =
                |node: &NodeId| self.0.lock().get(node).is_some_and(|ids| ids.contains(&id));
            let delivery = Delivery::of(&store.state(), has_acknowledged);
            let is_complete = delivery.has_router()
                && delivery.awaited.is_empty()
                && (delivery.too_old.is_empty() || began.elapsed() >= OLD_AGENT_DELAY);
            if is_complete || began.elapsed() >= TIMEOUT {
                return delivery;
            }
            sleep(POLL_EVERY).await;
        }
    }
}
