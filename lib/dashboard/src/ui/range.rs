//! The time that a page covers: `range=1h` until now, or `since` and `until` in milliseconds.

use maud::{Html, html};

use crate::url::Url;
use crate::view::View;

const PRESETS: [&str; 6] = ["5m", "15m", "1h", "6h", "1d", "7d"];
pub(crate) const PARAMETERS: [&str; 4] = ["range", "since", "until", "around"];

/// Either end may be open.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Range {
    pub(crate) since_ms: Option<u64>,
    pub(crate) until_ms: Option<u64>,
}

fn preset<'a>(url: &'a Url, default: &'a str) -> &'a str {
    if url.get("range").is_empty() { default } else { url.get("range") }
}

impl Range {
    /// `default` is a preset, or empty for all that is kept.
    pub(crate) fn of(view: &View, default: &str) -> Self {
        let length = container_spec::notation::duration(preset(&view.url, default)).ok();
        let start = length.map(|length| view.now_ms.saturating_sub(length.as_secs().saturating_mul(1000)));
        Self { since_ms: view.url.number("since").or(start), until_ms: view.url.number("until") }
    }
}

/// The address of another page for the same time as `from`.
pub(crate) fn carry(from: &Url, default: &str, to: &Url) -> Url {
    match from.number("since") {
        Some(since) => to.with("since", since).with("until", from.get("until")),
        None => to.with("range", preset(from, default)),
    }
}

pub(crate) fn picker(url: &Url, default: &str) -> Html {
    let bounds = ["since", "until", "around"].map(|name| url.number(name));
    let chosen = bounds.iter().all(Option::is_none).then(|| preset(url, default));
    let base = url.without(&PARAMETERS);
    let [since, until, around] = bounds;
    html! {
        .segments role="group" aria-label="Time range" {
            @if chosen.is_none() {
                span aria-current="true" {
                    @if let Some(ns) = around { "around " (super::time(ns / 1_000_000, "exact")) }
                    @if let Some(ms) = since { "from " (super::time(ms, "exact")) }
                    @if let Some(ms) = until { " until " (super::time(ms, "exact")) }
                }
            }
            @for preset in PRESETS { (segment(&base.with("range", preset), preset, chosen == Some(preset))) }
            @if default.is_empty() { (segment(&base, "All", chosen == Some(""))) }
        }
    }
}

/// One of several links of which one is chosen.
pub(crate) fn segment(url: &Url, label: &str, is_chosen: bool) -> Html {
    html! { a data-in-place href=(url) aria-current=[is_chosen.then_some("true")] { (label) } }
}
