//! Findings of `ctl status` as messages of the API.

use controller_base::clock::clock;
use controller_core::State;
use controller_core::object::alert::{Finding, Severity};
use proto::v1;

/// A finding as a message, with whether it is silenced.
pub fn to_wire(state: &State, finding: Finding) -> v1::Finding {
    let alerting = state.alerting();
    let of_alert = || {
        let mut fired = alerting.firing().map(|alert| &alert.finding);
        fired.find(|fired| fired.object == finding.object && fired.key() == finding.key())?.since
    };
    v1::Finding {
        is_silenced: alerting.is_silenced(&finding, clock()),
        since_ms: finding.since.or_else(of_alert).unwrap_or_default().0,
        severity: severity_to_wire(finding.severity).into(),
        check: finding.check,
        stack: finding.stack,
        object_type: finding.object_type,
        object: finding.object,
        summary: finding.summary,
        command: finding.command,
    }
}

/// A severity as the API names it.
pub fn severity_to_wire(severity: Severity) -> v1::Severity {
    match severity {
        Severity::Info => v1::Severity::Info,
        Severity::Warning => v1::Severity::Warning,
        Severity::Critical => v1::Severity::Critical,
    }
}
