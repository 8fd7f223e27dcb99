//! The colours of findings, and the pages of their objects.

use proto::v1::{Finding, Severity};

use super::Tone;
use crate::url::Url;
use crate::view::View;

pub(crate) fn tone(severity: Severity) -> Tone {
    match severity {
        Severity::Info => Tone::Idle,
        Severity::Warning => Tone::Warn,
        Severity::Critical => Tone::Bad,
    }
}

/// The findings that are more than information.
pub(crate) fn problems(view: &View) -> impl Iterator<Item = &Finding> {
    view.findings().iter().filter(|finding| finding.severity() > Severity::Info)
}

/// The page of an object that a finding or an event names, if objects of its type have one.
pub(crate) fn object_url(kind: &str, name: &str) -> Option<Url> {
    let has_page = ["service", "stack", "node", "route", "volume"].contains(&kind);
    has_page.then(|| Url::object(&format!("{kind}s"), name))
}
