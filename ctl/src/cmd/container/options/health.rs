//! How it is found out whether a container does its work.

use std::time::Duration;

use proto::v1::{CreateContainerRequest, HealthCheck};

use super::notation;
use crate::error::CommandError;

/// Health checks, of containers and of services.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "Health")]
pub(in crate::cmd) struct Checks {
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

/// Health checks, and what follows.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Health")]
pub(super) struct Health {
    /// The checks.
    #[command(flatten)]
    checks: Checks,
    /// Stop the container when it becomes unhealthy, so that the --restart policy restarts it
    #[arg(long, conflicts_with = "no_healthcheck")]
    restart_unhealthy: bool,
}

impl Checks {
    /// Changes what is said of the checks; what is not named stays.
    pub(in crate::cmd) fn change(&self, known: &mut Option<HealthCheck>) {
        let mut check = known.take().unwrap_or_default();
        let time = |new: Option<Duration>, old: Option<u64>| {
            new.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX)).or(old)
        };
        match (self.no_healthcheck, &self.health_cmd) {
            (true, _) => check = HealthCheck { test: vec!["NONE".to_owned()], ..HealthCheck::default() },
            (false, Some(line)) if line.is_empty() => check.test.clear(),
            (false, Some(line)) => check.test = vec!["CMD-SHELL".to_owned(), line.clone()],
            (false, None) => {}
        }
        check.interval_ms = time(self.health_interval, check.interval_ms);
        check.timeout_ms = time(self.health_timeout, check.timeout_ms);
        check.retries = self.health_retries.or(check.retries);
        check.start_period_ms = time(self.health_start_period, check.start_period_ms);
        check.start_interval_ms = time(self.health_start_interval, check.start_interval_ms);
        *known = (check != HealthCheck::default()).then_some(check);
    }
}

impl Health {
    pub(super) fn fill(self, request: &mut CreateContainerRequest) -> Result<(), CommandError> {
        self.checks.change(&mut request.health);
        if self.restart_unhealthy {
            request.health.get_or_insert_default().restart_unhealthy = true;
        }
        Ok(())
    }
}
