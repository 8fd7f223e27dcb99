//! `ctl node inspect`.

use std::collections::BTreeMap;
use std::process::ExitCode;

use proto::v1::{GenericResource, ListNodesRequest, ListTasksRequest, Node};
use serde::Serialize;

use crate::cmd::container::options::refused::{OfInspect, Refused};
use crate::error::CommandError;
use crate::global::Global;
use crate::output;
use crate::output::rows::{NodeRow, TaskRow};
use crate::output::shape::{self, Shape};

/// Show details of nodes and their tasks as JSON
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
}

/// Prints them.
///
/// # Errors
/// When there is no such node.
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
        found.push(Inspection {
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
