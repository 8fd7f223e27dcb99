//! The trash of volumes, which each node keeps for itself.

use std::cmp::Reverse;
use std::time::Duration;

use proto::v1;
use proto::v1::volumes_client::VolumesClient;

use crate::Result;
use crate::view::{View, if_allowed};

const NODE_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct Entry {
    pub(crate) node: String,
    pub(crate) key: String,
    pub(crate) volume: v1::DiskVolume,
    pub(crate) cause: &'static str,
    /// `None` until the node has measured it.
    pub(crate) used_bytes: Option<u64>,
    pub(crate) removed_at_ms: u64,
    pub(crate) expires_at_ms: u64,
}

#[derive(Default)]
pub(crate) struct Trash {
    /// The newest first.
    pub(crate) entries: Vec<Entry>,
    /// Which nodes are left out.
    pub(crate) warnings: Vec<String>,
}

/// Of the node that the parameter `node` names, or of all.
pub(crate) async fn list(view: &View) -> Result<Trash> {
    let mut nodes = view.nodes().await?;
    nodes.retain(|node| ["", &node.name].contains(&view.url.get("node")));
    let answers = futures::future::join_all(nodes.iter().map(|node| of_node(view, node))).await;
    let mut trash = Trash::default();
    for (node, answer) in nodes.iter().zip(answers) {
        match if_allowed(answer) {
            Ok(entries) => trash.entries.extend(entries),
            Err(status) => trash.warnings.push(format!(
                "the trash of node {} is left out: {}",
                node.name,
                status.message()
            )),
        }
    }
    trash.entries.sort_by_key(|entry| Reverse(entry.removed_at_ms));
    Ok(trash)
}

async fn of_node(view: &View, node: &v1::Node) -> Result<Vec<Entry>> {
    if node.status() == v1::node::Status::Down {
        return Err(tonic::Status::unavailable("it is down"));
    }
    let mut client = VolumesClient::new(view.agent(&node.name).with_timeout(NODE_TIMEOUT));
    let entries = client.list_trash(v1::ListTrashRequest {}).await?.into_inner().entries;
    let entry = |listed: v1::TrashEntry| Entry {
        node: node.name.clone(),
        cause: views::volume::trash_cause(&listed),
        used_bytes: listed.used_bytes,
        removed_at_ms: listed.removed_at_ms,
        expires_at_ms: listed.expires_at_ms,
        key: listed.key,
        volume: listed.volume.unwrap_or_default(),
    };
    Ok(entries.into_iter().map(entry).collect())
}
