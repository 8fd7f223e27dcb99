//! Whether a container does its work: what the results of its checks make of it. A pure
//! state machine with Docker's meanings; `container/probe.rs` runs the checks.

use std::collections::VecDeque;
use std::time::Duration;

pub use container_spec::health::{Check, Healthcheck};
use serde::{Deserialize, Serialize};

/// So many results are kept.
pub const MAX_RESULTS: usize = 5;
/// So much of a check's output is kept, in bytes.
pub const MAX_OUTPUT: usize = 4096;

/// What is thought of a container's health.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HealthStatus {
    /// Not known yet.
    #[default]
    Starting,
    /// Its last check succeeded.
    Healthy,
    /// As many checks failed in a row as were to be borne.
    Unhealthy,
}

impl std::fmt::Display for HealthStatus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            HealthStatus::Starting => "starting",
            HealthStatus::Healthy => "healthy",
            HealthStatus::Unhealthy => "unhealthy",
        })
    }
}

/// The result of one check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthResult {
    /// Milliseconds since 1970.
    pub started_at_ms: u64,
    /// Milliseconds since 1970.
    pub ended_at_ms: u64,
    /// 0 is good; -1 when the check could not be made or took too long.
    pub exit_code: i32,
    /// The beginning of what it printed, at most [`MAX_OUTPUT`] bytes.
    pub output: String,
}

/// A container's health, since its last start.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    /// What is thought of it.
    pub status: HealthStatus,
    /// Failures in a row that count.
    pub failing_streak: u32,
    /// The last results, oldest first, at most [`MAX_RESULTS`].
    pub log: VecDeque<HealthResult>,
    /// The program that the check cannot find. Only set for a stack's task that has never been healthy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_program: Option<String>,
}

impl Health {
    /// Takes a result in, of a check that began `age` after the container's start; answers whether the status changed.
    pub(crate) fn take(&mut self, result: HealthResult, age: Duration, check: &Check) -> bool {
        let before = self.status;
        if result.exit_code == 0 {
            self.failing_streak = 0;
            self.missing_program = None;
            self.status = HealthStatus::Healthy;
        } else if !(self.status == HealthStatus::Starting && age < check.start_period) {
            self.failing_streak = self.failing_streak.saturating_add(1);
            if self.failing_streak >= check.retries {
                self.status = HealthStatus::Unhealthy;
            }
        }
        self.keep(result);
        self.status != before
    }

    /// Keeps a result for those who ask, without counting it.
    pub(crate) fn keep(&mut self, result: HealthResult) {
        self.log.push_back(result);
        while self.log.len() > MAX_RESULTS {
            self.log.pop_front();
        }
    }

    /// How long to wait for the next check, `age` after the container's start.
    pub(crate) fn pause(&self, age: Duration, check: &Check) -> Duration {
        let is_starting = self.status == HealthStatus::Starting && age < check.start_period;
        if is_starting { check.start_interval } else { check.interval }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn check(retries: u32, start_period: u64) -> Check {
        let asked = Healthcheck {
            test: vec!["CMD".into(), "true".into()],
            retries: Some(retries),
            start_period: Some(Duration::from_secs(start_period)),
            ..Healthcheck::default()
        };
        asked.check().unwrap()
    }

    fn result(exit_code: i32) -> HealthResult {
        HealthResult { started_at_ms: 0, ended_at_ms: 0, exit_code, output: String::new() }
    }

    proptest! {
        #[test]
        fn the_status_is_what_the_last_results_say(
            codes in proptest::collection::vec(prop_oneof![Just(0), Just(1), Just(-1)], 1..40),
            retries in 1_u32..5,
            start_period in 0_u64..20,
        ) {
            let check = check(retries, start_period);
            let mut health = Health::default();
            let mut changes = 0;
            for (second, code) in codes.iter().enumerate() {
                changes += u32::from(health.take(result(*code), Duration::from_secs(second as u64), &check));
                prop_assert!(health.log.len() <= MAX_RESULTS);
            }
            let first_success = codes.iter().position(|code| *code == 0);
            // What fails within the start period counts only after a success.
            let counts = |at: usize| {
                at as u64 >= start_period || first_success.is_some_and(|success| success < at)
            };
            let streak = codes.iter().enumerate().rev().take_while(|(_, code)| **code != 0);
            let streak = streak.filter(|(at, _)| counts(*at)).count();
            prop_assert_eq!(health.failing_streak as usize, streak);
            let expected = match (streak >= retries as usize, first_success) {
                (true, _) => HealthStatus::Unhealthy,
                // Fewer failures than it takes to change what was thought before.
                (false, Some(_)) => HealthStatus::Healthy,
                (false, None) => HealthStatus::Starting,
            };
            prop_assert_eq!(health.status, expected);
            prop_assert!(changes > 0 || health.status == HealthStatus::Starting);
        }
    }
}
