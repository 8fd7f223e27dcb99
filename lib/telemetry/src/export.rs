//! A daemon's OTLP exporter. An unreachable collector costs the spans and one line in the log, however long it lasts.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use opentelemetry_otlp::{ExporterBuildError, RetryPolicy, SpanExporter, WithTonicConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SpanData, SpanExporter as Export};

/// An exporter to the endpoint in the standard `OTEL_` variables.
pub(crate) fn exporter() -> Result<WarnOnce, ExporterBuildError> {
    // Enough to survive a broken connection, too few to delay the end of the process.
    let retries =
        RetryPolicy::recommended().with_max_retries(2).with_initial_delay(Duration::from_millis(100));
    let inner = SpanExporter::builder().with_tonic().with_retry_policy(retries).build()?;
    Ok(WarnOnce { inner, has_warned: AtomicBool::new(false) })
}

/// Logs its first failure.
#[derive(Debug)]
pub(crate) struct WarnOnce {
    inner: SpanExporter,
    has_warned: AtomicBool,
}

impl Export for WarnOnce {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let result = self.inner.export(batch).await;
        if let Err(error) = &result
            && !self.has_warned.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(%error, "cannot send traces to the collector; further failures are not logged");
        }
        result
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.inner.shutdown_with_timeout(timeout)
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.inner.force_flush()
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.inner.set_resource(resource);
    }
}
