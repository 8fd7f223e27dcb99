//! The checks that a stack starts from its backup, as users see them.

use proto::v1::start_check_result::Verdict;
use proto::v1::{CheckedService, StartCheck, StartCheckResult};
use safe_text::printable;
use serde::Serialize;

use crate::{Row, time};

/// The result of a check for one service.
#[derive(Debug, Serialize)]
pub struct CheckedRow {
    service: String,
    /// `ok`, `failed` or `not checked`.
    result: &'static str,
    detail: String,
    logs: Vec<String>,
}

impl From<&CheckedService> for CheckedRow {
    fn from(service: &CheckedService) -> Self {
        let result = match service.verdict() {
            Verdict::Ok => "ok",
            Verdict::Failed => "failed",
            Verdict::NotChecked => "not checked",
        };
        Self {
            service: service.name.clone(),
            result,
            detail: service.detail.clone(),
            logs: service.logs.clone(),
        }
    }
}

impl Row for CheckedRow {
    fn headings() -> Vec<&'static str> {
        vec!["SERVICE", "RESULT", "DETAIL"]
    }

    fn cells(&self) -> Vec<String> {
        vec![self.service.clone(), self.result.to_owned(), printable(&self.detail)]
    }
}

/// The schedule and the last result of a stack's checks.
#[derive(Debug, Serialize)]
pub struct StartCheckRow {
    stack: String,
    every_seconds: Option<u64>,
    next_at: Option<String>,
    running: bool,
    last: Option<LastCheck>,
}

#[derive(Debug, Serialize)]
struct LastCheck {
    /// `ok`, `failed` or `partly checked`.
    result: &'static str,
    ended_at: String,
    backup_at: Option<String>,
    error: String,
    services: Vec<CheckedRow>,
}

impl From<&StartCheck> for StartCheckRow {
    fn from(check: &StartCheck) -> Self {
        Self {
            stack: check.stack.clone(),
            every_seconds: Some(check.every_seconds).filter(|seconds| *seconds != 0),
            next_at: moment(check.next_at_ms),
            running: check.running != 0,
            last: check.last.as_ref().map(LastCheck::from),
        }
    }
}

impl From<&StartCheckResult> for LastCheck {
    fn from(last: &StartCheckResult) -> Self {
        let result = match last.verdict() {
            Verdict::Ok => "ok",
            Verdict::Failed => "failed",
            Verdict::NotChecked => "partly checked",
        };
        Self {
            result,
            ended_at: time::rfc3339(last.ended_at_ms),
            backup_at: moment(last.backup_at_ms),
            error: last.error.clone(),
            services: last.services.iter().map(CheckedRow::from).collect(),
        }
    }
}

impl StartCheckRow {
    /// `shop: ok at 2027-01-04T03:00:00Z; every 7d, next at 2027-01-11T03:00:00Z`. `None` if there is nothing to say.
    pub fn summary(&self) -> Option<String> {
        let mut facts = Vec::new();
        if let Some(last) = &self.last {
            facts.push(format!("{} at {}", last.result, last.ended_at));
        }
        if let Some(seconds) = self.every_seconds {
            let next = self.next_at.as_ref().filter(|_| !self.running);
            let next = next.map(|at| format!(", next at {at}")).unwrap_or_default();
            facts.push(format!("every {}{next}", interval(seconds)));
        }
        if self.running {
            facts.push("being checked now".to_owned());
        }

        if facts.is_empty() {
            return None;
        }
        Some(format!("{}: {}", self.stack, facts.join("; ")))
    }
}

fn moment(ms: u64) -> Option<String> {
    (ms != 0).then(|| time::rfc3339(ms))
}

/// In the largest unit that divides it.
fn interval(seconds: u64) -> String {
    for (unit, length) in [("d", 86_400), ("h", 3600), ("m", 60)] {
        if seconds.is_multiple_of(length) {
            return format!("{}{unit}", seconds / length);
        }
    }
    format!("{seconds}s")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_that_left_services_out_is_never_shown_as_ok() {
        let last = StartCheckResult { ended_at_ms: 1000, ..StartCheckResult::default() };
        let check = StartCheck {
            stack: "shop".into(),
            every_seconds: 7 * 86_400,
            running: 2,
            last: Some(last),
            ..StartCheck::default()
        };

        let summary = StartCheckRow::from(&check).summary().unwrap();
        assert!(summary.starts_with("shop: partly checked at 1970-"), "{summary}");
        assert!(summary.ends_with("; every 7d; being checked now"), "{summary}");
    }
}
