//! What the features of the agent share: facts about the host, the state of the session, conversions and errors of the API,
//! tracing and shutdown.
#![forbid(unsafe_code)]

pub mod convert;
pub mod error;
pub mod host;
pub mod link;
pub mod rootless;
pub mod shutdown;
pub mod systemd;
pub mod telemetry;
