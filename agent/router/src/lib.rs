//! The router of a host: a reverse proxy that terminates TLS and spreads requests over the tasks of services.
//!
//! It is a process of its own ([`run`]), which the agent configures through a [`Client`]. One thread answers
//! the control socket and accepts connections (`process`, `listener`). Each connection then stays on one of the
//! `workers`, where `serve` serves it and `proxy` handles its requests, by the current `table` and over that
//! worker's `pool` of connections to tasks.
#![forbid(unsafe_code)]

mod access_log;
mod client;
mod clock;
mod config;
mod connection;
mod connector;
mod control;
mod counter;
mod error;
mod inbound;
mod listener;
mod load;
mod process;
mod proxy;
mod recent;
mod serve;
mod socket;
mod stale;
mod table;
mod tls;
mod traffic;

pub use self::control::Status;
pub use client::Client;
pub use config::{
    AccessLog, Backend, BackendTls, BasicAuth, Certificate, Config, ForwardAuth, Protocol, RateLimit,
    Redirect, Route, RouteTimeouts, Timeouts,
};
pub use error::Error;
pub use listener::OpenSocket;
pub use load::Load;
pub use process::{run, run_with};
pub use recent::RecordedRequest;
pub use traffic::{LATENCY_BOUNDS, Requests};
