//! The building blocks of pages. Their styles are in `assets/`.

pub(crate) mod finding;
pub(crate) mod graph;
pub(crate) mod list;
pub(crate) mod range;
pub(crate) mod usage;

use maud::{Html, Output, ToHtml, html};
use tonic::{Code, Status};

use crate::url::Url;
use crate::{Result, format};

/// How many colours tell tasks and series apart.
pub(crate) const COLOURS: usize = 8;
const MAX_LINKS: usize = 5;

/// What a colour says, from the harmless to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tone {
    Idle,
    Good,
    Busy,
    Warn,
    Bad,
}

impl ToHtml for Tone {
    fn append_html_to(&self, class: &mut Output) {
        class.push(match self {
            Self::Idle => "idle",
            Self::Good => "good",
            Self::Busy => "busy",
            Self::Warn => "warn",
            Self::Bad => "bad",
        });
    }
}

/// The state of an object, in a colour and in words.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Badge {
    pub(crate) tone: Tone,
    pub(crate) text: String,
}

impl Tone {
    pub(crate) fn badge(self, text: impl Into<String>) -> Badge {
        Badge { tone: self, text: text.into() }
    }
}

impl ToHtml for Badge {
    fn append_html_to(&self, output: &mut Output) {
        output.push(html! { span.badge.(self.tone) { (self.text) } });
    }
}

/// Whether it has neither text nor elements.
pub(crate) fn is_blank(html: &Html) -> bool {
    html.clone().into_string().is_empty()
}

/// The class of the colour that a name always gets. Neighbouring slots get different ones.
pub(crate) fn colour(name: &str) -> String {
    format!("c{}", name.bytes().map(usize::from).sum::<usize>() % COLOURS)
}

/// Why a call failed, as a sentence.
pub(crate) fn reason(status: &Status) -> String {
    let mut letters = match (status.code(), status.message()) {
        (Code::Unimplemented, _) => "this needs a newer controller or agent. Upgrade the cluster to see it",
        (code, "") => code.description(),
        (_, message) => message.trim_end_matches('.'),
    }
    .chars();
    letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).chain(['.']).collect()
}

pub(crate) fn error(status: &Status) -> Html {
    html! { p.notice.bad { (reason(status)) } }
}

pub(crate) fn warnings(warnings: &[String]) -> Html {
    html! { @for warning in warnings { p.notice.warn { (reason(&Status::unknown(warning))) } } }
}

/// A button that does nothing. It can be focused, so that its reason can be read.
pub(crate) fn disabled(label: &str, reason: &str) -> Html {
    html! { button aria-disabled="true" title=(reason) { (label) } }
}

fn is_denied<T>(result: &Result<T>) -> bool {
    result.as_ref().is_err_and(|status| status.code() == Code::PermissionDenied)
}

/// A box with a heading and something beside that. If its content failed, it says why; if the user may not see
/// that, it is left out.
pub(crate) fn panel(title: &str, beside: impl ToHtml, content: Result<Html>) -> Html {
    if is_denied(&content) {
        return html! {};
    }
    html! {
        section.panel {
            header { h2 { (title) } (beside) }
            (content.unwrap_or_else(|status| error(&status)))
        }
    }
}

/// Says that there is nothing, and which command would change that.
pub(crate) fn empty(text: &str, next_command: &str) -> Html {
    html! { .empty { p { (text) } (command(next_command)) } }
}

/// A command line that a click copies.
pub(crate) fn command(line: &str) -> Html {
    html! { @if !line.is_empty() { button.command type="button" title="Copy" { (line) } } }
}

/// A time, which the script shows in the browser's time zone: `relative`, `exact` or `precise`.
pub(crate) fn time(ms: u64, style: &str) -> Html {
    let text = format::timestamp(ms);
    html! { @if ms == 0 { (unknown()) } @else { time datetime=(text) data-style=(style) { (text) } } }
}

pub(crate) fn ago(ms: u64) -> Html {
    time(ms, "relative")
}

pub(crate) fn unknown() -> Html {
    html! { span.muted { "–" } }
}

pub(crate) fn figure(value: Option<f64>, unit: fn(f64) -> String) -> Html {
    value.map_or_else(unknown, |value| unit(value).to_html())
}

/// A link to an object of the cluster; nothing for an empty name.
pub(crate) fn link(section: &str, name: &str) -> Html {
    html! { @if !name.is_empty() { a href=(Url::object(section, name)) { (name) } } }
}

/// The first few of a list, side by side.
pub(crate) fn few(items: impl IntoIterator<Item = Html>) -> Html {
    let items = Vec::from_iter(items);
    html! {
        @if !items.is_empty() {
            span.few {
                @for item in items.iter().take(MAX_LINKS) { (item) }
                @if items.len() > MAX_LINKS { span.muted { "+" (items.len() - MAX_LINKS) } }
            }
        }
    }
}

pub(crate) fn links(section: &str, names: &[String]) -> Html {
    few(names.iter().map(|name| link(section, name)))
}

/// A link that leaves the dashboard.
pub(crate) fn external(is_https: bool, address: &str, label: &str) -> Html {
    let scheme = if is_https { "https" } else { "http" };
    html! { a.external href={ (scheme) "://" (address) } target="_blank" rel="noreferrer" { (label) } }
}

/// An entry of a `dl`; nothing for an empty value.
pub(crate) fn fact(name: &str, value: impl ToHtml) -> Html {
    let value = value.to_html();
    html! { @if !is_blank(&value) { div { dt { (name) } dd { (value) } } } }
}

/// Lines in a fixed-width font.
pub(crate) fn lines(lines: impl IntoIterator<Item = String>) -> Html {
    html! { @for line in lines.into_iter().filter(|it| !it.is_empty()) { .mono { (format::truncate(&line, 1024)) } } }
}

pub(crate) fn labels(labels: &std::collections::HashMap<String, String>) -> Html {
    lines(
        labels.iter().map(|(key, value)| format!("{key}={value}")).collect::<std::collections::BTreeSet<_>>(),
    )
}

/// `NAME=value` without its value, which may be a secret.
pub(crate) fn masked(variable: &str) -> String {
    variable.split_once('=').map_or_else(|| variable.to_owned(), |(name, _)| format!("{name}=••••••"))
}

/// A bar of what is used, with a tick at what is reserved.
pub(crate) fn meter(used: Option<f64>, reserved: f64, capacity: f64, unit: fn(f64) -> String) -> Html {
    if capacity <= 0.0 {
        return figure(used, unit);
    }
    let width = |value: f64| format!("{:.1}%", (100.0 * value / capacity).clamp(0.0, 100.0));
    html! {
        .meter.full[used > Some(0.9 * capacity)] {
            span { (figure(used.map(|used| (100.0 * used / capacity).round() / 100.0), format::percent)) }
            " " span.muted { "of " (unit(capacity)) }
            svg aria-hidden="true" {
                rect.track y="2" width="100%" height="4" rx="2" {}
                rect y="2" width=(width(used.unwrap_or(0.0))) height="4" rx="2" {}
                @if reserved > 0.0 { rect.reserved x=(width(reserved)) width="2" height="8" {} }
            }
            @if reserved > 0.0 { small { (unit(reserved)) " reserved" } }
        }
    }
}
