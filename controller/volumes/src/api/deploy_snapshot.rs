//! Has nodes take the snapshot of a stack's volumes before a deploy, and return to it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use controller_api::error::ApiError;
use controller_core::{Command, Node, NodeId, State, try_apply};
use proto::v1;

use super::cluster_volume::{check, replace};
use crate::Context;
use crate::protection::{choose, node, refused, restore};

/// A deploy does not wait longer for a node. It goes on without the snapshot of that node's volumes.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The same for a plan, which a person waits for.
const PLAN_TIMEOUT: Duration = Duration::from_secs(10);

fn holder<'a>(state: &'a State, volume: &str) -> Result<&'a Node, ApiError> {
    let node = state.volume(volume).and_then(|volume| state.node(&volume.node()?));
    node.map(AsRef::as_ref).ok_or_else(|| refused(format!("no node has volume {volume}")))
}

/// Asks the nodes of the request's volumes side by side. Returns the volumes that get no snapshot, and why.
pub async fn take(
    context: &Context,
    state: &State,
    request: &v1::SnapshotBeforeDeployRequest,
) -> BTreeMap<String, String> {
    let mut left_out = BTreeMap::new();
    let mut by_node: BTreeMap<NodeId, (&Node, Vec<String>)> = BTreeMap::new();
    for name in &request.volumes {
        match holder(state, name) {
            Ok(node) => by_node.entry(node.id).or_insert((node, Vec::new())).1.push(name.clone()),
            Err(error) => drop(left_out.insert(name.clone(), error.to_string())),
        }
    }

    let mut calls = Vec::new();
    for (node, volumes) in by_node.into_values() {
        calls.push(async move {
            let own = v1::SnapshotBeforeDeployRequest { volumes: volumes.clone(), ..request.clone() };
            match take_on(context, node, own).await {
                Ok(answer) => answer.left_out.into_iter().collect(),
                Err(error) => Vec::from_iter(volumes.into_iter().map(|name| (name, error.to_string()))),
            }
        });
    }
    left_out.extend(futures::future::join_all(calls).await.concat());
    left_out
}

async fn take_on(
    context: &Context,
    node: &Node,
    request: v1::SnapshotBeforeDeployRequest,
) -> Result<v1::SnapshotBeforeDeployResponse, ApiError> {
    let mut client = node::client(context, node)?;
    let limit = if request.dry_run { PLAN_TIMEOUT } else { TIMEOUT };

    let answer = tokio::time::timeout(limit, client.snapshot_before_deploy(request)).await;
    let answer = answer.map_err(|_| refused(format!("node {} has not answered in time", node.name)))?;
    Ok(answer.map_err(node::failed(node))?.into_inner())
}

/// The return of some volumes to their snapshots of one name.
#[derive(Debug, Clone)]
pub struct Restore {
    pub volumes: BTreeSet<String>,
    pub snapshot: String,
}

impl Restore {
    /// Fails unless each volume can return to its snapshot now. Returns a line for each, for the plan.
    pub async fn check(&self, context: &Context, state: &State) -> Result<Vec<String>, ApiError> {
        let mut lines = Vec::new();
        let mut times = BTreeSet::new();
        for name in &self.volumes {
            let node = holder(state, name)?;
            replace::check_node(state, name, node)?;
            let planned = restore::replacement(state, node, name, String::new());
            try_apply(&mut state.clone(), &restore::command(vec![planned]))?;

            let request = v1::ListSnapshotsRequest { volume: name.clone() };
            let listed =
                check::ask(context, node, async |mut node| node.list_snapshots(request).await).await?;
            let Some(snapshot) = listed.snapshots.iter().rfind(|snapshot| snapshot.name == self.snapshot)
            else {
                return Err(refused(format!(
                    "volume {name} no longer has the snapshot {}. If a restore or a move has left it in the trash, `ctl volume undelete` with the key from `ctl volume trash` brings it back; \
                     otherwise see `ctl backup ls`",
                    self.snapshot
                )));
            };
            times.insert(snapshot.created_at_ms);
            lines.push(format!(
                "volume {name} returns to its data of {}; what it has now stays in the trash for a day",
                choose::time(snapshot.created_at_ms)
            ));
        }

        if let (Some(first), Some(last)) = (times.first(), times.last())
            && first != last
        {
            let seconds = (last - first).div_ceil(1000);
            lines.push(format!(
                "these times are up to {seconds} s apart, so one volume may refer to what another lacks"
            ));
        }
        Ok(lines)
    }

    /// Has the nodes prepare the data. Nothing changes before the command is applied.
    pub async fn stage(&self, context: &Context, state: &State) -> Result<Command, ApiError> {
        let mut staged = Vec::new();
        for name in &self.volumes {
            let node = holder(state, name)?;
            let origin = v1::VolumeOrigin {
                volume: name.clone(),
                snapshot: self.snapshot.clone(),
                ..Default::default()
            };
            let request =
                v1::StageVolumeRequest { origin: Some(origin), keeps_snapshots: true, ..Default::default() };

            let planned = restore::replacement(state, node, name, String::new());
            staged.push(restore::stage_as(context, node, planned, request).await?);
        }
        Ok(restore::command(staged))
    }
}
