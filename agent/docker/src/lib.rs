//! The Docker Engine API over this host's engine, for Docker's own clients: containers, images, builds, volumes,
//! networks, events, and in `swarm` the cluster that the host is in. Docker's other routes are refused by name. Nothing
//! is stored here that outlives the agent.
//!
//! Imports lead downwards only:
//!
//! 1. `server` accepts connections, and `routes` lists every route with its handler.
//! 2. Handlers, one module for each resource: a request in, engine calls, Docker's JSON out. A resource's conversions
//!    are in its folder (`create/`, `container/`, `swarm/spec/`) and import no handler.
//! 3. What they share: `router`, `state`, `cluster`, `error`, `query`, `body`, `model`, `stream`, `time` and the like.
#![forbid(unsafe_code)]

mod archive;
mod attach;
mod body;
mod build;
mod buildkit;
mod cluster;
mod commit;
mod container;
mod create;
mod credentials;
mod error;
mod events;
mod exec;
#[cfg(test)]
mod fixtures;
mod image;
mod lifecycle;
mod log_line;
mod model;
mod network;
mod product;
mod query;
mod quotes;
mod registry;
mod router;
mod routes;
mod server;
mod state;
mod stats;
mod stream;
mod swarm;
mod system;
mod time;
mod top;
mod transfer;
mod unserved;
mod verbatim;
mod version;
mod volume;

pub use cluster::{Cluster, Controllers, Member};
pub use server::serve;
pub use state::{Scope, Settings};
