//! Logs, traces and W3C trace context, for all programs.
//!
//! Logs go to standard error, filtered by `RUST_LOG`. Spans go to an OpenTelemetry collector if
//! `OTEL_EXPORTER_OTLP_ENDPOINT` names one. Without a collector they still have ids, so a trace that passes through a
//! program is not cut there.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod aliases;
mod context;
mod export;
mod fields;
mod setup;
mod spans;

pub use self::context::{TRACEPARENT, continue_trace, current_traceparent, set_parent};
pub use self::setup::{Daemon, Telemetry, exports, start_command, start_daemon};
pub use self::spans::{Step, record_failure, record_steps};
