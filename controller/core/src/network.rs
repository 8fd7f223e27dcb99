//! Networks: overlay networks and their addresses, what each node has to know of them, and the network between the hosts.

pub(crate) mod apply;
pub(crate) mod container;
pub mod fabric;
pub(crate) mod health;
pub mod ranges;
pub mod underlay;
