//! Who belongs to the cluster: nodes, controllers, their tokens and the root certificate.

pub(crate) mod cluster;
pub(crate) mod controller;
pub(crate) mod health;
pub(crate) mod node;
pub(crate) mod root;
pub(crate) mod swarm;
