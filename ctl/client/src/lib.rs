//! The client library of Roadstead: what `ctl` does, without a command line or a terminal.
//!
//! | To | Use |
//! |---|---|
//! | connect to a cluster or a host | [`Target`]; below it [`context`], [`connect`] and [`ssh`] |
//! | build an image | [`build::run`] |
//! | send an image to the nodes, or remove it from them | [`ship`] |
//! | find the stack of a folder, and load its project | [`project::stack_name`], [`project::load_for_deploy`] |
//! | deploy a Compose [`Project`], roll back, remove | [`deploy`]: plan, apply, wait |
//! | keep a stack in step with its sources | [`watch::run`] |
//! | update a service | [`service::update`] |
//! | wait for a service, or read its logs | [`follow`] |
//! | read the cluster's events | [`events`] |
//! | show objects | [`view`] |
//!
//! Nothing here prints or asks. Long operations take a [`Client`], whose [`Frontend`] receives [`Event`]s and supplies
//! registry credentials. Waiting ends when its future is dropped. Failures are [`error::CommandError`]s: decide by their
//! kind and reason, never by their text.
//!
//! Calls that only Unix has are in `platform`.
#![forbid(unsafe_code)]

pub mod build;
mod client;
pub mod connect;
pub mod context;
pub mod deploy;
pub mod error;
mod event;
pub mod events;
pub mod follow;
mod git;
pub mod input;
pub mod platform;
pub mod project;
pub mod service;
pub mod ship;
pub mod ssh;
mod target;
pub mod watch;

pub use views as view;

pub use client::{Client, Frontend};
pub use event::{Event, Progress, StoredCopy};
pub use project::Project;
pub use target::Target;
