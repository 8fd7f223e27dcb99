//! Backs volumes on several nodes up at one instant: no node thaws its containers before all have frozen theirs.

use std::collections::BTreeMap;

use controller_api::error::ApiError;
use controller_base::clock::clock;
use controller_core::{Node, NodeId, State};
use futures::future::try_join_all;
use proto::{Streaming, v1};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{node, refused};
use crate::Context;

/// One node's part.
struct Call<'a> {
    node: &'a Node,
    requests: mpsc::Sender<v1::BackUpTogetherRequest>,
    responses: Streaming<v1::BackUpTogetherResponse>,
}

impl Call<'_> {
    async fn step(&mut self, request: v1::BackUpTogetherRequest) -> Result<Vec<v1::VolumeBackup>, ApiError> {
        // A node that has hung up says why below.
        let _ = self.requests.send(request).await;
        let response = self.responses.message().await.map_err(node::failed(self.node))?;
        Ok(response.ok_or_else(|| refused(format!("node {} broke the backup off", self.node.name)))?.backups)
    }
}

/// The caller holds `Context::backup_lock`: two of these could wait for each other.
pub(crate) async fn back_up(
    context: &Context,
    state: &State,
    names: &[String],
) -> Result<Vec<v1::VolumeBackup>, ApiError> {
    let mut by_node: BTreeMap<NodeId, (&Node, Vec<String>)> = BTreeMap::new();
    for name in names {
        let holder = state.volume(name).and_then(|volume| state.node(&volume.node()?));
        let holder = holder.ok_or_else(|| refused(format!("no node has volume {name}; see `ctl status`")))?;
        by_node.entry(holder.id).or_insert((holder, Vec::new())).1.push(name.clone());
    }
    let mut prepared = Vec::new();
    for (node, volumes) in by_node.into_values() {
        let mut client = node::client(context, node)?;
        prepared.push(async move {
            let (requests, waiting) = mpsc::channel(1);
            let responses =
                client.back_up_together(ReceiverStream::new(waiting)).await.map_err(node::failed(node))?;
            let mut call = Call { node, requests, responses: responses.into_inner() };
            call.step(v1::BackUpTogetherRequest { volumes, instant_ms: 0 }).await.map(|_| call)
        });
    }
    let mut calls = try_join_all(prepared).await?;
    let request = v1::BackUpTogetherRequest { volumes: Vec::new(), instant_ms: clock().0 };
    let frozen: Vec<_> = calls.iter_mut().map(|call| call.step(request.clone())).collect();
    try_join_all(frozen).await?;
    let finished: Vec<_> = calls.iter_mut().map(|call| call.step(request.clone())).collect();
    let mut backups = try_join_all(finished).await?.concat();
    for backup in backups.iter_mut().flat_map(|made| &mut made.backup) {
        backup.created_at_ms = request.instant_ms;
        backup.is_of_set = true;
    }
    backups.sort_by(|one, other| one.volume.cmp(&other.volume));
    Ok(backups)
}
