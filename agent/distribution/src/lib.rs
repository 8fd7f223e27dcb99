//! How images reach this node: pulls for tasks, layers shared with other nodes, the embedded demo image, and this node's
//! part of the cluster's registry (`agent_registry`).
#![forbid(unsafe_code)]

pub mod fetch;
pub mod hello;
pub mod login;
pub mod peer;
pub mod registry;
