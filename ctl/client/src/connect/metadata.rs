//! The metadata of every request: the trace context, the node that it is for, and whether a stale read will do.

use opentelemetry::propagation::{Injector, TextMapPropagator as _};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use tonic::metadata::{MetadataKey, MetadataMap, MetadataValue};
use tracing_opentelemetry::OpenTelemetrySpanExt as _;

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
        let context = tracing::Span::current().context();
        TraceContextPropagator::new().inject_context(&context, &mut Metadata(request.metadata_mut()));
        if let Some(node) = &self.node {
            request.metadata_mut().insert("roadstead-node", node.clone());
        }
        if self.stale {
            request.metadata_mut().insert("roadstead-stale", MetadataValue::from_static("true"));
        }
        Ok(request)
    }
}

struct Metadata<'a>(&'a mut MetadataMap);

impl Injector for Metadata<'_> {
    fn set(&mut self, key: &str, value: String) {
        if let (Ok(key), Ok(value)) =
            (MetadataKey::from_bytes(key.as_bytes()), MetadataValue::try_from(value))
        {
            self.0.insert(key, value);
        }
    }
}
