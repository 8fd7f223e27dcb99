//! Findings about routes: their certificates, and the errors that visitors get.

use std::time::Duration;

use container_spec::elapsed::in_words;

use super::certificates::{self, Host};
use crate::finding::{Report, critical_if, warning};
use crate::object::alert::Finding;
use crate::object::routing::Issuer;
use crate::routes;

/// How long before its end somebody has to replace a certificate that the cluster cannot renew.
const EXPIRY_WARNING: Duration = Duration::from_secs(14 * 24 * 3600);
const EXPIRY_CRITICAL: Duration = Duration::from_secs(24 * 3600);
/// Fewer errors in a minute are no finding, whatever their share.
const MIN_ERRORS: f64 = 5.0;
const ERRORS_WARNING_PERCENT: f64 = 5.0;
const ERRORS_CRITICAL_PERCENT: f64 = 50.0;

pub(crate) fn check(report: &mut Report<'_>) {
    for host in certificates::hosts(report.state, report.now) {
        check_certificate(report, &host);
    }
    for shares in routes::addresses(report.state) {
        let Some(share) = shares.first().filter(|share| !share.route.options.maintenance) else { continue };
        let address = share.route.address();
        let Some(traffic) = report.observed.traffic.get(&address) else { continue };
        let percent = 100.0 * traffic.errors / traffic.requests.max(1.0);
        let service = share.service.spec.name.as_str();
        if traffic.errors >= MIN_ERRORS && percent >= ERRORS_WARNING_PERCENT {
            let stack = share
                .service
                .stack()
                .filter(|stack| shares.iter().all(|it| it.service.stack() == Some(stack)));
            report.add(Finding {
                severity: critical_if(percent >= ERRORS_CRITICAL_PERCENT),
                summary: format!("{percent:.0} % of the requests to {address} got a 5xx in the last minute"),
                command: format!("ctl service logs --since 5m {service}"),
                stack: stack.unwrap_or_default().to_owned(),
                is_symptom: report.stranded.values().any(|services| services.contains(service)),
                ..warning("http-errors", "route", &address)
            });
        }
    }
}

fn check_certificate(report: &mut Report<'_>, host: &Host<'_>) {
    let name = host.name;
    let now = report.now;
    let served = host.served().map(|(_, issued)| issued);
    let left = served.map(|issued| issued.expires_at.since(now));
    let expiring = served.filter(|issued| {
        let is_renewed = host.is_renewable() && !matches!(issued.issuer, Issuer::Secret(_));
        !is_renewed && issued.due_at() <= now && issued.expires_at.since(now) < EXPIRY_WARNING
    });
    let summary = if left == Some(Duration::ZERO) {
        format!("the certificate of {name} has expired")
    } else if let Some(problem) = host.problem() {
        format!("{name} gets no new certificate: {}", problem.error)
    } else if let Some(issued) = expiring {
        let left = in_words(issued.expires_at.0.saturating_sub(now.0)).to_lowercase();
        format!("the certificate of {name} expires in {left}, and the cluster cannot renew it")
    } else {
        return;
    };
    report.add(Finding {
        severity: critical_if(left.is_none_or(|left| left < EXPIRY_CRITICAL)),
        summary,
        command: "ctl route ls".to_owned(),
        ..warning("certificate", "route", name)
    });
}
