//! Docker's Swarm API on a Roadstead cluster. Each request is translated into calls to a controller, made with this node's
//! certificate; the controller decides which user they count as. Nothing of the cluster is stored here.

pub(crate) mod events;
pub(crate) mod file;
pub(crate) mod logs;
mod lookup;
pub(crate) mod membership;
pub(crate) mod network;
pub(crate) mod node;
mod object;
pub(crate) mod service;
mod settings;
mod spec;
pub(crate) mod status;
pub(crate) mod task;
