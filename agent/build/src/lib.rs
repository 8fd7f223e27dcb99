//! The image builder. It speaks BuildKit's protocol, and every build takes one road:
//!
//! ```text
//! Dockerfile ─▶ language ─▶ plan ─┐
//! frontend image, LLB client ─────┴─▶ LLB ─▶ graph ─▶ solve ─▶ export
//! ```
//!
//! `language`, `plan` and `graph` are pure. `frontend` gives the planner what it asks for, or runs a frontend image. `solve`
//! runs steps in containers of the engine, unless `cache` has their result. Clients call `api`, and are called back over
//! their `session` for files, secrets and logins. `classic` is for clients that have no session.
//!
//! A `Builder` starts and records builds. Each is a `solve::Build`, and all of them share one `worker`.
#![forbid(unsafe_code)]

mod api;
mod builder;
mod cache;
mod capabilities;
mod classic;
mod client;
mod contexts;
mod digests;
mod epoch;
mod error;
mod export;
mod frontend;
mod graph;
mod history;
mod language;
mod location;
mod operator;
mod options;
mod plan;
mod progress;
mod scratch;
mod select;
mod session;
mod snapshot;
mod solve;
mod store;
mod worker;

pub use builder::Builder;
pub use classic::Classic;
pub use error::{Error, pull_code};
