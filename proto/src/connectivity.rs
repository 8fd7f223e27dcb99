//! Paths between nodes in words, the same for `ctl`, the dashboard and the agent's log.

use crate::v1::{NodePath, node_path::State};

impl NodePath {
    /// Whether it works.
    pub fn state_text(&self) -> &'static str {
        match self.state() {
            State::Unknown => "unknown",
            State::Up => "up",
            State::Down => "down",
            State::LosesLargePackets => "loses large packets",
            State::NoDirectTunnel => "down for encrypted networks",
        }
    }
}
