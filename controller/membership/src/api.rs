//! The calls with which users manage controllers, nodes and join tokens.

pub mod cluster;
pub(crate) mod controller;
pub mod node;
pub(crate) mod recovery;
mod swarm;
pub mod token;
