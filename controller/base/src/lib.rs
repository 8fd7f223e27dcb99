//! Small things that all of the controller's crates use: the clock, IDs, the calling user, tracing and shutdown.
#![forbid(unsafe_code)]

pub mod calendar;
pub mod caller;
pub mod cause;
pub mod clock;
pub mod closing;
pub mod ids;
pub mod pace;
pub mod suggest;
pub mod systemd;
pub mod telemetry;
