//! Refuses a host that has a copy of a node's disk while that node is running.
//!
//! Both have the node's certificate, so only their being alive at the same time tells them from a restart, a reboot or a new
//! address. Each process of an agent has a random instance ID. One that is new to the leader is a clone if, after it has
//! arrived, the node's session goes on sending heartbeats, or another process answers at the node's recorded address.
//! Silence proves nothing, so whichever host comes first is the node.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use controller_api::Observer;
use controller_api::error::ApiError;
use controller_ca::node_client::Destination;
use controller_core::finding::Observed;
use controller_core::{Node, NodeId};
use parking_lot::Mutex;
use proto::v1;
use proto::v1::node_link_client::NodeLinkClient;
use proto::v1::session_request::Message as Up;
use tokio::time::{Instant, sleep, timeout};

use crate::Context;

const POLL: Duration = Duration::from_millis(50);
/// Agents send a heartbeat at least every second. A session that is silent for this long may be that of a dead host.
const SILENCE: Duration = Duration::from_secs(3);
/// Heartbeats of a process that has died can still be on their way, but they do not keep coming for this long.
const PROOF_OF_LIFE: Duration = Duration::from_secs(3);
/// Together with the times above, it is less than the 10 s that an agent waits for its welcome.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// A clone is forgotten when it has not called for this long.
const NOTICE_LIFETIME: Duration = Duration::from_secs(20);
const MAX_CLONES_OF_NODE: usize = 16;
const MAX_INSTANCE_BYTES: usize = 128;

/// What the leader knows about the processes that call as each node. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Clones(Arc<Mutex<BTreeMap<NodeId, Callers>>>);

#[derive(Debug, Default)]
struct Callers {
    /// The process that was admitted last.
    instance: String,
    /// The last heartbeat of its session, or else its admission.
    heard_at: Option<Instant>,
    /// When each refused host called last.
    clones: BTreeMap<IpAddr, Instant>,
}

impl Clones {
    /// Notes a heartbeat of the node's session.
    pub(crate) fn heard(&self, node: NodeId) {
        self.0.lock().entry(node).or_default().heard_at = Some(Instant::now());
    }

    fn heard_at(&self, node: NodeId) -> Option<Instant> {
        self.0.lock().get(&node)?.heard_at
    }

    fn is_admitted(&self, node: NodeId, instance: &str) -> bool {
        self.0.lock().get(&node).is_some_and(|callers| callers.instance == instance)
    }

    fn admit(&self, node: NodeId, instance: &str) {
        let mut all = self.0.lock();
        let callers = all.entry(node).or_default();
        instance.clone_into(&mut callers.instance);
        callers.heard_at = Some(Instant::now());
    }

    fn note_clone(&self, node: NodeId, address: IpAddr) {
        let mut all = self.0.lock();
        let clones = &mut all.entry(node).or_default().clones;

        clones.retain(|known, called_at| *known != address && called_at.elapsed() < NOTICE_LIFETIME);
        if clones.len() < MAX_CLONES_OF_NODE {
            clones.insert(address, Instant::now());
        }
    }

    /// Whether the node's session goes on sending heartbeats from now on.
    async fn session_lives_on(&self, node: NodeId, is_open: impl Fn() -> bool) -> bool {
        let arrived_at = Instant::now();

        while is_open() {
            let Some(heard_at) = self.heard_at(node) else { return false };
            if heard_at.elapsed() >= SILENCE {
                return false;
            }
            if heard_at >= arrived_at + PROOF_OF_LIFE {
                return true;
            }
            sleep(POLL).await;
        }
        false
    }
}

impl Observer for Clones {
    fn observe(&self, observed: &mut Observed) {
        for (node, callers) in self.0.lock().iter() {
            for (address, called_at) in &callers.clones {
                if called_at.elapsed() < NOTICE_LIFETIME {
                    observed.clones.entry(*node).or_default().insert(address.to_string());
                }
            }
        }
    }
}

