//! The first page: whether anything is wrong, and what to do about it. Its size does not grow with the cluster's.

use maud::{Html, html};
use proto::v1::{GetStatusResponse, UsageKind};

use super::findings::{self, Objects};
use super::{Page, events, nodes, services};
use crate::ui::usage::{Graphs, HOST_CPU, MEMORY, REQUESTS};
use crate::ui::{self, Tone, finding};
use crate::view::{View, if_allowed};
use crate::{Result, format};

const MAX_FINDINGS: usize = 6;
const MAX_SERVICES: usize = 8;
const MAX_NODES: usize = 6;

pub(super) async fn show(view: &View) -> Result<Page> {
    let mut services = view.services().await?;
    let all_services = html! { a href="/services" { "All " (services.len()) } };
    services::sort(view, &mut services).await;
    services.truncate(MAX_SERVICES);
    let graphs = Graphs::of(UsageKind::Cluster, "", &[HOST_CPU, MEMORY, REQUESTS], String::new());
    let (table, graphs, nodes, events) = tokio::join!(
        services::table(view, &services),
        graphs.render(view),
        nodes::summary(view, MAX_NODES),
        events::recent(view, "")
    );
    let problems = finding::problems(view).count();
    let state = html! {
        @if let Some(worst) = finding::problems(view).next() {
            (finding::tone(worst.severity()).badge(format::count(problems, "problem")))
        } @else if view.status.is_ok() { (Tone::Good.badge("healthy")) }
    };
    let objects = if view.findings().is_empty() { Objects::default() } else { Objects::load(view).await };
    let health = view.status.clone().map(|status| health(view, &objects, &status));
    let parts = vec![
        if_allowed(health).unwrap_or_else(|status| ui::error(&status)),
        graphs,
        ui::panel(
            "Services",
            all_services,
            Ok(if services.is_empty() { services::empty(view) } else { table }),
        ),
        html! { .columns { (ui::panel("Nodes", html! { a href="/nodes" { "All nodes" } }, nodes)) (events) } },
    ];
    Ok(Page::new("Overview", html! {}, parts).with_state(state))
}

fn health(view: &View, objects: &Objects, status: &GetStatusResponse) -> Html {
    let tallies = [
        ("Services healthy", "/services", status.services),
        ("Tasks running", "/services", status.tasks),
        ("Nodes ready", "/nodes", status.nodes),
        ("Controllers reachable", "/nodes", status.controllers),
    ];
    html! {
        .panel.tallies {
            @for (label, url, tally) in tallies {
                @let tally = tally.unwrap_or_default();
                a.warn[tally.healthy < tally.total] href=(url) {
                    small { (label) } strong { (tally.healthy) } span.muted { " / " (tally.total) }
                }
            }
        }
        @if !status.findings.is_empty() {
            (ui::panel(
                "Needs attention",
                html! {
                    @if status.findings.len() > MAX_FINDINGS { a href="/alerts" { "All " (status.findings.len()) } }
                },
                Ok(findings::list(view, objects, &status.findings[..status.findings.len().min(MAX_FINDINGS)])),
            ))
        }
    }
}
