//! Routes: whether visitors get errors, and when certificates expire.

use maud::{Html, html};
use proto::v1::route_status::Certificate;
use proto::v1::{self, Route, RouteStatus, UsageKind};
use tonic::Status;

use super::{Page, findings, requests};
use crate::ui::list::{self, Listing};
use crate::ui::usage::{Graphs, LATENCY, REQUESTS};
use crate::ui::{self, Badge, Tone, finding};
use crate::view::View;
use crate::{Result, format};

pub(super) fn name(route: &Route) -> String {
    format!("{}{}", route.host, route.path)
}

fn name_of(status: &RouteStatus) -> String {
    status.route.as_ref().map(name).unwrap_or_default()
}

/// A link to what visitors see.
pub(super) fn open(route: &Route) -> Html {
    let name = name(route);
    html! {
        @if name.starts_with('*') { span { (name) } }
        @else { (ui::external(route.tls() != v1::route::Tls::Off, &name, &name)) }
    }
}

fn state(view: &View, status: &RouteStatus) -> Badge {
    let route = status.route.clone().unwrap_or_default();
    if route.options.as_ref().is_some_and(|options| options.maintenance) {
        Tone::Idle.badge("maintenance")
    } else if route.redirect.is_some() {
        Tone::Good.badge("redirects")
    } else if status.ready_tasks == 0 {
        Tone::Bad.badge("no task ready")
    } else if finding::problems(view).any(|it| it.check == "http-errors" && it.object == name(&route)) {
        Tone::Warn.badge("errors")
    } else {
        Tone::Good.badge("serving")
    }
}

fn certificate(status: &RouteStatus) -> Html {
    html! {
        @match status.certificate() {
            Certificate::None => span.muted { "none" },
            Certificate::Valid => { "expires " (ui::ago(status.expires_at_ms)) " " span.tag { (status.issuer) } },
            Certificate::Pending => (Tone::Busy.badge("pending")),
            Certificate::Failed => (Tone::Bad.badge("failed")),
            Certificate::Expired => (Tone::Bad.badge("expired")),
        }
    }
}

async fn table(view: &View, routes: &[RouteStatus]) -> Html {
    let usage = view.usage(UsageKind::Route).await;
    let headings = html! {
        th { "Route" } th { "State" } th.wide { "Service" } th.num.wide { "Requests" } th.num { "5xx" }
        th.num.wide { "p95" } th.wide { "Certificate" }
    };
    list::table(&headings, routes, |route| {
        let figures = usage.of(&name_of(route));
        let requests = figures.requests_per_second.filter(|rate| *rate > 0.0);
        let failed = figures.errors_per_second.zip(requests).map(|(errors, requests)| errors / requests);
        html! {
            td { (ui::link("routes", &name_of(route))) }
            td { (state(view, route)) }
            td.wide {
                (ui::link("services", &route.service)) @if route.percent < 100 { " " span.tag { (route.percent) "%" } }
            }
            td.num.wide { (ui::figure(figures.requests_per_second, format::rate)) }
            td.num.bad[failed > Some(0.0)] { (ui::figure(failed, format::percent)) }
            td.num.wide { (ui::figure(figures.latency_p95_seconds, format::seconds)) }
            td.wide { (certificate(route)) }
        }
    })
}

pub(super) async fn list(view: &View) -> Result<Page> {
    let mut routes = view.routes().await?;
    routes.sort_by_cached_key(name_of);
    let listing = Listing::new(&view.url, routes, |route| format!("{} {}", name_of(route), route.service));
    let command = view.ctl(&["service", "update", "--route-add", "app.example.com=80", "SERVICE"]);
    let empty = ui::empty("No routes yet. A route gives a service a host name and a certificate:", &command);
    Ok(Page::new(
        "Routes",
        list::filter(&view.url),
        vec![listing.panel(&table(view, &listing.items).await, &empty)],
    ))
}

pub(super) async fn show(view: &View, name: &str) -> Result<Page> {
    let (exact, others): (Vec<_>, Vec<_>) =
        view.routes().await?.into_iter().partition(|it| name_of(it) == name);
    // A finding about a certificate names only the host.
    let of_host = others.into_iter().filter(|it| it.route.as_ref().is_some_and(|route| route.host == name));
    let routes = if exact.is_empty() { of_host.collect() } else { exact };
    let first = routes.first().ok_or_else(|| Status::not_found(format!("there is no route {name}")))?;
    let graphs =
        Graphs::of(UsageKind::Route, name, &[REQUESTS, LATENCY], format!("service={}", first.service));
    let services =
        Vec::from_iter(routes.iter().filter(|it| name_of(it) == name).map(|it| it.service.clone()));
    let (table, graphs, requests) =
        tokio::join!(table(view, &routes), graphs.render(view), requests::panel(view, &services, name));
    let summary = html! {
        @for error in routes.iter().map(|it| &it.target_error).chain([&first.error]) {
            @if !error.is_empty() { p.notice.warn { (error) } }
        }
        .panel { (table) }
    };
    let controls = first.route.as_ref().map(open).unwrap_or_default();
    Ok(Page::new(name, controls, vec![findings::of(view, "route", name).await, summary, graphs, requests]))
}
