//! How it is found out whether a container does its work.

use std::time::Duration;

use container_spec::health::Healthcheck;

use super::notation;

/// Health checks, of containers and of services.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "Health")]
pub(super) struct Checks {
    /// Shell command to run as the health check
    #[arg(long, value_name = "LINE", conflicts_with = "no_healthcheck")]
    health_cmd: Option<String>,
    /// Time between health checks (default 30s)
    #[arg(long, value_name = "TIME", value_parser = notation::duration)]
    health_interval: Option<Duration>,
    /// Timeout for each health check (default 30s)
    #[arg(long, value_name = "TIME", value_parser = notation::duration)]
    health_timeout: Option<Duration>,
    /// Consecutive failed health checks after which the container is unhealthy (default 3)
    #[arg(long, value_name = "NUMBER")]
    health_retries: Option<u32>,
    /// Time after the container starts during which failed health checks do not count (default 0s)
    #[arg(long, value_name = "TIME", value_parser = notation::duration)]
    health_start_period: Option<Duration>,
    /// Time between health checks during the start period (default 5s)
    #[arg(long, value_name = "TIME", value_parser = notation::duration)]
    health_start_interval: Option<Duration>,
    /// Disable health checks, even if the image defines one
    #[arg(long)]
    no_healthcheck: bool,
}

impl Checks {
    /// Changes what is said of the checks; what is not named stays.
    pub(super) fn change(&self, known: &mut Option<Healthcheck>) {
        let mut check = known.take().unwrap_or_default();
        match (self.no_healthcheck, &self.health_cmd) {
            (true, _) => check = Healthcheck { test: vec!["NONE".to_owned()], ..Healthcheck::default() },
            (false, Some(line)) if line.is_empty() => check.test.clear(),
            (false, Some(line)) => check.test = vec!["CMD-SHELL".to_owned(), line.clone()],
            (false, None) => {}
        }
        check.interval = self.health_interval.or(check.interval);
        check.timeout = self.health_timeout.or(check.timeout);
        check.retries = self.health_retries.or(check.retries);
        check.start_period = self.health_start_period.or(check.start_period);
        check.start_interval = self.health_start_interval.or(check.start_interval);
        *known = (check != Healthcheck::default()).then_some(check);
    }
}
