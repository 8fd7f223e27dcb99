//! `ctl node inspect`.

use std::collections::BTreeMap;
use std::process::ExitCode;

use proto::v1::{
    GenericResource, GetNodeHealthRequest, GetNodeHealthResponse, ListNodesRequest, ListTasksRequest, Node,
    NodePath,
};
use serde::Serialize;

use crate::cmd::container::options::refused::{OfInspect, Refused};
use crate::error::CommandError;
use crate::global::Global;
use crate::output;
use crate::output::rows::{NodeRow, TaskRow};
use crate::output::shape::{self, Shape};

/// Show details of nodes, their tasks and their network paths as JSON
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Node names or IDs
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<String>,
    /// Output format: json, or a Go template applied to each node, such as '{{.Status}}'
    #[arg(long, short = 'f', value_name = "FORMAT", value_parser = shape::shape)]
    format: Option<Shape>,
    /// What Docker knows beyond that.
    #[command(flatten)]
    refused: Refused<OfInspect>,
}

/// Units of something that only people know how to count.
#[derive(Debug, Serialize)]
struct GenericRow {
    kind: String,
    total: u32,
    free: u32,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    names: Vec<String>,
}

impl GenericRow {
    fn of(node: &Node, resource: &GenericResource) -> Self {
        let count = |of: &GenericResource| u32::try_from(of.names.len()).unwrap_or(u32::MAX).max(of.count);
        let free = node.free_generic_resources.iter().find(|free| free.kind == resource.kind);
        let kind = resource.kind.clone();
        let names = resource.names.clone();
        Self { kind, total: count(resource), free: free.map_or(0, count), names }
    }
}

#[derive(Debug, Serialize)]
struct Inspection {
    #[serde(flatten)]
    node: NodeRow,
    labels: BTreeMap<String, String>,
    agent_labels: BTreeMap<String, String>,
    generic_resources: Vec<GenericRow>,
    os: String,
    architecture: String,
    /// `manager` if a controller runs on its host, else `worker`.
    role: &'static str,
    slot: u32,
    joined_at: String,
    running: Vec<TaskRow>,
    /// Where the controllers see it, if a NAT is in between.
    public_address: String,
    paths: Vec<PathRow>,
    problems: Vec<String>,
}

/// From this node to another.
#[derive(Debug, Serialize)]
struct PathRow {
    node: String,
    state: &'static str,
    encrypted: bool,
    relay: Option<String>,
    mtu: u32,
    round_trip_ms: f64,
}

impl From<NodePath> for PathRow {
    fn from(path: NodePath) -> Self {
        Self {
            state: path.state_text(),
            node: path.node,
            encrypted: path.is_encrypted,
            relay: Some(path.relay).filter(|relay| !relay.is_empty()),
            mtu: path.mtu,
            round_trip_ms: f64::from(path.round_trip_us) / 1000.0,
        }
    }
}

/// What a node has reported; nothing if the controllers are too old to know.
pub(super) async fn health(global: &Global, node: &str, wait: bool) -> GetNodeHealthResponse {
    let Ok(mut client) = ctl_client::Target::from(global).status().await else {
        return GetNodeHealthResponse::default();
    };
    let answer = client.get_node_health(GetNodeHealthRequest { node: node.to_owned(), wait }).await;
    answer.map(tonic::Response::into_inner).unwrap_or_default()
}

/// Prints them.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    args.refused.check()?;
    let mut control = crate::cmd::control(global).await?;
    let nodes = control.list_nodes(ListNodesRequest::default()).await?.into_inner().nodes;
    let mut found = Vec::new();
    for name in &args.nodes {
        // Refused when there is none, with what may have been meant.
        let request = ListTasksRequest { node: name.clone(), ..ListTasksRequest::default() };
        let tasks = control.list_tasks(request).await?.into_inner().tasks;
        let node = super::find(&nodes, name).cloned().unwrap_or_default();
        let GetNodeHealthResponse { health, public_address, .. } = health(global, &node.id, false).await;
        let health = health.unwrap_or_default();
        found.push(Inspection {
            public_address,
            paths: health.paths.into_iter().map(PathRow::from).collect(),
            problems: health.problems.into_iter().map(|problem| problem.summary).collect(),
            node: NodeRow::from(&node),
            generic_resources: node.generic_resources.iter().map(|one| GenericRow::of(&node, one)).collect(),
            labels: node.labels.into_iter().collect(),
            agent_labels: node.agent_labels.into_iter().collect(),
            os: node.os,
            architecture: node.architecture,
            role: if node.is_manager { "manager" } else { "worker" },
            slot: node.number,
            joined_at: output::time::rfc3339(node.joined_at_ms),
            running: tasks.iter().filter(|task| is_alive(task)).map(TaskRow::from).collect(),
        });
    }
    shape::documents(args.format.as_ref(), &found)?;
    Ok(ExitCode::SUCCESS)
}

fn is_alive(task: &proto::v1::Task) -> bool {
    task.state < proto::v1::TaskState::Complete as i32
}
