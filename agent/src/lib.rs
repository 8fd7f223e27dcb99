//! The agent: the daemon on every host. It runs containers through
//! `agent_engine`, alone or as a node of a cluster.
//!
//! | module | what it owns |
//! |---|---|
//! | [`config`], [`preflight`] | the command line; whether this host is fit |
//! | [`daemon`], [`shutdown`] | making all parts, and ending them |
//! | [`swarm`] | entering and leaving a cluster, and the controller of a manager |
//! | [`cluster`] | what an agent does only as a node of a cluster |
//! | [`identity`], [`tls`] | the node's certificate; connections to controllers |
//! | [`session`], [`report`] | what the controller wants, what it is told |
//! | [`task`] | the supervisor that runs `agent_task`'s machine, and tasks as containers |
//! | [`peer`] | layers of images from and for other nodes |
//! | [`volume`] | cluster volumes, and containers that change hosts |
//! | [`fabric`] | the cluster's networks on this host |
//! | [`router`] | the process that serves the cluster's routes on this host |
//! | [`floating`] | the addresses that one router holds at a time |
//! | [`publish`], [`convert`], [`clock`] | published ports; wire and engine words; the time |
//! | [`api`], [`server`], [`error`] | the Node API, where it is served, its errors |
//! | [`halt`] | `agent shutdown`: ending all of it from outside |
//! | [`hello`] | the embedded image |
//! | [`usage`], [`prometheus`] | what the host and its containers use: samples for the controller, and metrics |
//! | [`telemetry`] | logs and traces |
//! | [`oci`] | the command line of an OCI runtime, another program but for its file |
#![forbid(unsafe_code)]

pub mod cluster;
pub mod config;
pub mod daemon;
pub mod docker;
pub mod failure;
pub mod halt;
mod membership;
pub mod preflight;
pub mod rootless;
