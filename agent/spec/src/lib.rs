//! What a container is asked to be: the types of its options, their notation, and the checks that hold on every host.
//! `ctl`, the controller and the agent share it. It is pure: no IO, clock, async or wire format.
//!
//! Agents store these types in their records, so their serde form must stay readable.
//!
//! # Adding a container option
//!
//! 1. Here, in the file of its subject: a documented field whose default means "as before", its rule in `validate`, and its
//!    notation if it is more than a number or a word. The engine and the controller both call `validate`.
//! 2. The wire: a field in `proto/roadstead/v1`, and a line in `proto/src/spec/`, which the compiler asks for. An older
//!    controller drops a field that it does not know; see `controller/core/src/generation.rs`.
//! 3. Its effect: `apply` in `agent/engine/src/container/isolation/`, and `check` there if it depends on the host.
//! 4. Its flag in `ctl/src/cmd/container/options/`, and for services in `ctl/src/cmd/service/`. If Docker has it, its JSON
//!    field in `agent/docker/src/create/` and `agent/docker/src/container/host_config.rs`.
//! 5. If it gives access to the host: a rule in `controller/src/host_access.rs` and in `agent/src/api/reach.rs`.
#![forbid(unsafe_code)]

mod error;
pub mod health;
pub mod isolation;
pub mod limits;
pub mod mount;
pub mod notation;
pub mod placeholder;
pub mod port;
pub mod restart;
pub mod route;
pub mod signal;
pub mod task;

pub use error::Invalid;
