//! The table of services: what runs, whether it is healthy, and where to open it.

use std::cmp::Reverse;

use maud::{Html, html};
use proto::v1::update_status::State;
use proto::v1::{self, Service, UsageKind};
use views::is_job;

use super::{Page, routes};
use crate::objects::{image, spec};
use crate::ui::graph::{self, Axis};
use crate::ui::list::{self, Listing};
use crate::ui::{self, Badge, Tone, finding, usage};
use crate::view::View;
use crate::{Result, format};

const SPARKLINE_MS: u64 = 15 * 60_000;
const SPARKLINE_POINTS: u32 = 24;

pub(super) fn state(view: &View, service: &Service) -> Badge {
    let problem =
        finding::problems(view).find(|it| it.object_type == "service" && it.object == spec(service).name);
    match (service.update_status.as_ref().map(v1::UpdateStatus::state), problem) {
        _ if crate::objects::has_canary(service) => Tone::Busy.badge("canary"),
        (Some(State::Updating), _) => Tone::Busy.badge("updating"),
        (Some(State::RollingBack), _) => Tone::Warn.badge("rolling back"),
        (_, Some(problem)) => finding::tone(problem.severity()).badge(match problem.check.as_str() {
            "replicas" if service.running == 0 => "down".to_owned(),
            "replicas" => "degraded".to_owned(),
            check => check.replace('-', " "),
        }),
        (Some(State::Paused), _) => Tone::Warn.badge("update paused"),
        _ if service.wanted == 0 && spec(service).autoscale.is_some() => Tone::Idle.badge("asleep"),
        _ if service.wanted == 0 => Tone::Idle.badge("stopped"),
        _ if is_job(service) && service.running > 0 => Tone::Busy.badge("running"),
        _ if service.next_run_ms > 0 => Tone::Idle.badge("scheduled"),
        _ if service.completed >= service.wanted => Tone::Idle.badge("complete"),
        _ if service.running < service.wanted => Tone::Busy.badge("pending"),
        _ => Tone::Good.badge("running"),
    }
}

pub(super) fn replicas(service: &Service) -> Html {
    html! { (if is_job(service) { service.completed } else { service.running }) span.muted { " / " (service.wanted) } }
}

/// By usage if the address says so, otherwise those with a problem first. The others keep their places while they are updated.
pub(super) async fn sort(view: &View, services: &mut [Service]) {
    services.sort_by_cached_key(|it| (Reverse(state(view, it).tone.max(Tone::Busy)), spec(it).name.clone()));
    if !view.url.get("sort").is_empty() {
        let usage = view.usage(UsageKind::Service).await;
        list::sort_by_usage(&view.url, services, |service| usage.of(&spec(service).name));
    }
}

/// The address of a node without the agent's port.
pub(super) fn host(node: &v1::Node) -> &str {
    node.address.rsplit_once(':').map_or("", |(host, _)| host)
}

/// A published port; a link if a browser may reach it at `host`.
pub(super) fn port(port: &v1::PublishedPort, host: &str) -> Html {
    let host = match port.address.parse() {
        Ok(std::net::IpAddr::V4(address)) if !address.is_unspecified() => address.to_string(),
        Ok(std::net::IpAddr::V6(address)) if !address.is_unspecified() => format!("[{address}]"),
        _ => host.to_owned(),
    };
    let label = format!("{}:{}", port.published, port.target);
    let is_tcp = port.protocol() <= v1::Protocol::Tcp;
    html! {
        @if is_tcp && !host.is_empty() && port.published > 0 && port.mode() == v1::published_port::Mode::Mesh {
            (ui::external(port.target == 443, &format!("{host}:{}", port.published), &label))
        } @else {
            span { (label) @if !is_tcp { "/" (views::protocol(port.protocol())) } }
        }
    }
}

pub(super) fn addresses(service: &Service, nodes: &[v1::Node]) -> Vec<Html> {
    let host = nodes.iter().find(|node| node.status() == v1::node::Status::Ready).map_or("", host);
    let ports = spec(service).ports.iter().map(|it| port(it, host));
    spec(service).routes.iter().map(routes::open).chain(ports).collect()
}

pub(super) async fn table(view: &View, services: &[Service]) -> Html {
    let since_ms = view.now_ms.saturating_sub(SPARKLINE_MS);
    let names = services.iter().map(|service| spec(service).name.clone()).collect();
    let request =
        v1::GetUsageHistoryRequest { names, since_ms, max_points: SPARKLINE_POINTS, ..Default::default() };
    let (latest, history, nodes) =
        tokio::join!(view.usage(UsageKind::Service), view.history(request), view.nodes());
    let history = history.unwrap_or_default();
    let nodes = nodes.unwrap_or_default();
    let axis = Axis { since_ms, until_ms: view.now_ms, step_ms: history.step_ms };
    let headings = html! {
        th { "Name" } th { "State" } th.num { "Replicas" } (list::usage_headings(&view.url))
        th.num.widest { "Requests" } th.widest { "Image" } th.wide { "Address" }
    };
    list::table(&headings, services, |service| {
        let name = &spec(service).name;
        let figures = latest.of(name);
        let cpu = usage::sum(history.series.iter().filter(|series| series.name == *name), |it| it.cpu_cores);
        html! {
            td { (ui::link("services", name)) }
            td { (state(view, service)) }
            td.num { (replicas(service)) }
            td.num.wide {
                (graph::sparkline(axis, &cpu, 0.002)) span { (ui::figure(figures.cpu_cores, format::percent)) }
            }
            td.num.wide { (ui::figure(figures.memory_bytes, format::bytes)) }
            td.num.widest { (ui::figure(figures.requests_per_second, format::rate)) }
            td.widest.mono.muted { (format::image(image(service))) }
            td.wide { (ui::few(addresses(service, &nodes))) }
        }
    })
}

pub(super) fn empty(view: &View) -> Html {
    let command =
        view.ctl(&["service", "create", "--name", "web", "--publish", "8080:80", "roadstead/hello"]);
    ui::empty("No services yet. Deploy a Compose file with ctl deploy, or try the built-in image:", &command)
}

/// The part of these services that the page's address selects.
pub(super) async fn listing(view: &View, mut services: Vec<Service>) -> Html {
    sort(view, &mut services).await;
    let text = |it: &Service| format!("{} {} {}", spec(it).name, image(it), state(view, it).text);
    let listing = Listing::new(&view.url, services, text);
    listing.show(&table(view, &listing.items).await, &empty(view))
}

pub(super) async fn list(view: &View) -> Result<Page> {
    let listing = listing(view, view.services().await?).await;
    Ok(Page::new("Services", list::filter(&view.url), vec![html! { .panel { (listing) } }]))
}
