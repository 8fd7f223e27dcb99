//! The health of the cluster, and its events.

use std::collections::BTreeMap;
use std::fmt;

use proto::v1::{self, Severity};
use serde::Serialize;

use super::{printable, time};

/// The name of a severity, as tables and JSON show it.
pub fn severity_name(severity: Severity) -> &'static str {
    match severity {
        Severity::Info => "info",
        Severity::Warning => "warning",
        Severity::Critical => "critical",
    }
}

/// The severity of the worst finding; [`Severity::Info`] for a healthy cluster.
pub fn worst(status: &v1::GetStatusResponse) -> Severity {
    let least = if status.is_stale { Severity::Critical } else { Severity::Info };
    status.findings.iter().map(v1::Finding::severity).fold(least, Severity::max)
}

/// The health of the cluster in a word: healthy, warning or critical.
pub fn health(status: &v1::GetStatusResponse) -> &'static str {
    match worst(status) {
        Severity::Info => "healthy",
        severity => severity_name(severity),
    }
}

/// How many objects of each kind are healthy, with the name of the kind.
pub fn tallies(status: &v1::GetStatusResponse) -> [(&'static str, v1::Tally); 4] {
    [
        ("controllers", status.controllers.unwrap_or_default()),
        ("nodes", status.nodes.unwrap_or_default()),
        ("services", status.services.unwrap_or_default()),
        ("tasks", status.tasks.unwrap_or_default()),
    ]
}

/// The health of the cluster.
#[derive(Debug, Serialize)]
pub struct StatusView {
    health: &'static str,
    is_stale: bool,
    now_ms: u64,
    #[serde(flatten)]
    tallies: BTreeMap<&'static str, Tally>,
    findings: Vec<FindingView>,
}

#[derive(Debug, Serialize)]
struct Tally {
    healthy: u32,
    total: u32,
}

impl From<&v1::GetStatusResponse> for StatusView {
    fn from(status: &v1::GetStatusResponse) -> Self {
        Self {
            health: health(status),
            is_stale: status.is_stale,
            now_ms: status.now_ms,
            tallies: tallies(status)
                .map(|(kind, v1::Tally { healthy, total })| (kind, Tally { healthy, total }))
                .into(),
            findings: status.findings.iter().map(Into::into).collect(),
        }
    }
}

/// Something that is wrong in the cluster.
#[derive(Debug, Serialize)]
pub struct FindingView {
    check: String,
    severity: &'static str,
    object_type: String,
    object: String,
    summary: String,
    command: String,
    since_ms: u64,
    is_silenced: bool,
}

impl From<&v1::Finding> for FindingView {
    fn from(finding: &v1::Finding) -> Self {
        Self {
            check: finding.check.clone(),
            severity: severity_name(finding.severity()),
            object_type: finding.object_type.clone(),
            object: finding.object.clone(),
            summary: finding.summary.clone(),
            command: finding.command.clone(),
            since_ms: finding.since_ms,
            is_silenced: finding.is_silenced,
        }
    }
}

/// An event of the cluster. It displays as one line.
#[derive(Debug, Serialize)]
pub struct ClusterEventView {
    position: Position,
    at: String,
    at_ms: u64,
    r#type: String,
    action: String,
    name: String,
    severity: &'static str,
    summary: String,
    cause: String,
    user: String,
    attributes: BTreeMap<String, String>,
}

#[derive(Debug, Serialize)]
struct Position {
    version: u64,
    offset: u32,
}

impl From<v1::ClusterEvent> for ClusterEventView {
    fn from(event: v1::ClusterEvent) -> Self {
        let v1::EventPosition { version, offset } = event.position.unwrap_or_default();
        Self {
            position: Position { version, offset },
            at: time::rfc3339(event.at_ms),
            at_ms: event.at_ms,
            severity: severity_name(event.severity()),
            r#type: event.r#type,
            action: event.action,
            name: event.name,
            summary: event.summary,
            cause: event.cause,
            user: event.user,
            attributes: event.attributes,
        }
    }
}

impl fmt::Display for ClusterEventView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = printable(&format!("{} {}", self.r#type, self.action));
        write!(f, "{}  {:8}  {what:16}  {}", self.at, self.severity, printable(&self.summary))?;
        if !self.cause.is_empty() {
            write!(f, ": {}", printable(&self.cause))?;
        }
        if !self.user.is_empty() {
            write!(f, " (by {})", printable(&self.user))?;
        }
        Ok(())
    }
}
