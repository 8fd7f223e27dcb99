//! To the agent: its assignments, whole first, then what changed. The difference
//! is taken from what was sent last, so an agent that reads slowly gets fewer
//! and larger messages and nothing piles up here.

use std::time::Duration;

use controller_core::assign::{self, AssignmentDiff, AssignmentSet};
use controller_core::fabric::{fabric, fabric_diff};
use controller_core::peers::image_peers;
use controller_core::{NodeId, State};
use proto::v1::{self, session_response::Message as Down};

use super::routing::Told;
use super::session::Sender;
use super::{images, volumes};
use crate::ca::{Ca, wanted_roots};
use crate::context::Context;
use crate::error::ApiError;
use crate::{convert, file_value, registry_login};

/// Changes within this time become one message.
const MERGE: Duration = Duration::from_millis(20);

/// Runs until the agent is gone (`Ok`) or may not be served any more.
pub(super) async fn run(
    context: &Context,
    node: NodeId,
    serial: u64,
    images: images::Latest,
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
        images: images::Told::new(images),
        routing: Told::default(),
        volumes: volumes::Told::default(),
    };
    loop {
        changes.borrow_and_update();
        let state = context.store.state();
        if state.node(&node).is_none() {
            return Err(ApiError::Denied(format!("node {node} was removed from the cluster")));
        }
        // Room first: what is sent is what holds when the agent can take it.
        let Ok(place) = sender.reserve().await else { return Ok(()) };
        if let Some(message) = chain.next(context.store.state()) {
            place.send(Ok(v1::SessionResponse { message: Some(Down::Assignments(message)) }));
        }
        tokio::select! {
            changed = changes.changed() => changed.map_err(|_| ApiError::ShuttingDown)?,
            () = sender.closed() => return Ok(()),
        }
        tokio::time::sleep(MERGE).await;
    }
}

/// What was sent so far; each message names the one it applies to.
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
    /// What the agent knows, and the State that it follows from.
    sent: Option<(AssignmentSet, State)>,
    images: images::Told,
    routing: Told,
    volumes: volumes::Told,
}

impl Chain {
    /// The message that brings the agent to `state`; none when it is there.
    fn next(&mut self, state: State) -> Option<v1::Assignments> {
        let floating = super::floating::next(&mut self.floating, &state, &self.node);
        let images = self.images.next(&state, &self.node);
        let renew = self.renew(&state);
        let routing = self.routing.next(&self.ca, &state, &self.node);
        let volumes = self.volumes.next(&self.ca, &state, &self.node);
        let managers = Some(super::managers::for_node(&state, &self.node));
        let has_other_managers = std::mem::replace(&mut self.managers, managers) != self.managers;
        let id = |count: u64| format!("{}.{count}", self.serial);
        let (set, diff, fabric, applies_to) = match self.sent.take() {
            Some((sent, old)) => {
                let same = old.node_touched(&self.node) == state.node_touched(&self.node);
                let set = if same { sent.clone() } else { assign::assignments(&state, &self.node) };
                let diff = assign::diff(&sent, &set);
                (set, diff, fabric_diff(&old, &state, &self.node), Some(id(self.count)))
            }
            None => {
                let set = assign::assignments(&state, &self.node);
                let update = set.tasks.values().cloned().collect();
                let diff = AssignmentDiff { update, remove: Vec::new() };
                (set, diff, fabric(&state, &self.node), None)
            }
        };
        let is_news =
            applies_to.is_none() || !diff.is_empty() || !fabric.is_empty() || renew || routing.is_some();
        let has_others = floating.is_some() || images.is_some() || volumes.is_some() || has_other_managers;
        let message = (is_news || has_others).then(|| {
            let mut message = convert::assignments(&diff, applies_to, id(self.count + 1));
            registry_login::lend(&self.ca, &diff, &mut message);
            file_value::lend(&self.ca, &diff, &mut message);
            message.floating = floating;
            message.images = images;
            message.volumes = volumes;
            message.renew = renew;
            message.managers = self.managers.clone().filter(|_| has_other_managers);
            message.routing = routing;
            message.peers = convert::peers(image_peers(&state, &self.node, &set));
            message.fabric = (message.complete || !fabric.is_empty()).then(|| convert::fabric(&fabric));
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
