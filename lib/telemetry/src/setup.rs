//! Installs the process's subscriber, in one of two ways: for a daemon or for a short-lived command.

use std::io::IsTerminal as _;
use std::time::Duration;

use opentelemetry::trace::TracerProvider as _;
use opentelemetry_otlp::{ExporterBuildError, RetryPolicy, WithTonicConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanExporter};
use tracing_subscriber::filter::ParseError;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer, Registry};

use crate::export;
use crate::fields::Fields;

/// The network libraries log only warnings unless `RUST_LOG` names them.
const QUIET: &str = "h2=warn,hyper=warn,hyper_util=warn,reqwest=warn,rustls=warn,tonic=warn,tower=warn";
/// What a daemon traces. Spans of the network libraries are left out: exporting them would make more of them.
const TRACED: &str = "info,h2=off,hyper=off,hyper_util=off,reqwest=off,tonic=off,tower=off,opentelemetry=off";

/// What differs between daemons.
#[derive(Debug)]
pub struct Daemon {
    /// The service name in traces.
    pub service: &'static str,
    /// Log levels of its own libraries, in the notation of `RUST_LOG`, which overrides them.
    pub quiet: &'static str,
    /// Targets that make no spans, in the same notation.
    pub untraced: &'static str,
    /// Whether a log line names its module.
    pub show_target: bool,
}

/// Keeps the exporter running until [`Telemetry::finish`].
#[derive(Debug)]
#[must_use = "spans are lost when this is dropped at once"]
pub struct Telemetry {
    provider: SdkTracerProvider,
    flush_timeout: Duration,
}

impl Telemetry {
    /// Exports the buffered spans. Blocks for at most two seconds in a daemon, one in a command.
    pub fn finish(self) {
        if let Err(error) = self.provider.shutdown_with_timeout(self.flush_timeout) {
            tracing::debug!(%error, "the last spans were not exported");
        }
    }
}

/// Whether spans are exported. The exporter needs a tokio runtime with worker threads.
pub fn exports() -> bool {
    std::env::var_os("OTEL_EXPORTER_OTLP_ENDPOINT").is_some_and(|endpoint| !endpoint.is_empty())
}

/// Logs at `info` by default, retries exports, and logs the first that fails. Call it inside the tokio runtime.
pub fn start_daemon(daemon: &Daemon) -> Telemetry {
    let (provider, export_error) = provider(daemon.service, export::exporter);
    opentelemetry::global::set_tracer_provider(provider.clone());
    let wanted = rust_log().unwrap_or_else(|| "info".to_owned());
    let quiet = format!("{QUIET},{}", daemon.quiet);
    let (filter, filter_error) = log_filter(&quiet, &crate::aliases::expand(&wanted), "info");
    let colour = std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    let log = tracing_subscriber::fmt::layer().compact().with_target(daemon.show_target).with_ansi(colour);
    let log = log.fmt_fields(Fields).with_writer(std::io::stderr).with_filter(filter);
    install(&provider, daemon.service, &format!("{TRACED},{}", daemon.untraced), log);
    if let Some(error) = filter_error {
        tracing::warn!(RUST_LOG = wanted, %error, "logging at info");
    }
    if let Some(error) = export_error {
        tracing::warn!(%error, "traces are not exported");
    }
    Telemetry { provider, flush_timeout: Duration::from_secs(2) }
}

/// Logs nothing without `RUST_LOG`, traces only the crates whose names begin with `service`, and neither waits for nor
/// mentions an unreachable collector. `warn` gets mistakes in the variables. Call it inside the tokio runtime.
pub fn start_command(service: &'static str, colour: bool, warn: impl Fn(&str)) -> Telemetry {
    let (provider, export_error) = provider(service, || {
        opentelemetry_otlp::SpanExporter::builder()
            .with_tonic()
            .with_retry_policy(RetryPolicy::disabled())
            .build()
    });
    if let Some(error) = export_error {
        warn(&format!("traces are not exported: {error}"));
    }
    let log = rust_log().map(|wanted| {
        let (filter, error) = log_filter(QUIET, &wanted, "off");
        if let Some(error) = error {
            warn(&format!("RUST_LOG={wanted}: {error}"));
        }
        let log = tracing_subscriber::fmt::layer().compact().with_ansi(colour);
        log.with_writer(std::io::stderr).with_filter(filter)
    });
    install(&provider, service, &format!("off,{service}=info"), log);
    Telemetry { provider, flush_timeout: Duration::from_secs(1) }
}

/// A tracer provider, with an exporter only if [`exports`]; and why the exporter could not be built.
fn provider<E: SpanExporter + 'static>(
    service: &'static str,
    exporter: impl FnOnce() -> Result<E, ExporterBuildError>,
) -> (SdkTracerProvider, Option<ExporterBuildError>) {
    let builder =
        SdkTracerProvider::builder().with_resource(Resource::builder().with_service_name(service).build());
    match exports().then(exporter) {
        Some(Ok(exporter)) => (builder.with_batch_exporter(exporter).build(), None),
        Some(Err(error)) => (builder.build(), Some(error)),
        None => (builder.build(), None),
    }
}

fn install(
    provider: &SdkTracerProvider,
    service: &'static str,
    traced: &str,
    log: impl Layer<Registry> + Send + Sync,
) {
    let spans = tracing_opentelemetry::layer()
        .with_tracer(provider.tracer(service))
        .with_location(false)
        .with_threads(false)
        .with_tracked_inactivity(false)
        .with_filter(EnvFilter::new(traced));
    // This fails only if the process has a subscriber already, as in tests. That one stays.
    let _ = tracing_subscriber::registry().with(log).with(spans).try_init();
}

fn rust_log() -> Option<String> {
    std::env::var("RUST_LOG").ok().filter(|wanted| !wanted.trim().is_empty())
}

/// `wanted` on top of `quiet`; if it does not parse, `fallback` instead, and the reason.
fn log_filter(quiet: &str, wanted: &str, fallback: &str) -> (EnvFilter, Option<ParseError>) {
    match EnvFilter::try_new(format!("{quiet},{wanted}")) {
        Ok(filter) => (filter, None),
        Err(error) => (EnvFilter::new(format!("{quiet},{fallback}")), Some(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn has(filter: &EnvFilter, directive: &str) -> bool {
        filter.to_string().split(',').any(|part| part == directive)
    }

    #[test]
    fn libraries_are_quiet_unless_they_are_named() {
        for (wanted, expected) in [("debug", "h2=warn"), ("debug,h2=trace", "h2=trace")] {
            let (filter, error) = log_filter(QUIET, wanted, "info");
            assert!(error.is_none() && has(&filter, expected), "{wanted}: {filter}");
        }
    }

    #[test]
    fn a_malformed_filter_falls_back() {
        let (filter, error) = log_filter(QUIET, "=,=nonsense=", "info");
        assert!(error.is_some() && has(&filter, "info"), "{filter}");
    }
}
