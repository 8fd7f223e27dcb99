//! The metadata of every request: the trace context, the node that it is for, and whether a stale read will do.

use tonic::metadata::MetadataValue;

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
