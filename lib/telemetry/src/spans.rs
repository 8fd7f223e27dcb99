//! What `tracing` cannot say by itself: that a span failed, and spans for work that is already over.

use std::time::{Duration, SystemTime};

use opentelemetry::trace::{SpanBuilder, TraceContextExt as _, Tracer as _};
use opentelemetry::{Context, global};
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt as _;

/// Marks a span as failed. It must have been created with the empty fields `otel.status_code` and
/// `otel.status_description`.
pub fn record_failure(span: &Span, reason: &str) {
    span.record("otel.status_code", "ERROR");
    span.record("otel.status_description", reason);
}

/// A finished step of some work.
#[derive(Debug, PartialEq, Eq)]
pub struct Step<'a> {
    /// The name of its span.
    pub name: &'a str,
    /// The index of an earlier step that this one is a part of.
    pub parent: Option<usize>,
    /// Its start, in microseconds since the work began.
    pub from: u64,
    /// Its end, in microseconds since the work began.
    pub to: u64,
}

/// Adds a span for each step below the current span of a daemon. The work began at `begun`.
pub fn record_steps(service: &'static str, begun: SystemTime, steps: &[Step<'_>]) {
    let current = Span::current().context();
    if !current.span().span_context().is_valid() {
        return;
    }
    let at = |micros: u64| begun + Duration::from_micros(micros);
    let tracer = global::tracer(service);
    let mut contexts: Vec<Context> = Vec::with_capacity(steps.len());
    for step in steps {
        let parent = step.parent.and_then(|index| contexts.get(index)).unwrap_or(&current);
        let builder = SpanBuilder::from_name(step.name.to_owned()).with_start_time(at(step.from));
        let span = tracer.build_with_context(builder, parent);
        contexts.push(parent.with_span(span));
    }
    for (step, context) in steps.iter().zip(contexts) {
        context.span().end_with_timestamp(at(step.to));
    }
}
