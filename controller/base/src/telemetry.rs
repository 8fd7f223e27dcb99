//! The controller's logs and spans. The state machine knows no trace context: a command carries an opaque string, made by
//! [`current_traceparent`].

use telemetry::{Daemon, Telemetry};
pub use telemetry::{continue_trace, current_traceparent};
use tracing::Span;

/// Starts logs and traces for this process. Call it inside the tokio runtime.
pub fn start() -> Telemetry {
    telemetry::start_daemon(&Daemon {
        service: "controller",
        // raft-engine warns about the zeros that a killed process leaves in the log; our own scan reports what matters.
        quiet: "raft_engine=error",
        // An agent's session lasts for days.
        untraced: "raft_engine=off,controller_dispatch::session=off",
        show_target: false,
    })
}

/// The span of one call.
pub fn rpc_span(path: &str) -> Span {
    tracing::info_span!(
        "rpc",
        otel.name = path.trim_start_matches('/'),
        otel.kind = "server",
        otel.status_code = tracing::field::Empty,
        otel.status_description = tracing::field::Empty,
    )
}

/// Marks the span of a call that ended with an error.
pub fn record_status(span: &Span, status: &tonic::Status) {
    if status.code() != tonic::Code::Ok {
        telemetry::record_failure(span, status.message());
    }
}
