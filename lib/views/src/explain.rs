//! Why a service is as it is, node by node.

use proto::v1::ExplainServiceResponse;
use serde::Serialize;

/// Why the tasks of a service wait, and whether each node can run another.
#[derive(Debug, Serialize)]
pub struct Explanation {
    wanted: u32,
    running: u32,
    slots: Vec<Slot>,
    nodes: Vec<Node>,
    /// Where the data is that decides about its nodes.
    volumes: Vec<String>,
    /// Its load, what autoscaling makes of that, and how its canary is doing.
    scaling: Vec<String>,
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
            scaling: told.scaling,
        }
    }
}

impl Explanation {
    /// In words, for the service with this name.
    pub fn lines(&self, service: &str) -> Vec<String> {
        let mut lines = vec![format!("{} of {} tasks are in the desired state", self.running, self.wanted)];
        lines.extend(self.scaling.iter().chain(&self.volumes).cloned());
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
