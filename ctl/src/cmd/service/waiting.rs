//! The flags that say whether a command waits for the tasks of a service, and what it shows meanwhile.

use std::time::Duration;

use crate::output::progress::Progress;

/// How a change is waited for.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct Waiting {
    /// Return immediately instead of waiting for the service to converge
    #[arg(long, short = 'd')]
    pub(super) detach: bool,
    /// Do not show progress
    #[arg(long, short = 'q')]
    pub(super) quiet: bool,
    /// Timeout for waiting for the service to converge
    #[arg(long, default_value = "10m", value_name = "DURATION")]
    #[arg(value_parser = container_spec::notation::seconds::<u64>)]
    timeout: u64,
}

impl Waiting {
    /// At most so long, with progress.
    pub(super) fn at_most(timeout: Duration) -> Self {
        Self { detach: false, quiet: false, timeout: timeout.as_secs() }
    }

    /// How long.
    pub(super) fn timeout(&self) -> Duration {
        Duration::from_secs(self.timeout)
    }

    /// Shows how far a service is.
    pub(super) fn progress(&self, service: &str) -> Progress {
        if self.quiet { Progress::silent(service) } else { Progress::start(service) }
    }
}
