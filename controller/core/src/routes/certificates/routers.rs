//! Whether the routers know an ACME challenge. The directory may ask any of them, from several places.

use crate::{ids::NodeId, state::State};

/// The first generation of agents that acknowledge challenges.
const ACKNOWLEDGING_GENERATION: u32 = 7;

/// The nodes that serve routes, by name, sorted by what they know of one challenge.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Delivery {
    /// Have acknowledged it.
    pub acknowledged: Vec<String>,
    /// Are up, and have not acknowledged it.
    pub awaited: Vec<String>,
    /// Are up, with an agent that is too old to acknowledge it.
    pub too_old: Vec<String>,
    /// Are down. Nobody waits for them, although their routers may still serve.
    pub down: Vec<String>,
}

impl Delivery {
    /// Sorts the cluster's routers.
    pub fn of(state: &State, has_acknowledged: impl Fn(&NodeId) -> bool) -> Self {
        let mut delivery = Self::default();
        for node in state.nodes().filter(|node| state.is_router(&node.id)) {
            let list = if has_acknowledged(&node.id) {
                &mut delivery.acknowledged
            } else if !node.is_ready() {
                &mut delivery.down
            } else if node.description.agent_generation < ACKNOWLEDGING_GENERATION {
                &mut delivery.too_old
            } else {
                &mut delivery.awaited
            };
            list.push(node.name.clone());
        }
        delivery
    }

    /// Whether any router can answer the challenge.
    #[must_use]
    pub fn has_router(&self) -> bool {
        !self.acknowledged.is_empty() || !self.too_old.is_empty()
    }

    /// Names the nodes that may not know the challenge; `None` if there are none.
    #[must_use]
    pub fn gaps(&self) -> Option<String> {
        let down = self.down.iter().map(|name| format!("{name} (down)"));
        let names: Vec<_> = self.awaited.iter().cloned().chain(down).collect();
        (!names.is_empty()).then(|| format!("the challenge has not reached the router on {}", nodes(&names)))
    }
}

fn nodes(names: &[String]) -> String {
    match names {
        [one] => format!("node {one}"),
        [a, b, c, rest @ ..] if !rest.is_empty() => format!("nodes {a}, {b}, {c} and {} more", rest.len()),
        _ => format!("nodes {}", names.join(", ")),
    }
}
