//! The controller: a Raft voter and the gRPC API of the cluster.
//!
//! This crate has the command line and the data directory, and [`server`] wires the features together. Each feature is a
//! crate in a folder beside `src`, and `controller_core` makes their decisions. ARCHITECTURE.md lists them.
#![forbid(unsafe_code)]

pub mod config;
mod control;
pub mod data_dir;
pub mod server;
pub mod shutdown;
