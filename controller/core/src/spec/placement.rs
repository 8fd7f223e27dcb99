//! Which of the nodes that a task may run on it prefers.

use container_spec::ParseError;
use serde::{Deserialize, Serialize};

use crate::spec::constraint::Subject;

/// How nodes are filled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Strategy {
    /// The emptiest first.
    #[default]
    Spread,
    /// The fullest that has room first, so that others stay free.
    Binpack,
}

/// Where the tasks of a service go, beyond its constraints. A change moves no task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Placement {
    /// `spread=node.labels.zone`: as many tasks for each value; further ones within the values of those before.
    pub preferences: Vec<String>,
    /// The most tasks of the service on one node; 0: as many as it holds.
    pub max_per_node: u32,
    /// How nodes are filled.
    pub strategy: Strategy,
}

/// Reads a preference.
pub fn preference(text: &str) -> Result<Subject, ParseError> {
    let subject = text.strip_prefix("spread=").and_then(|subject| Subject::parse(subject.trim()));
    subject.ok_or_else(|| format!("{text:?} is not a preference: write spread=node.labels.KEY").into())
}
