//! Calls to the nodes that run restic.

use std::collections::BTreeSet;

use controller_api::error::ApiError;
use controller_ca::node_client::Destination;
use controller_core::image::distribution;
use controller_core::volume::protection;
use controller_core::{Node, NodeId, State, generation, recovery};
use proto::v1;
use proto::v1::images_client::ImagesClient;
use proto::v1::node_backups_client::NodeBackupsClient;
use tonic::{Code, Status};

use super::refused;
use crate::Context;

/// The list of a repository with years of hourly backups.
const MAX_MESSAGE: usize = 64 << 20;

pub(crate) fn check(node: &Node) -> Result<(), ApiError> {
    match node.is_ready() {
        false => Err(refused(format!("node {} is down", node.name))),
        true if node.description.agent_generation < generation::PROTECTION => {
            Err(refused(format!("the agent of node {} is too old for this; upgrade it first", node.name)))
        }
        true => Ok(()),
    }
}

pub(crate) fn client(context: &Context, node: &Node) -> Result<NodeBackupsClient, ApiError> {
    check(node)?;
    Ok(NodeBackupsClient::new(context.nodes.channel(&Destination::of(node))?)
        .max_decoding_message_size(MAX_MESSAGE))
}

/// For `map_err`.
pub(crate) fn failed(node: &Node) -> impl Fn(Status) -> ApiError {
    |status| refused(format!("node {}: {}", node.name, status.message()))
}

/// For work that any node can do. It stays the same one, whose cache is warm.
pub(crate) fn any(state: &State) -> Result<&Node, ApiError> {
    let mut nodes = distribution::holders_first(state);
    // A restored State has them as ready, but they may be lost.
    let unheard: BTreeSet<NodeId> = protection::awaited(state).map(|node| node.id).collect();
    nodes.retain(|node| !unheard.contains(&node.id));

    let first = nodes.iter().find(|node| check(node).is_ok()).or(nodes.first());
    first.copied().map(AsRef::as_ref).ok_or_else(|| refused("no node is up"))
}

/// The first node that has a distributed image.
pub(crate) async fn with_image(
    context: &Context,
    state: &State,
    image: &str,
) -> Result<Option<NodeId>, ApiError> {
    let mut outcome = Ok(None);
    for node in distribution::holders_first(state) {
        let mut client = ImagesClient::new(context.nodes.channel(&Destination::of(node))?);
        match client.list_image_blobs(v1::ListImageBlobsRequest { image: image.to_owned() }).await {
            Ok(_) => return Ok(Some(node.id)),
            Err(status) if status.code() == Code::NotFound => {}
            Err(status) => outcome = Err(failed(node)(status)),
        }
    }
    outcome
}

/// The node that has a volume if that is up, or else [`any`].
pub(crate) fn near<'a>(state: &'a State, volume: &str) -> Result<&'a Node, ApiError> {
    let holder = state.volume(volume).and_then(|volume| state.node(&volume.node()?));
    holder.filter(|node| node.is_ready()).map_or_else(|| any(state), |node| Ok(node))
}

/// A repository with the secret of this name.
pub(crate) fn repository(
    context: &Context,
    state: &State,
    location: String,
    secret: &str,
) -> v1::AssignedBackup {
    v1::AssignedBackup {
        repository: location,
        secret: super::secret(&context.ca, state, secret),
        secret_name: secret.to_owned(),
        is_read_only: recovery::is_rehearsal(state),
        lineage: Some(recovery::lineage(state).into()),
        ..v1::AssignedBackup::default()
    }
}

pub(crate) async fn open(
    context: &Context,
    node: &Node,
    repository: v1::AssignedBackup,
    create: bool,
) -> Result<v1::OpenRepositoryResponse, ApiError> {
    let request = v1::OpenRepositoryRequest { repository: Some(repository), create };
    Ok(client(context, node)?.open_repository(request).await.map_err(failed(node))?.into_inner())
}
