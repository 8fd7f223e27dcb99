//! The containers of one host, and the page of one.

use std::collections::HashMap;

use maud::{Html, html};
use proto::v1::{self, Container, UsageFigures};
use serde_json::Value;

use super::Host;
use crate::log::Query;
use crate::objects::stack_in;
use crate::page::{Page, logs, service, services};
use crate::ui::list::{self, Listing};
use crate::ui::{self, Badge, Tone, fact};
use crate::url::Url;
use crate::{Result, action, format};

const PROJECT_LABEL: &str = "com.docker.compose.project";
const MAX_HEALTH_CHECKS: usize = 3;

fn is_up(container: &Container) -> bool {
    ["running", "paused", "restarting"].contains(&container.state.as_str())
}

fn state(container: &Container) -> Badge {
    match (container.state.as_str(), container.health.as_str(), container.exit_code) {
        ("running", "unhealthy", _) => Tone::Bad.badge("unhealthy"),
        ("running", "starting", _) => Tone::Busy.badge("starting"),
        ("running", ..) => Tone::Good.badge("running"),
        ("restarting", ..) => Tone::Warn.badge("restarting"),
        // The last two are what `stop` leaves.
        ("exited", _, Some(code @ (0 | 137 | 143))) => Tone::Idle.badge(format!("exited ({code})")),
        ("exited", _, Some(code)) => Tone::Bad.badge(format!("exited ({code})")),
        (state, ..) => Tone::Idle.badge(state),
    }
}

fn since(container: &Container) -> Html {
    ui::ago(container.created_at_ms.max(container.started_at_ms).max(container.finished_at_ms))
}

fn ports(host: &Host<'_>, container: &Container) -> Html {
    ui::few(
        container
            .ports
            .iter()
            .map(|port| services::port(port, if is_up(container) { host.address } else { "" })),
    )
}

/// Memory, and CPU since the page was last rendered, by ID.
async fn usage(host: &Host<'_>, containers: &[Container]) -> HashMap<String, UsageFigures> {
    let containers: Vec<_> = containers.iter().filter(|it| is_up(it)).map(|it| it.id.clone()).collect();
    if containers.is_empty() {
        return HashMap::new();
    }
    let request = v1::ListContainerUsageRequest { containers, all: false };
    let listed = host.view.node_control(host.node).list_container_usage(request).await;
    let samples = listed.map(|listed| listed.into_inner().usages).unwrap_or_default();
    let mut kept = host.view.memory.samples.lock();
    let before = std::mem::replace(&mut *kept, samples.into_iter().map(|it| (it.id.clone(), it)).collect());
    let figures = |now: &v1::ContainerUsageResponse| UsageFigures {
        cpu_cores: (before.get(&now.id).filter(|then| then.at_ns < now.at_ns && then.cpu_ns <= now.cpu_ns))
            .map(|then| (now.cpu_ns - then.cpu_ns) as f64 / (now.at_ns - then.at_ns) as f64),
        memory_bytes: Some(now.memory_bytes as f64),
        ..UsageFigures::default()
    };
    kept.iter().map(|(id, sample)| (id.clone(), figures(sample))).collect()
}

/// The container of a task is the cluster's to start and stop.
fn actions(host: &Host<'_>, container: &Container) -> Html {
    let offered = match is_up(container) {
        true => [action::RESTART_CONTAINER, action::STOP_CONTAINER],
        false => [action::START_CONTAINER, action::REMOVE_CONTAINER],
    };
    html! {
        @if container.task_id.is_empty() { @for action in &offered { (host.button(action, &container.name)) } }
        @else if host.view.connection.cluster.is_some() {
            a.button href=(Url::object("tasks", &container.task_id)) { "Task" }
        }
    }
}

async fn summary(host: &Host<'_>) -> Result<Html> {
    let info = host.view.node_control(host.node).get_info(v1::GetInfoRequest {}).await?.into_inner();
    let running = info.containers.get("running").unwrap_or(&0);
    Ok(html! {
        .panel {
            dl.summary {
                (fact("Running", format!("{running} of {}", info.containers.values().sum::<u32>())))
                (fact("System", info.os))
                (fact("Capacity", format!("{}, {}", format::cores(info.processors.into()), format::size(info.memory_bytes))))
                (fact("Free disk space", format::size(info.disk_free_bytes)))
                (fact("Agent", info.version))
            }
        }
    })
}

