//! The Docker Engine API over this host's engine, for Docker's own clients.
//!
//! What runs here: an HTTP server on a unix socket, opened by the agent. Each
//! file is one resource of the API: paths in, engine calls, Docker's JSON out.
//!
//! Answered today: the host, containers and what runs in them, images, volumes, events, logins, and in `swarm` the
//! cluster that the host is in. The rest of Docker's calls
//! are refused as not supported, by name, and what Docker does not know either is a page that is not found.
//! Deliberately absent: state that outlives the agent.
#![forbid(unsafe_code)]

mod archive;
mod attach;
mod body;
mod build;
mod buildkit;
mod commit;
mod container;
mod create;
mod credentials;
mod error;
mod events;
mod exec;
mod image;
mod lifecycle;
mod network;
mod query;
mod quotes;
mod registry;
mod server;
mod stats;
mod stream;
mod swarm;
mod system;
mod top;
mod transfer;
mod version;
mod volume;

pub use server::{Scope, Settings, serve};
pub use swarm::{Cluster, Controllers, Member};
