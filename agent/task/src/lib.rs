//! What an agent does next about a task, as pure functions: no IO, no clock, no async.
//!
//! - [`assignment`] holds the tasks that the controller assigned to this node, and applies its changes.
//! - [`machine`] decides the next step of one task.
//! - [`overlap`] decides whether a task has to wait for another container that writes its data.
//! - [`ports`] follows the ports of a task that routes lead to, until they accept connections.
//! - [`status`] is what the agent reports about a task.
//! - [`volume`] decides the next step of one cluster volume.
//!
//! The agent performs the steps on real containers, the simulator (`tests/sim`) on simulated ones.
#![forbid(unsafe_code)]

pub mod assignment;
pub mod machine;
pub mod overlap;
pub mod ports;
pub mod status;
pub mod volume;
