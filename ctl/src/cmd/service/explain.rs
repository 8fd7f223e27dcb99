//! `ctl service explain`: why a service is as it is, node by node.

use std::process::ExitCode;

use proto::v1::{ExplainServiceRequest, ExplainServiceResponse};
use serde::Serialize;

use crate::error::CommandError;
use crate::global::Global;
use crate::output::{self, Format};

/// Explain why a service's tasks are pending, and whether each node can run another
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Service name or ID
    service: String,
}

#[derive(Debug, Serialize)]
struct Explanation {
    wanted: u32,
    running: u32,
    slots: Vec<Slot>,
    nodes: Vec<Node>,
    /// Where the data is that decides about its nodes.
    volumes: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Slot {
    slot: u32,
    text: String,
}

#[derive(Debug, Serialize)]
struct Node {
    node: String,
    tasks: u32,
    takes_more: bool,
    refusal: String,
    /// When it takes the next one.
    turn: String,
}

impl From<ExplainServiceResponse> for Explanation {
    fn from(told: ExplainServiceResponse) -> Self {
        let node = |verdict: proto::v1::NodeVerdict| Node {
            node: verdict.node,
            tasks: verdict.tasks,
            takes_more: verdict.refusal.is_empty(),
            refusal: verdict.refusal,
            turn: verdict.turn,
        };
        Self {
            wanted: told.wanted,
            running: told.running,
            slots: told.slots.into_iter().map(|note| Slot { slot: note.slot, text: note.text }).collect(),
            nodes: told.nodes.into_iter().map(node).collect(),
            volumes: told.volumes,
        }
    }
}

impl Explanation {
    fn lines(&self, service: &str) -> Vec<String> {
        let mut lines = vec![format!("{} of {} tasks are in the desired state", self.running, self.wanted)];
        lines.extend(self.volumes.iter().cloned());
        lines.extend(self.slots.iter().map(|slot| format!("{service}.{}  {}", slot.slot, slot.text)));
        lines.extend(self.nodes.iter().map(|node| {
            let has = match node.tasks {
                0 => "has none of its tasks".to_owned(),
                1 => "has one of its tasks".to_owned(),
                tasks => format!("has {tasks} of its tasks"),
            };
            let next = if node.takes_more { &node.turn } else { &node.refusal };
            let next = if next.is_empty() { String::new() } else { format!("; {next}") };
            format!("node {}  {has}{next}", node.node)
        }));
        lines
    }
}

/// Prints the explanation.
///
/// # Errors
/// When there is no such service.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut steer = crate::cmd::steer(global).await?;
    let request = ExplainServiceRequest { service: args.service.clone() };
    let told = Explanation::from(steer.explain_service(request).await?.into_inner());
    match global.output {
        Format::Json => output::json(&told),
        Format::Table => told.lines(&args.service).iter().for_each(|line| output::line(line)),
    }
    Ok(ExitCode::SUCCESS)
}
