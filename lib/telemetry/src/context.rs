//! W3C trace context, coming in and going out. It travels in gRPC metadata, and as text in commands and assignments.

use std::collections::HashMap;

use http::HeaderMap;
use opentelemetry::propagation::TextMapPropagator as _;
use opentelemetry::trace::TraceContextExt as _;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt as _;

/// The header that names a trace and a span in it.
pub const TRACEPARENT: &str = "traceparent";

/// Makes `span` a child of the caller's span, if the headers of the request name one.
pub fn continue_trace(span: &Span, headers: &HeaderMap) {
    let header = |name: &str| Some((name.to_owned(), headers.get(name)?.to_str().ok()?.to_owned()));
    adopt(span, &[TRACEPARENT, "tracestate"].into_iter().filter_map(header).collect());
}

/// Makes `span` a child of the span that `traceparent` names. Malformed text changes nothing.
pub fn set_parent(span: &Span, traceparent: &str) {
    adopt(span, &HashMap::from([(TRACEPARENT.to_owned(), traceparent.to_owned())]));
}

fn adopt(span: &Span, headers: &HashMap<String, String>) {
    let context = TraceContextPropagator::new().extract_with_context(&opentelemetry::Context::new(), headers);
    if context.span().span_context().is_valid() {
        // An error means that no trace layer is installed, as in tests.
        let _ = span.set_parent(context);
    }
}

/// The current span as a `traceparent`; `None` outside of any span.
pub fn current_traceparent() -> Option<String> {
    let mut headers = HashMap::<String, String>::new();
    TraceContextPropagator::new().inject_context(&Span::current().context(), &mut headers);
    headers.remove(TRACEPARENT)
}

#[cfg(test)]
mod tests {
    use opentelemetry::trace::TracerProvider as _;
    use opentelemetry_sdk::trace::SdkTracerProvider;
    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    const CALLER: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    fn trace_id(traceparent: &str) -> &str {
        traceparent.split('-').nth(1).unwrap()
    }

    /// The `traceparent` of an enclosing span, and that of a new span in it after `prepare`.
    fn outer_and_inner(prepare: impl Fn(&Span)) -> (String, String) {
        let layer =
            tracing_opentelemetry::layer().with_tracer(SdkTracerProvider::builder().build().tracer("test"));
        tracing::subscriber::with_default(tracing_subscriber::registry().with(layer), || {
            assert_eq!(current_traceparent(), None);
            let _outer = tracing::info_span!("outer").entered();
            let inner = tracing::info_span!("inner");
            prepare(&inner);
            (current_traceparent().unwrap(), inner.in_scope(current_traceparent).unwrap())
        })
    }

    #[test]
    fn a_span_joins_the_callers_trace_with_an_id_of_its_own() {
        let headers = HeaderMap::from_iter([(TRACEPARENT.parse().unwrap(), CALLER.parse().unwrap())]);
        for (outer, inner) in [
            outer_and_inner(|span| continue_trace(span, &headers)),
            outer_and_inner(|span| set_parent(span, CALLER)),
        ] {
            assert_eq!(trace_id(&inner), trace_id(CALLER));
            assert_ne!(trace_id(&outer), trace_id(CALLER));
            assert_ne!(inner, CALLER);
        }
    }

    #[test]
    fn a_missing_or_malformed_traceparent_leaves_a_span_in_its_trace() {
        let zeros = "00-00000000000000000000000000000000-0000000000000000-01";
        for text in ["", "00-zz", "ff-0-0-0", "\u{1f600}", zeros] {
            let (outer, inner) = outer_and_inner(|span| set_parent(span, text));
            assert_eq!(trace_id(&inner), trace_id(&outer), "{text}");
        }
        let (outer, inner) = outer_and_inner(|span| continue_trace(span, &HeaderMap::new()));
        assert_eq!(trace_id(&inner), trace_id(&outer));
    }
}
