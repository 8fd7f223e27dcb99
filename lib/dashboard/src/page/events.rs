//! What happened in the cluster, why, and who did it.

use maud::{Html, html};
use proto::v1::{ClusterEvent, FollowClusterEventsRequest, Severity};

use super::Page;
use crate::ui::list::{self, Listing};
use crate::ui::range::{self, Range};
use crate::ui::{self, finding};
use crate::url::Url;
use crate::view::View;
use crate::{Result, format};

const MAX_RECENT: u32 = 6;
/// How many the page reads at a time, and so how many its text filter sees.
const MAX_EVENTS: u32 = 1000;
const TYPES: [&str; 13] = [
    "service",
    "task",
    "stack",
    "node",
    "controller",
    "volume",
    "network",
    "secret",
    "config",
    "certificate",
    "user",
    "alert",
    "cluster",
];

fn object_url(event: &ClusterEvent) -> Option<Url> {
    match (event.attributes.get("task"), event.attributes.get("service")) {
        (Some(task), Some(service)) => Some(Url::object("tasks", task).with("service", service)),
        _ if event.action == "remove" => None,
        _ => finding::object_url(&event.r#type, &event.name),
    }
}

fn description(event: &ClusterEvent, max_bytes: usize) -> Html {
    let summary = format::truncate(&event.summary, max_bytes);
    html! {
        @match object_url(event) {
            Some(url) => a href=(url) { (summary) },
            None => span { (summary) },
        }
        @if !event.summary.contains(&event.cause) { small { (format::truncate(&event.cause, max_bytes)) } }
    }
}

/// The last events that match a filter, such as `service=web`.
pub(super) async fn recent(view: &View, filter: &str) -> Html {
    let filters = Vec::from_iter((!filter.is_empty()).then(|| filter.to_owned()));
    let events = view
        .events(FollowClusterEventsRequest { tail: Some(MAX_RECENT), filters, ..Default::default() })
        .await;
    let content = events.map(|events| html! {
        @if events.is_empty() { (ui::empty("No events.", "")) } @else {
            ol.timeline {
                @for event in &events {
                    li.(finding::tone(event.severity())) {
                        div { (description(event, 200)) }
                        span.muted { @if !event.user.is_empty() { (event.user) " · " } (ui::ago(event.at_ms)) }
                    }
                }
            }
        }
    });
    ui::panel(
        "Events",
        html! { a href=(Url::section("events").with("of", filter)) { "All events" } },
        content,
    )
}

pub(super) async fn show(view: &View) -> Result<Page> {
    let url = &view.url;
    let Range { since_ms, until_ms } = Range::of(view, "");
    let chosen = ["type", "severity"].into_iter().filter(|key| !url.get(key).is_empty());
    let mut filters: Vec<_> = chosen.map(|key| format!("{key}={}", url.get(key))).collect();
    filters.extend(url.query.get("of").cloned());
    let request = FollowClusterEventsRequest {
        since_ms,
        until_ms,
        tail: Some(MAX_EVENTS),
        filters,
        ..Default::default()
    };
    let events = view.events(request).await?;
    let cut_at_ms = events.get(MAX_EVENTS as usize - 1).map(|oldest| oldest.at_ms);
    let listing =
        Listing::new(url, events, |it| format!("{} {} {} {}", it.summary, it.cause, it.user, it.action));
    let headings = html! { th { "Time" } th.wide { "Event" } th { "What happened" } th.wide { "User" } };
    let table = list::table(&headings, &listing.items, |event| {
        html! {
            td.fit.muted { (ui::time(event.at_ms, "exact")) }
            td.fit.wide {
                (finding::tone(event.severity()).badge(format!("{} {}", event.r#type, event.action)))
                @if event.severity() > Severity::Info {
                    span.hidden { (views::status::severity_name(event.severity())) }
                }
            }
            td.prose.plain { (description(event, 1000)) }
            td.fit.wide { (event.user) }
        }
    });
    let controls = html! {
        @if !url.get("of").is_empty() {
            a.button href=(url.with("of", "")) title="Remove this filter" { (url.get("of")) " ×" }
        }
        (list::filter(url))
        (list::select("type", "Type", &html! {
            option value="" { "All types" }
            @for kind in TYPES { (list::option(kind, kind, url.get("type"))) }
        }))
        (list::select("severity", "Severity", &html! {
            option value="" { "Any severity" }
            (list::option("warning", "Warning or worse", url.get("severity")))
            (list::option("critical", "Critical", url.get("severity")))
        }))
        (range::picker(url, ""))
    };
    let content = html! {
        (listing.panel(&table, &ui::empty("No such events in this time.", "")))
        @if let Some(ms) = cut_at_ms {
            p.notice.idle {
                "This covers " (MAX_EVENTS) " events. " a href=(url.with("page", "").with("until", ms)) {
                    "Show earlier ones"
                }
            }
        }
    };
    Ok(Page::new("Events", controls, vec![content]))
}
