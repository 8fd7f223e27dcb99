//! The latest failed and slow requests, on the pages of routes and services.

use std::cmp::Reverse;
use std::time::Duration;

use maud::{Html, html};
use proto::v1::requests_client::RequestsClient;
use proto::v1::{self, RecordedRequest};

use crate::ui::{self, Tone, list, range};
use crate::view::View;
use crate::{Result, format};

/// Each listing asks every router.
const MAX_AGE: Duration = Duration::from_secs(8);
/// Until the user chooses one kind.
const MAX_LATEST: usize = 8;

/// Of these services on one route or, if that is empty, on all. Nothing without a service.
pub(super) async fn panel(view: &View, services: &[String], route: &str) -> Html {
    if services.is_empty() {
        return html! {};
    }
    let content = view.cached(0, MAX_AGE, table(view, services, route)).await;
    let controls = html! {
        .segments role="group" aria-label="Which requests" {
            @for (kind, label) in [("", "Latest"), ("failed", "Failed"), ("slow", "Slow")] {
                (range::segment(&view.url.with("requests", kind), label, view.url.get("requests") == kind))
            }
        }
    };
    ui::panel("Failed and slow requests", controls, content)
}

fn has_failed(request: &RecordedRequest) -> bool {
    request.status >= 500
}

async fn table(view: &View, services: &[String], route: &str) -> Result<Html> {
    let mut requests = Vec::new();
    let mut warnings = Vec::new();
    for service in services {
        let request = v1::ListRequestsRequest { service: service.clone(), route: route.to_owned() };
        let listed = RequestsClient::new(view.cluster.clone()).list_requests(request).await?.into_inner();
        requests.extend(listed.requests);
        warnings.extend(listed.warnings);
    }
    warnings.sort();
    warnings.dedup();
    requests.sort_by_key(|request| Reverse(request.at_ms));
    match view.url.get("requests") {
        "failed" => requests.retain(has_failed),
        "slow" => requests.retain(|request| !has_failed(request)),
        _ => requests.truncate(MAX_LATEST),
    }
    let headings = html! {
        th { "Time" } th { "Status" } th { "Request" } th.num { "Took" } th.widest { "Route" } th.wide { "Router" }
    };
    let table = list::table(&headings, &requests, |request| {
        let tone = if has_failed(request) { Tone::Bad } else { Tone::Warn };
        html! {
            td.fit.muted { (ui::time(request.at_ms, "exact")) }
            td.fit { (tone.badge(request.status.to_string())) }
            td.prose {
                .mono { (request.method) " " (format::printable(request.path.as_bytes())) } small { (request.reason) }
            }
            td.num { (format::seconds(request.duration_ms as f64 / 1000.0)) }
            td.widest { (ui::link("routes", &request.route)) }
            td.wide { (ui::link("nodes", &request.node)) }
        }
    });
    Ok(html! {
        (ui::warnings(&warnings))
        @if requests.is_empty() { (ui::empty("None. Routers keep requests that got a 5xx or took a second or longer.", "")) }
        @else { (table) }
    })
}
