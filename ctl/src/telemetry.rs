//! The logs and spans of `ctl`: every command is a span, and `RUST_LOG` shows events on standard error.

use telemetry::Telemetry;
pub use telemetry::{exports, record_failure};
use tracing::Span;
use tracing::field::Empty;

use crate::output;

/// Starts logs and traces for this process. Call it inside the tokio runtime.
pub fn start() -> Telemetry {
    telemetry::start_command("ctl", output::is_coloured(&std::io::stderr()), output::note)
}

/// The span of one command, `name` being the words that choose it.
pub fn command_span(name: &str) -> Span {
    tracing::info_span!("ctl", otel.name = name, otel.status_code = Empty, otel.status_description = Empty)
}
