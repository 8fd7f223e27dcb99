//! The client library of Roadstead: what `ctl` does, without a command line or a terminal.
//!
//! - [`Target`] names a cluster and a host; [`context`], [`connect`] and [`ssh`] reach them.
//! - [`view`] has objects as users see them; [`error`] has failures with hints and exit codes.
#![forbid(unsafe_code)]

pub mod connect;
pub mod context;
pub mod error;
mod platform;
pub mod ssh;
mod target;
pub mod view;

pub use target::Target;
