//! What the commands for cluster volumes share: finding one and its node, and waiting for what the cluster does with it.

use std::time::Duration;

use proto::v1::cluster_volumes_client::ClusterVolumesClient;
use proto::v1::volume_data_client::VolumeDataClient;
use proto::v1::{
    ClusterVolume, CreateClusterVolumeRequest, ListClusterVolumesRequest, ListVolumeStatusRequest,
    RemoveClusterVolumeRequest, ReplaceVolumeRequest, VolumeStatus,
};
use tonic::Code;

use crate::error::{CommandError, Kind};
use crate::global::Global;

/// Between two looks at a volume that changes.
pub(super) const POLL: Duration = Duration::from_millis(100);
/// The largest list that is accepted, in bytes.
const MAX_MESSAGE: usize = 64 << 20;
/// A node that is slower only leaves out details.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a command about this host waits for the controllers.
pub(super) const CLUSTER_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) type Client = ClusterVolumesClient;

pub(super) async fn client(global: &Global) -> Result<Client, CommandError> {
    Ok(ClusterVolumesClient::new(crate::cmd::controller(global).await?)
        .max_decoding_message_size(MAX_MESSAGE))
}

pub(crate) async fn data(global: &Global, node: &str) -> Result<VolumeDataClient, CommandError> {
    crate::cmd::host(&global.on_node(node)).await.map(VolumeDataClient::new)
}

/// Also those that are being removed; none if the controllers are too old to have any.
pub(super) async fn all(client: &mut Client) -> Result<Vec<ClusterVolume>, CommandError> {
    match client.list_cluster_volumes(ListClusterVolumesRequest { with_plain: true }).await {
        Err(status) if status.code() == Code::Unimplemented => Ok(Vec::new()),
        answer => Ok(answer?.into_inner().volumes),
    }
}

/// A warning for each volume that is about to be removed on a node whose disk is full.
pub(crate) fn no_room_in_trash<'a>(volumes: impl IntoIterator<Item = &'a ClusterVolume>) -> Vec<String> {
    let mut warnings = Vec::new();
    for volume in volumes.into_iter().filter(|volume| volume.is_node_full) {
        warnings.push(format!(
            "the disk of node {} is full, so its trash may delete volume {} at once, for good",
            volume.node, volume.name
        ));
    }
    warnings
}

/// All cluster volumes.
pub(crate) async fn list(global: &Global) -> Result<Vec<ClusterVolume>, CommandError> {
    Ok(known(global).await?.into_iter().filter(|volume| !volume.is_plain).collect())
}

/// As [`known`]; `None` if this host's agent is meant, and there is no cluster to ask.
pub(super) async fn known_if_any(global: &Global) -> Result<Option<Vec<ClusterVolume>>, CommandError> {
    if global.node.is_some() || super::means_cluster(global)? {
        return known(global).await.map(Some);
    }
    Ok(tokio::time::timeout(CLUSTER_TIMEOUT, known(global)).await.ok().and_then(Result::ok))
}

/// All volumes that have an ID: also the plain ones of stacks.
pub(crate) async fn known(global: &Global) -> Result<Vec<ClusterVolume>, CommandError> {
    Ok(all(&mut client(global).await?).await?.into_iter().filter(|volume| !volume.is_removed).collect())
}

pub(super) async fn find(global: &Global, name: &str) -> Result<ClusterVolume, CommandError> {
    known(global).await?.into_iter().find(|volume| volume.name == name).ok_or_else(|| {
        CommandError::new(Kind::NotFound, format!("the cluster has no volume {name}")).hint(format!(
            "if only its node knows it, hand it to the cluster:  ctl volume adopt --node NODE {name}"
        ))
    })
}

/// The node that holds a volume.
pub(super) async fn holder(global: &Global, name: &str) -> Result<VolumeDataClient, CommandError> {
    data(global, &find(global, name).await?.node).await
}

/// What a node says of its cluster volumes; nothing if it does not answer.
pub(super) async fn status(global: &Global, node: &str) -> Vec<VolumeStatus> {
    let ask =
        async { data(global, node).await.ok()?.list_volume_status(ListVolumeStatusRequest {}).await.ok() };
    let answer = tokio::time::timeout(STATUS_TIMEOUT, ask).await.ok().flatten();
    answer.map(|answer| answer.into_inner().volumes).unwrap_or_default()
}

/// The volume as it is now; `None` once nothing is left of it. A change of the leader is waited out.
pub(super) async fn look(client: &mut Client, name: &str) -> Result<Option<ClusterVolume>, CommandError> {
    let mut failures = 0;
    loop {
        match all(client).await {
            Err(error) if matches!(error.kind, Kind::Unavailable | Kind::Internal) && failures < 30 => {
                failures += 1;
            }
            listed => return Ok(listed?.into_iter().find(|volume| volume.name == name)),
        }
        tokio::time::sleep(10 * POLL).await;
    }
}

/// Waits until its node has confirmed a volume.
pub(super) async fn confirmed(client: &mut Client, name: &str) -> Result<ClusterVolume, CommandError> {
    loop {
        let volume = look(client, name).await?.filter(|volume| !volume.is_removed);
        let volume = volume.ok_or_else(|| {
            CommandError::new(Kind::Conflict, format!("volume {name} was removed meanwhile"))
        })?;
        let node = &volume.node;
        if !volume.error.is_empty() {
            return Err(CommandError::new(
                Kind::NotConverged,
                format!("volume {name}: node {node}: {}", volume.error),
            ));
        }
        if !volume.is_node_ready {
            return Err(CommandError::new(
                Kind::Unavailable,
                format!("volume {name} is on node {node}, which is down"),
            ));
        }
        if !volume.is_pending && volume.cleaning_nodes.is_empty() {
            return Ok(volume);
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Creates a volume and waits for its data. One that fails is removed again.
pub(super) async fn create(global: &Global, request: CreateClusterVolumeRequest) -> Result<(), CommandError> {
    let name = request.name.clone();
    let mut client = client(global).await?;
    client.create_cluster_volume(request).await?;
    match confirmed(&mut client, &name).await {
        Err(error) if error.kind == Kind::NotConverged => remove(global, &name, false).await.and(Err(error)),
        other => other.map(drop),
    }
}

/// Removes a volume, and waits until the nodes that are up have given its data up.
pub(crate) async fn remove(global: &Global, name: &str, now: bool) -> Result<(), CommandError> {
    let mut client = client(global).await?;
    client.remove_cluster_volume(RemoveClusterVolumeRequest { name: name.to_owned(), now }).await?;
    while let Some(volume) = look(&mut client, name).await?.filter(|volume| volume.is_removed) {
        if volume.cleaning_nodes.is_empty() {
            crate::output::warnings(&volume.problems);
            break;
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}

/// Gives a name to data of a node, and waits until its services run on that.
pub(super) async fn replace(global: &Global, request: ReplaceVolumeRequest) -> Result<(), CommandError> {
    let name = request.name.clone();
    let mut client = client(global).await?;
    client.replace_volume(request).await.map_err(with_replace_hint)?;
    super::moving::wait_for_tasks(global, &mut client, &[name]).await
}

pub(super) fn with_replace_hint(status: tonic::Status) -> CommandError {
    match status.code() {
        Code::AlreadyExists => CommandError::from(status).hint("--replace moves it to the trash"),
        _ => status.into(),
    }
}

/// `VOLUME@SNAPSHOT`, or a volume alone.
pub(super) fn split(text: &str) -> (String, String) {
    let (volume, snapshot) = text.split_once('@').unwrap_or((text, ""));
    (volume.to_owned(), snapshot.to_owned())
}
