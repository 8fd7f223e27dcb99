//! To the agent: its assignments, whole first, then what changed. The difference
//! is taken from what was sent last, so an agent that reads slowly gets fewer
//! and larger messages and nothing piles up here.

use std::time::{Duration, Instant};

use controller_api::convert;
use controller_api::error::ApiError;
use controller_base::pace::{self, RateLimit};
use controller_ca::{Ca, file_value, wanted_roots};
use controller_core::assign::{AssignmentDiff, SentTasks};
use controller_core::image::peers::image_peers;
use controller_core::network::fabric::fabric;
use controller_core::{NodeId, State};
use controller_registry::{dispatch, grant, login};
use controller_routes::dispatch::floating;
use controller_routes::dispatch::routing::LastSent;
use proto::v1;
use proto::v1::session_response::Message as Down;
use tokio::sync::{Mutex, mpsc};
use tonic::Status;

use super::round::Round;
use crate::Context;

/// The way down to the agent. Messages are boxed, because a channel allocates room for 32 at a time.
pub(crate) type Sender = mpsc::Sender<Result<Box<Down>, Status>>;

/// The shortest pause after a turn. Changes during it become one message.
const MIN_PAUSE: Duration = Duration::from_millis(5);
/// The longest one: other nodes are to hear within 100 ms that a task stops.
const MAX_PAUSE: Duration = Duration::from_millis(80);

/// Runs until the agent is gone (`Ok`) or may not be served any more.
pub(crate) async fn run(
    context: &Context,
    node: NodeId,
    serial: u64,
    round: &Mutex<Round>,
    sender: &Sender,
) -> Result<(), ApiError> {
    let mut changes = context.store.changes();
    let mut chain = Chain {
        ca: context.ca.clone(),
        told_to_renew: Vec::new(),
        node,
        serial,
        count: 0,
        floating: v1::FloatingPlan::default(),
        managers: None,
        sent: None,
        images: dispatch::LastSent::default(),
        routing: LastSent::default(),
        volumes: controller_volumes::dispatch::LastSent::default(),
    };
    let mut limit = RateLimit::default();
    loop {
        // Room first: what is sent is what holds when the agent can take it.
        let Ok(place) = sender.reserve().await else { return Ok(()) };
        let mut turn = round.lock().await;
        // Lets the other sessions queue for the lock, rather than for this thread.
        tokio::task::yield_now().await;
        let began = Instant::now();
        changes.borrow_and_update();
        let newest = context.store.state();
        if newest.node(&node).is_none() {
            return Err(ApiError::Denied(format!("node {node} was removed from the cluster")));
        }
        let version = newest.version();
        turn.enter(chain.sent.as_ref().map(|(_, state)| state), newest);
        if turn.state.version() < version {
            changes.mark_changed();
        }
        if let Some(message) = chain.next(&mut turn) {
            place.send(Ok(Box::new(Down::Assignments(message))));
        }
        drop(turn);
        limit.pause(pace::pause(began.elapsed(), MIN_PAUSE, MAX_PAUSE)).await;
        tokio::select! {
            changed = changes.changed() => changed.map_err(|_| ApiError::ShuttingDown)?,
            () = sender.closed() => return Ok(()),
        }
    }
}

/// The assignments sent so far; each message names the one it applies to.
struct Chain {
    ca: Ca,
    /// The roots because of which the agent was told to renew its certificate.
    told_to_renew: Vec<String>,
    node: NodeId,
    serial: u64,
    count: u64,
    floating: v1::FloatingPlan,
    /// As they were last sent.
    managers: Option<v1::Managers>,
    /// The assignments that the agent has, and the State that they came from.
    sent: Option<(SentTasks, State)>,
    images: dispatch::LastSent,
    routing: LastSent,
    volumes: controller_volumes::dispatch::LastSent,
}

impl Chain {
    /// The message that brings the agent to the round's State; none when it is there.
    fn next(&mut self, round: &mut Round) -> Option<v1::Assignments> {
        let state = round.state.clone();
        let floating = floating::next(&mut self.floating, &state, &self.node);
        let images = self.images.next(&round.images, &self.node);
        let image_settings = self.images.settings(&self.ca, &state, &self.node);
        let renew = self.renew(&state);
        let routing = self.routing.next(&self.ca, &state, &self.node);
        let volumes = self.volumes.next(&self.ca, &state, &self.node);
        let managers = Some(super::managers::for_node(&state, &self.node));
        let has_other_managers = std::mem::replace(&mut self.managers, managers) != self.managers;
        let id = |count: u64| format!("{}.{count}", self.serial);
        let (set, diff, fabric, applies_to) = match self.sent.take() {
            Some((mut set, old)) => {
                let same = old.node_touched(&self.node) == state.node_touched(&self.node);
                let diff = if same { AssignmentDiff::default() } else { set.advance(&state, &self.node) };
                let fabric = round.changes_since(&old).for_node(&old, &state, &self.node);
                (set, diff, fabric, Some(id(self.count)))
            }
            None => {
                let mut set = SentTasks::default();
                let diff = set.advance(&state, &self.node);
                (set, diff, fabric(&state, &self.node), None)
            }
        };
        let is_news =
            applies_to.is_none() || !diff.is_empty() || !fabric.is_empty() || renew || routing.is_some();
        let has_others = floating.is_some() || images.is_some() || volumes.is_some() || has_other_managers;
        let message = (is_news || has_others || image_settings.is_some()).then(|| {
            let mut message = convert::assignments(&diff, applies_to, id(self.count + 1));
            login::lend(&self.ca, &diff, &mut message);
            file_value::lend(&self.ca, &diff, &mut message);
            grant::lend(&self.ca, &state, &diff, &mut message);
            message.image_settings = image_settings;
            message.floating = floating;
            message.images = images;
            message.volumes = volumes;
            message.renew = renew;
            message.managers = self.managers.clone().filter(|_| has_other_managers);
            message.routing = routing;
            message.peers = convert::peers(image_peers(&state, &self.node, &set, &diff.update));
            message.fabric =
                (message.complete || !fabric.is_empty()).then(|| controller_overlay::fabric::fabric(&fabric));
            if state.node(&self.node).is_some_and(|node| node.description.agent_generation < 6) {
                drop_ports_with_address(&mut message);
            }
            message
        });
        self.count += u64::from(message.is_some());
        // Kept also when nothing is sent: the next difference is taken from the newest state.
        self.sent = Some((set, state));
        message
    }

    /// Whether the agent is to be told, once, that the cluster has other roots than it knows.
    fn renew(&mut self, state: &State) -> bool {
        let Some(cluster) = state.cluster().filter(|cluster| !cluster.former.is_empty()) else {
            return false;
        };
        let wanted = wanted_roots(cluster);
        let knows = state.node(&self.node).is_some_and(|node| node.description.roots == wanted);
        let is_news = !knows && self.told_to_renew != wanted;
        if is_news {
            self.told_to_renew = wanted;
        }
        is_news
    }
}

/// An agent before generation 6 would publish a port that is meant for one address on all of them.
fn drop_ports_with_address(message: &mut v1::Assignments) {
    let of_fabric = message.fabric.iter_mut().flat_map(|fabric| {
        let of_services = fabric.services.iter_mut().map(|service| &mut service.ports);
        of_services.chain(fabric.tasks.iter_mut().map(|task| &mut task.ports))
    });
    for ports in message.update.iter_mut().map(|task| &mut task.ports).chain(of_fabric) {
        ports.retain(|port| port.address.is_empty());
    }
}
