//! The logs and spans of `ctl`: every command is a span, and `RUST_LOG` shows events on standard error.

use telemetry::Telemetry;
pub use telemetry::{exports, record_failure};
use tonic::metadata::MetadataValue;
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

/// Puts the current span's context into the metadata of each request, and the
/// node that a controller is to hand it on to.
#[derive(Debug, Clone, Default)]
pub struct Propagate {
    /// Name or id of that node; none when it is meant for whoever receives it.
    pub node: Option<MetadataValue<tonic::metadata::Ascii>>,
    /// Any controller may answer from what it knows.
    pub stale: bool,
}

impl tonic::service::Interceptor for Propagate {
    fn call(&mut self, mut request: tonic::Request<()>) -> Result<tonic::Request<()>, tonic::Status> {
        if let Some(traceparent) = telemetry::current_traceparent().and_then(|text| text.parse().ok()) {
            request.metadata_mut().insert(telemetry::TRACEPARENT, traceparent);
        }
        if let Some(node) = &self.node {
            request.metadata_mut().insert("roadstead-node", node.clone());
        }
        if self.stale {
            request.metadata_mut().insert("roadstead-stale", MetadataValue::from_static("true"));
        }
        Ok(request)
    }
}
