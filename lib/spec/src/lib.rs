//! What a container is asked to be: the types of its options, their notation, and the checks that hold on every host.
//! `ctl`, the controller and the agent share it. It is pure: no IO, clock, async or wire format.
//!
//! Agents store these types in their records, so their serde form must stay readable.
//!
//! # Adding a container option
//!
//! 1. Here, in the file of its subject: a documented field whose default means "as before", its rule in `validate`, and its
//!    notation if it is more than a number or a word. The engine and the controller both call `validate`.
//! 2. The wire: a field in `proto/roadstead/v1`, and both conversions in `proto/src/spec/`, which the compiler asks for. An
//!    older controller drops a field that it does not know; see `controller/core/src/generation.rs`.
//! 3. Its effect: `apply` in `agent/engine/src/container/isolation/`, and `check` there if it depends on the host.
//! 4. Its entrances: a flag in `ctl/src/cmd/container/options/`, which `run` and `service` share; a key in
//!    `ctl/compose/src/translate/`; if Docker has it, a field in `agent/docker/src/create/`; if Swarm has it, in
//!    `agent/docker/src/swarm/spec/` and `ctl/src/cmd/import/service.rs`.
//! 5. Its views, which the compiler asks for: `agent/docker/src/container/host_config.rs` for containers and
//!    `lib/views/src/options.rs` for services. What Swarm's model lacks appears in a label by itself.
//! 6. If it gives access to the host: a rule in `controller/api/src/host_access.rs` and in `agent/api/src/reach.rs`.
//! 7. A row in `tests/cluster/options.rs`, which follows it from each entrance to each view and into the kernel.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod architecture;
pub mod autoscale;
pub mod canary;
pub mod defaults;
pub mod elapsed;
mod error;
pub mod follow;
pub mod git;
pub mod health;
pub mod image;
pub mod interpolation;
pub mod isolation;
pub mod limits;
pub mod mount;
pub mod notation;
pub mod pattern;
pub mod placeholder;
pub mod port;
pub mod preview;
pub mod reach;
pub mod restart;
pub mod route;
pub mod settings;
pub mod signal;
pub mod task;
pub mod trust;
pub mod variables;
pub mod windows;

pub use error::{Invalid, ParseError};
