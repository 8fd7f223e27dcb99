//! The controller as its callers see it: a real server over TLS on loopback,
//! with the real leader loop, over a Raft log in memory.

mod access;
mod control;
mod dispatch;
mod forward;
mod generation;
mod identity;
mod images;
mod logs;
mod network;
mod node_api;
mod options;
mod rig;
mod secrets;
mod stacks;
mod trace;
mod usage;
