//! Which generation all controllers, or all agents, have reached.

use std::sync::Arc;

use super::State;
use crate::generation::{self, GENERATION};
use crate::object::Controller;

impl State {
    /// What all controllers know by now.
    #[must_use]
    pub fn generation(&self) -> u32 {
        self.controllers().map(|controller| controller.release.generation).min().unwrap_or(GENERATION)
    }

    /// Whether the leader's plans and the agents' reports may speak of volumes. A controller that is joining and has not
    /// said its generation yet does not stop that: what agents report meanwhile would be lost.
    #[must_use]
    pub fn records_volumes(&self) -> bool {
        self.records(6)
    }

    /// The same for the ports of tasks that routes lead to.
    #[must_use]
    pub fn records_route_ports(&self) -> bool {
        self.records(7)
    }

    /// The same for cluster volumes.
    #[must_use]
    pub fn records_cluster_volumes(&self) -> bool {
        self.records(8)
    }

    /// The same for the IDs and owners of all volumes, and for what nodes say of their disks.
    #[must_use]
    pub fn records_disks(&self) -> bool {
        self.records(generation::PROTECTION)
    }

    /// The same for alerts.
    #[must_use]
    pub fn records_alerts(&self) -> bool {
        self.records(9)
    }

    /// Whether no controller has said that it is older than `generation`.
    #[must_use]
    pub fn records(&self, generation: u32) -> bool {
        self.controllers().all(|controller| !(1..generation).contains(&controller.release.generation))
    }

    /// The same, and the agents of all nodes that are up know it too.
    #[must_use]
    pub fn is_upgraded_to(&self, generation: u32) -> bool {
        self.records(generation)
            && self.nodes().all(|node| !node.is_ready() || node.description.agent_generation >= generation)
    }

    /// A controller that does not know this generation, or has not said so yet.
    #[must_use]
    pub fn behind(&self, generation: u32) -> Option<&Arc<Controller>> {
        self.controllers().find(|controller| controller.release.generation < generation)
    }
}
