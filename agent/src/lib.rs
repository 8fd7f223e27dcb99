//! The agent: the daemon on every host. It runs containers through
//! `agent_engine`, alone or as a node of a cluster.
//!
//! This crate has the command line and the checks of the host. [`daemon`] wires the features that every agent has, and
//! [`cluster`] those of a node. Each feature is a crate in a folder beside `src`; ARCHITECTURE.md lists them.
#![forbid(unsafe_code)]

pub mod cluster;
pub mod config;
pub mod daemon;
pub mod data_format;
pub mod docker;
pub mod failure;
pub mod halt;
pub mod membership;
pub mod preflight;
pub mod rootless;