/// Fails if the first message of a session comes from a clone.
pub(crate) async fn check(
    context: &Context,
    id: NodeId,
    first: Option<&v1::SessionRequest>,
) -> Result<(), ApiError> {
    let Some(node) = context.store.state().node(&id).cloned() else { return Ok(()) };
    let refusal = || ApiError::Clone { name: node.name.clone(), address: node.description.address.clone() };

    match first.and_then(|request| request.message.as_ref()) {
        Some(Up::Register(register)) => {
            if register.instance_id.len() > MAX_INSTANCE_BYTES {
                return Err(ApiError::Protocol("instance_id: must be at most 128 bytes"));
            }
            if is_clone(context, &node, register).await {
                return Err(refusal());
            }
            context.clones.admit(id, &register.instance_id);
            Ok(())
        }
        // Only this makes a finding: a refused Register may be the last words of a process that has been replaced.
        Some(Up::CloneNotice(notice)) => {
            let address =
                notice.address.parse().map_err(|_| ApiError::Protocol("address: must be an IP address"))?;
            context.clones.note_clone(id, address);
            Err(refusal())
        }
        _ => Ok(()),
    }
}

async fn is_clone(context: &Context, node: &Node, register: &v1::Register) -> bool {
    // An agent that is too old to have an instance ID would not understand the refusal.
    if register.instance_id.is_empty() || context.clones.is_admitted(node.id, &register.instance_id) {
        return false;
    }

    // Whichever host is the node, it must not count as down because of the time that this takes.
    let keep_lease = || {
        if node.is_ready() {
            context.leader.heard(node.id);
        }
    };

    keep_lease();
    if context.clones.session_lives_on(node.id, || context.observations.has_session(&node.id)).await {
        return true;
    }

    if node.description.address == register.address {
        return false;
    }
    keep_lease();
    instance_at_recorded_address(context, node).await.is_some_and(|other| other != register.instance_id)
}

async fn instance_at_recorded_address(context: &Context, node: &Node) -> Option<String> {
    // Outside the pool, whose back-off may remember an earlier failure.
    let mut client = NodeLinkClient::new(context.nodes.dial_lazily(&Destination::of(node)).ok()?);
    let answer = timeout(CALL_TIMEOUT, client.get_instance(v1::GetInstanceRequest {})).await.ok()?.ok()?;
    Some(answer.into_inner().instance_id)
}

#[cfg(test)]
mod tests {
    use controller_core::Ids;

    use super::*;

    /// Whether a session that stays open counts as alive, if it sends this many more heartbeats, a second apart.
    async fn lives_on_with(heartbeats: u32) -> bool {
        let clones = Clones::default();
        let node = Ids::new(1).node();
        clones.admit(node, "first");

        let beating = async {
            for _ in 0..heartbeats {
                sleep(Duration::from_secs(1)).await;
                clones.heard(node);
            }
        };
        tokio::join!(clones.session_lives_on(node, || true), beating).0
    }

    #[tokio::test(start_paused = true)]
    async fn only_heartbeats_that_keep_coming_prove_another_host() {
        assert!(!lives_on_with(0).await, "after a power cut");
        assert!(!lives_on_with(2).await, "these were on their way when the agent was killed");
        assert!(lives_on_with(5).await);
    }

    #[tokio::test(start_paused = true)]
    async fn an_agent_whose_predecessor_has_hung_up_does_not_wait() {
        let clones = Clones::default();
        let node = Ids::new(1).node();
        clones.admit(node, "first");
        let began = Instant::now();

        assert!(!clones.session_lives_on(node, || false).await);
        assert_eq!(began.elapsed(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn a_clone_is_a_finding_for_as_long_as_it_calls() {
        let clones = Clones::default();
        let count = || {
            let mut observed = Observed::default();
            clones.observe(&mut observed);
            observed.clones.len()
        };

        clones.note_clone(Ids::new(1).node(), [192, 0, 2, 3].into());
        assert_eq!(count(), 1);
        sleep(NOTICE_LIFETIME).await;
        assert_eq!(count(), 0);
    }
}
