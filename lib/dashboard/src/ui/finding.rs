//! What is wrong, each with the command that helps, as in `ctl status`.

use maud::{Markup, html};
use proto::v1::{Finding, Severity};

use super::Tone;
use crate::format;
use crate::url::Url;
use crate::view::View;

const MAX_OF_OBJECT: usize = 10;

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

pub(crate) fn list<'a>(view: &View, findings: impl IntoIterator<Item = &'a Finding>) -> Markup {
    html! {
        ul.findings {
            @for finding in findings {
                @let summary = format::truncate(&finding.summary, 400);
                li {
                    (tone(finding.severity()).badge(views::status::severity_name(finding.severity())))
                    div {
                        @match object_url(&finding.object_type, &finding.object) {
                            Some(url) => a href=(url) { (summary) },
                            None => span { (summary) },
                        }
                        @if finding.since_ms > 0 { small { "began " (super::ago(finding.since_ms)) } }
                        @if finding.is_silenced { span.tag { "silenced" } }
                    }
                    @match finding.command.strip_prefix("ctl ") {
                        Some(rest) => (super::command(&format!("{} {rest}", view.connection.ctl))),
                        None => (super::command(&finding.command)),
                    }
                }
            }
        }
    }
}

/// Those of one object; nothing if it has none.
pub(crate) fn of(view: &View, kind: &str, name: &str) -> Markup {
    let own = view.findings().iter().filter(|it| it.object_type == kind && it.object == name);
    let own: Vec<_> = own.take(MAX_OF_OBJECT).collect();
    html! { @if !own.is_empty() { .panel { (list(view, own)) } } }
}
