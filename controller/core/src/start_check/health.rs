//! Findings about start checks that have failed or are overdue. They quote no logs, since alerts carry them further.

use std::time::Duration;

use crate::finding::{Report, warning};
use crate::object::alert::Finding;
use crate::object::start_check::{Outcome, StartCheck, Verdict};
use crate::text::list;
use crate::time::Timestamp;

/// A scheduled check may be late by its interval, within these bounds.
const MIN_GRACE: Duration = Duration::from_secs(3600);
const MAX_GRACE: Duration = Duration::from_secs(24 * 3600);

pub(crate) fn check(report: &mut Report<'_>) {
    let state = report.state;
    for (stack, check) in state.start_checks().filter(|(stack, _)| state.stack(stack).is_some()) {
        let failed = check.last.as_ref().filter(|last| last.verdict() == Verdict::Failed);
        let (summary, since) = if let Some(last) = failed {
            (format!("stack {stack} did not start from its backup: {}", cause(last)), last.ended_at)
        } else if let Some(since) = overdue_since(check, report.now) {
            (format!("the check that stack {stack} starts from its backup is overdue"), since)
        } else {
            continue;
        };

        report.add(Finding {
            summary,
            command: format!("ctl backup verify --start {stack}"),
            since: Some(since),
            ..warning("backup-start", "stack", stack)
        });
    }
}

fn cause(outcome: &Outcome) -> String {
    if !outcome.error.is_empty() {
        return outcome.error.clone();
    }

    let failed = outcome.services.iter().filter(|service| service.verdict == Verdict::Failed);
    let names = list(failed.map(|service| service.name.as_str()));
    if names.is_empty() { "no service could be checked".to_owned() } else { format!("{names} failed") }
}

fn overdue_since(check: &StartCheck, now: Timestamp) -> Option<Timestamp> {
    let grace = check.schedule?.every.clamp(MIN_GRACE, MAX_GRACE);
    let limit = super::result_due(check, now)?.plus(grace);
    (limit < now).then_some(limit)
}
