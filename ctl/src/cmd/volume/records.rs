//! What the controllers know of stacks' volumes: which node has each. A record keeps tasks on that node, so it has to go
//! when its volume does.

use proto::v1::stacks_client::StacksClient;
use proto::v1::{
    ForgetStackVolumeRequest, GetVolumeRequest, ListNodesRequest, ListStackVolumesRequest, StackVolume,
};
use tonic::Code;

use crate::error::CommandError;
use crate::global::Global;

/// The largest list of records that is accepted, in bytes.
const MAX_MESSAGE: usize = 64 << 20;

async fn client(global: &Global) -> Result<StacksClient, CommandError> {
    Ok(StacksClient::new(crate::cmd::controller(global).await?).max_decoding_message_size(MAX_MESSAGE))
}

/// All records; none if the controllers are too old to keep any.
pub(crate) async fn list(global: &Global) -> Result<Vec<StackVolume>, CommandError> {
    ask(global, ListStackVolumesRequest::default()).await
}

/// The data of a node, with what a drain would do with it. Older controllers answer with all records.
pub(crate) async fn of_drain(global: &Global, node: &str) -> Result<Vec<StackVolume>, CommandError> {
    ask(global, ListStackVolumesRequest { drain: node.to_owned() }).await
}

async fn ask(global: &Global, request: ListStackVolumesRequest) -> Result<Vec<StackVolume>, CommandError> {
    match client(global).await?.list_stack_volumes(request).await {
        Err(status) if status.code() == Code::Unimplemented => Ok(Vec::new()),
        answer => Ok(answer?.into_inner().volumes),
    }
}

/// Whether a record is of a host path and not of a volume.
pub(crate) fn is_path(record: &StackVolume) -> bool {
    record.name.starts_with('/')
}

/// Removes those of the records whose volume no node of the cluster has any more, and answers how many these were. A path
/// is not removed from its node, and counts as gone.
pub(crate) async fn forget_removed(global: &Global, records: &[StackVolume]) -> Result<usize, CommandError> {
    if records.is_empty() {
        return Ok(0);
    }
    let nodes =
        crate::cmd::control(global).await?.list_nodes(ListNodesRequest::default()).await?.into_inner().nodes;
    let mut stacks = client(global).await?;
    let mut forgotten = 0;
    for record in records {
        let mut is_kept = false;
        let holders =
            nodes.iter().filter(|node| record.nodes.is_empty() || record.nodes.contains(&node.name));
        for node in holders.filter(|_| !is_path(record)) {
            is_kept |= may_have(global, &node.id, &record.name).await;
        }
        if !is_kept {
            let request = ForgetStackVolumeRequest { stack: record.stack.clone(), name: record.name.clone() };
            match stacks.forget_stack_volume(request).await {
                // Its node has told the controllers first.
                Err(status) if status.code() != Code::NotFound => return Err(status.into()),
                _ => forgotten += 1,
            }
        }
    }
    Ok(forgotten)
}

/// A node that does not answer may.
async fn may_have(global: &Global, node: &str, name: &str) -> bool {
    let Ok(mut client) = super::volumes(&global.on_node(node)).await else { return true };
    let answer = client.get_volume(GetVolumeRequest { name: name.to_owned() }).await;
    !answer.is_err_and(|status| status.code() == Code::NotFound)
}