pub(super) async fn list(host: &Host<'_>) -> Result<Page> {
    let request = v1::ListContainersRequest { all: true, ..Default::default() };
    let mut containers =
        host.view.node_control(host.node).list_containers(request).await?.into_inner().containers;
    containers.sort_by_cached_key(|it| {
        (!it.task_id.is_empty(), it.labels.get(PROJECT_LABEL).cloned(), it.name.clone())
    });
    let listing =
        Listing::new(&host.view.url, containers, |it| format!("{} {} {}", it.name, it.image, state(it).text));
    let (usage, summary) = tokio::join!(usage(host, &listing.items), summary(host));
    let headings = html! {
        th { "Name" } th { "State" } th.widest { "Since" } th.num.wide { "CPU" } th.num.wide { "Memory" }
        th.widest { "Image" } th.wide { "Ports" } th.wide { span.hidden { "Actions" } }
    };
    let table = list::table(&headings, &listing.items, |container| {
        html! {
            @let figures = usage.get(&container.id).copied().unwrap_or_default();
            td {
                a href=(host.url("containers", &container.name)) { (container.name) }
                @if let Some(project) = container.labels.get(PROJECT_LABEL) {
                    " " span.tag { (format::truncate(project, 64)) }
                }
            }
            td { (state(container)) }
            td.widest.muted { (since(container)) }
            td.num.wide { (ui::figure(figures.cpu_cores, format::percent)) }
            td.num.wide { (ui::figure(figures.memory_bytes, format::bytes)) }
            td.widest.mono.muted { (format::image(&container.image)) }
            td.wide { (ports(host, container)) }
            td.wide.actions { (actions(host, container)) }
        }
    });
    let command = host.ctl(&["run"], &["-d", "-p", "8080:80", "roadstead/hello"]);
    let empty = ui::empty("No containers on this host. Try the built-in image:", &command);
    Ok(Page::new(
        "Containers",
        html! {},
        vec![summary.unwrap_or_else(|status| ui::error(&status)), listing.panel(&table, &empty)],
    ))
}

/// What `ctl inspect` prints.
pub(in crate::page) fn inspection(response: &v1::InspectContainerResponse) -> Value {
    serde_json::from_str(&response.json).unwrap_or_default()
}

pub(in crate::page) fn exit(code: Option<i32>, inspection: &Value) -> Html {
    fact(
        "Exit code",
        html! {
            @if let Some(code) = code {
                (code) @if inspection["state"]["oom_killed"] == true { " " (Tone::Bad.badge("out of memory")) }
            }
        },
    )
}

/// The last results; nothing for a container without checks.
pub(in crate::page) fn health_checks(inspection: &Value) -> Html {
    let all = inspection["state"]["health_checks"]["log"].as_array().into_iter().flatten();
    let last: Vec<_> = all.rev().take(MAX_HEALTH_CHECKS).collect();
    let table = list::table(&html! { th { "Result" } th { "Time" } th { "Output" } }, &last, |check| {
        html! {
            td.fit { (if check["exit_code"] == 0 { Tone::Good.badge("passed") } else { Tone::Bad.badge("failed") }) }
            td.fit.muted { (ui::time(check["ended_at_ms"].as_u64().unwrap_or(0), "exact")) }
            td.prose.mono { (format::printable(check["output"].as_str().unwrap_or_default().as_bytes())) }
        }
    });
    html! { @if !last.is_empty() { (ui::panel("Health checks", "", Ok(table))) } }
}

pub(super) async fn show(host: &Host<'_>, name: &str) -> Result<Page> {
    let response = host.view.container(host.node, name).await?;
    let inspection = inspection(&response);
    let container = response.container.unwrap_or_default();
    let figures = usage(host, std::slice::from_ref(&container)).await.remove(&container.id);
    let summary = html! {
        @if !container.error.is_empty() { p.notice.bad { (container.error) } }
        .panel {
            dl.summary {
                (fact("Image", html! {
                    a.mono href=(host.url("images", &container.image)) { (format::image(&container.image)) }
                }))
                (fact("Node", ui::link("nodes", host.node)))
                (fact("Since", since(&container)))
                (exit(container.exit_code.filter(|_| container.state != "running"), &inspection))
                @if let Some(figures) = figures {
                    (fact("CPU", ui::figure(figures.cpu_cores, format::percent)))
                    (fact("Memory", ui::figure(figures.memory_bytes, format::bytes)))
                }
                (fact("Ports", ports(host, &container)))
                (fact("Address", &container.address))
                (fact("Restarts", container.restart_count))
            }
        }
        (health_checks(&inspection))
    };
    let variables = inspection["env"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let settings = html! {
        dl.facts {
            (fact("ID", ui::lines([container.id.clone()])))
            (fact("Command", ui::lines([format::shell(&container.command)])))
            (fact("Restart policy", &container.restart))
            (fact("Mounts", service::mounts(&container.mounts, |name| host.url("local-volumes", "").with("q", name))))
            (fact("Environment", ui::lines(variables.map(ui::masked))))
            (fact("Labels", ui::labels(&container.labels)))
        }
    };
    let controls = html! {
        @if container.state == "running" {
            (action::TERMINAL.button_with(host.view, &container.name, stack_in(&container.labels), "node", host.node))
        }
        (actions(host, &container))
    };
    let parts = vec![summary, logs::panel(host.view), ui::panel("Settings", "", Ok(settings))];
    let log = Query { transport: host.agent(), container: Some(name.to_owned()), ..logs::query(host.view) };
    Ok(Page { log: Some(log), ..Page::new(&container.name, controls, parts) }.with_state(state(&container)))
}
