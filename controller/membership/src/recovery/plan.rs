//! What a recovery would do: which hosts of the backup are alive, and what is left of the data of the others.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use controller_base::clock::clock;
use controller_ca::node_client::{Destination, NodeClients};
use controller_ca::tls::{self, OwnCertificate};
use controller_ca::{Ca, Role};
use controller_core::lost_hosts::volumes;
use controller_core::volume::protection::checks;
use controller_core::{Node, NodeId, State, Volume, recovery, start_check};
use futures::{StreamExt as _, stream};
use proto::v1::controller_entry_client::ControllerEntryClient;
use proto::v1::lost_volume::Source;
use proto::v1::node_link_client::NodeLinkClient;
use proto::v1::{self, AnnounceControllersRequest, GetPositionRequest};
use tokio::time::timeout;

use super::RecoveryError;

/// How long an old host may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_CONCURRENT_CALLS: usize = 256;

/// What the hosts of a backup have answered.
#[derive(Debug, Default)]
pub(super) struct OldHosts {
    /// The nodes that answer, each with whether it is connected to a controller.
    nodes: BTreeMap<NodeId, bool>,
    /// The controllers that answer, and else the nodes that are connected to one, in words.
    pub(super) running: Vec<String>,
}

impl OldHosts {
    /// Asks all controllers and nodes of a State. That changes nothing on them.
    pub(super) async fn ask(ca: &Ca, state: &State) -> Result<Self, RecoveryError> {
        let number = state.last_controller().saturating_add(1).to_string();
        let certificate = OwnCertificate::issue(ca, &number, SystemTime::now())?;
        let clients =
            &NodeClients::new(tls::client_config_for_absent_nodes(ca, certificate)?, ca.cluster_id());

        let controllers = stream::iter(state.controllers()).map(async |controller| {
            let mut client = ControllerEntryClient::new(
                clients.dial_lazily(&Destination::of_controller(controller)).ok()?,
            );
            timeout(ANSWER_TIMEOUT, client.get_position(GetPositionRequest {})).await.ok()?.ok()?;
            Some(format!("controller {} at {}", controller.name, controller.address))
        });
        let nodes = stream::iter(state.nodes())
            .map(async |node| Some((node.id, has_session(clients, &Destination::of(node)).await?)));
        let (controllers, nodes): (Vec<_>, Vec<_>) = tokio::join!(
            controllers.buffer_unordered(MAX_CONCURRENT_CALLS).collect(),
            nodes.buffer_unordered(MAX_CONCURRENT_CALLS).collect()
        );

        let nodes: BTreeMap<NodeId, bool> = nodes.into_iter().flatten().collect();
        let mut running: Vec<String> = controllers.into_iter().flatten().collect();
        if running.is_empty() {
            let connected = state.nodes().filter(|node| nodes.get(&node.id) == Some(&true));
            running.extend(
                connected.map(|node| format!("the controller to which node {} is connected", node.name)),
            );
        }
        Ok(Self { nodes, running })
    }

    /// The nodes of the State, by name. A recovery to an earlier time takes no copies.
    pub(super) fn describe(&self, state: &State, takes_copies: bool) -> Vec<v1::LostNode> {
        let mut all = Vec::new();
        for node in state.nodes() {
            all.push(v1::LostNode {
                is_manager: node.is_manager,
                address: node.description.address.clone(),
                answers: self.nodes.contains_key(&node.id),
                ..lost_node(state, &node.name, |holder| takes_copies && self.nodes.contains_key(holder))
            });
        }
        all.sort_by(|one, other| one.name.cmp(&other.name));
        all
    }
}

/// Whether a node is connected to some controller; `None` if it does not answer.
async fn has_session(clients: &NodeClients, node: &Destination) -> Option<bool> {
    let mut client = NodeLinkClient::new(clients.dial_lazily(node).ok()?);
    let call = client.announce_controllers(AnnounceControllersRequest::default());
    Some(timeout(ANSWER_TIMEOUT, call).await.ok()?.ok()?.into_inner().has_session)
}

/// The names of the nodes that were given up, and answer.
pub(crate) async fn living_former_nodes(clients: &NodeClients, state: &State) -> Vec<String> {
    let mut calls = Vec::new();
    for (id, former) in &state.protection().replacements.nodes {
        let node = Destination {
            role: Role::Node,
            id: id.to_string(),
            name: former.name.clone(),
            address: former.address.clone(),
        };
        calls.push(async move { has_session(clients, &node).await.map(|_| node.name) });
    }

    let answers: Vec<Option<String>> = stream::iter(calls).buffered(MAX_CONCURRENT_CALLS).collect().await;
    answers.into_iter().flatten().collect()
}

/// The data that the node of this name has or had, each with its best source if the host is lost. `may_take_copy`
/// tells whether the copies on a node count.
pub(crate) fn lost_node(state: &State, name: &str, may_take_copy: impl Fn(&NodeId) -> bool) -> v1::LostNode {
    let mut all: Vec<v1::LostVolume> = state
        .volumes()
        .filter(|volume| volume.node_name == name && !is_of_start_check(state, volume))
        .map(|volume| lost_volume(state, volume, &may_take_copy))
        .collect();

    for location in state.locations().filter(|location| location.is_host_path() && !location.is_new) {
        if location.nodes.values().eq([name]) && !all.iter().any(|known| known.name == location.name) {
            all.push(v1::LostVolume { name: location.name.clone(), ..v1::LostVolume::default() });
        }
    }
    v1::LostNode { name: name.to_owned(), volumes: all, ..v1::LostNode::default() }
}

fn is_of_start_check(state: &State, volume: &Volume) -> bool {
    start_check::previews(state).any(|preview| *preview == volume.ownership.stack)
}

fn lost_volume(state: &State, volume: &Volume, may_take_copy: impl Fn(&NodeId) -> bool) -> v1::LostVolume {
    let copy = volumes::best_copy(state, volume, clock()).map(|(_, copy)| copy);
    let (source, data_of_ms) = if let Some(copy) = copy.filter(|copy| may_take_copy(&copy.to.id)) {
        (Source::Copy, copy.as_of.0)
    } else if volumes::has_backups(state, volume) {
        (Source::Backup, volume.backups.last.as_ref().map_or(0, |last| last.as_of().0))
    } else if volume.ownership.opts_out {
        (Source::Empty, 0)
    } else {
        (Source::Nothing, 0)
    };

    let absent = copies_newer_than(state, volume, data_of_ms)
        .find(|node| !node.is_ready() || !may_take_copy(&node.id));

    v1::LostVolume {
        absent_copy_node: absent.map(|node| node.name.clone()).unwrap_or_default(),
        name: volume.name.clone(),
        source: source.into(),
        data_of_ms,
        may_have_copy: source != Source::Copy && volumes::has_unreported_copy(state, volume),
        is_backup_damaged: checks::is_damaged(state, volume),
    }
}

/// The nodes whose copies may be newer. Restored controllers do not know the time of a copy until its node reports it.
fn copies_newer_than<'a>(
    state: &'a State,
    volume: &'a Volume,
    time_ms: u64,
) -> impl Iterator<Item = &'a Node> {
    let copies = volume.copies.iter().filter(move |(_, copy)| {
        copy.is_wanted
            && !recovery::is_rehearsal(state)
            && (copy.snapshot.is_empty() || copy.as_of.0 > time_ms)
    });
    copies.filter_map(|(id, _)| state.node(id).map(AsRef::as_ref))
}
