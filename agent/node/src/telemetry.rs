//! The agent's logs and spans. Trace context comes in with gRPC metadata and with assignments, and leaves with the
//! containers, so that a request can be followed as far as the keeper.

mod steps;

use agent_task::machine::Action;
use proto::v1::TaskAssignment;
pub use telemetry::record_failure;
use telemetry::{Daemon, Telemetry};
use tracing::Span;
use tracing::field::Empty;

pub use self::steps::start_steps;

/// Starts logs and traces for this process. Call it inside the tokio runtime.
pub fn start() -> Telemetry {
    telemetry::start_daemon(&Daemon {
        service: "agent",
        quiet: "boringtun=off,sled=warn",
        untraced: "boringtun=off,sled=off",
        show_target: true,
    })
}

/// The trace context to pass on: the current span's, or outside of any span the incoming one.
pub fn context(incoming: &str) -> Option<String> {
    telemetry::current_traceparent().or_else(|| (!incoming.is_empty()).then(|| incoming.to_owned()))
}

macro_rules! work_span {
    ($name:literal, $task:expr, $service:expr, $slot:expr) => {
        tracing::info_span!(
            $name,
            task = $task,
            service = $service,
            slot = $slot,
            otel.status_code = Empty,
            otel.status_description = Empty
        )
    };
}

/// The span of one piece of work on a task; preparing and starting belong to the
/// trace of the request that caused the task.
pub fn task_span(action: &Action, task: &TaskAssignment) -> Span {
    let id = &task.task_id;
    let service = &task.service_name;
    let slot = task.slot;
    let span = match action {
        Action::Prepare => work_span!("prepare task", id, service, slot),
        Action::Start => work_span!("start task", id, service, slot),
        Action::Stop => work_span!("stop task", id, service, slot),
        Action::WaitUntil(_) => Span::none(),
        _ => work_span!("remove task", id, service, slot),
    };
    if matches!(action, Action::Prepare | Action::Start) {
        telemetry::set_parent(&span, &task.traceparent);
    }
    span
}

/// The span of a request, a child of the caller's.
pub fn request_span(name: &'static str, metadata: &tonic::metadata::MetadataMap) -> Span {
    let span = tracing::info_span!(
        "rpc",
        otel.name = format!("roadstead.v1.NodeControl/{name}"),
        otel.kind = "server",
        otel.status_code = Empty,
        otel.status_description = Empty
    );
    telemetry::continue_trace(&span, metadata.as_ref());
    span
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outside_of_a_span_the_context_that_came_in_is_passed_on() {
        let incoming = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        assert_eq!(context(incoming).as_deref(), Some(incoming));
        assert_eq!(context(""), None);
    }
}
