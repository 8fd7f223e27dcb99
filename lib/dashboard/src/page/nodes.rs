//! Nodes and controllers: what fills each host.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use maud::{Html, html};
use proto::v1::cluster_status_client::ClusterStatusClient;
use proto::v1::controllers_client::ControllersClient;
use proto::v1::node::{Availability, Status};
use proto::v1::{self, Node, UsageKind};

use super::{Page, events, findings, services, tasks};
use crate::ui::list::{self, Listing};
use crate::ui::usage::{DISK, Graphs, HOST_CPU, MEMORY, NETWORK};
use crate::ui::{self, Badge, Tone, fact};
use crate::url::Url;
use crate::view::{Usage, View, if_allowed};
use crate::{Result, action, format, objects};

/// Of all nodes of a page together.
const MAX_BLOCKS: usize = 400;

fn state(node: &Node) -> Badge {
    match (node.status(), node.availability()) {
        (Status::Down, _) => Tone::Bad.badge("down"),
        (Status::Unknown, _) => Tone::Warn.badge("unknown"),
        (_, Availability::Drain) if node.tasks > 0 => Tone::Busy.badge("draining"),
        (_, Availability::Drain) => Tone::Idle.badge("drained"),
        (_, Availability::Pause) => Tone::Idle.badge("paused"),
        (_, Availability::Active) => Tone::Good.badge("ready"),
    }
}

struct Meters {
    cpu: Html,
    memory: Html,
    disk: Html,
}

fn meters(node: &Node, usage: &Usage) -> Meters {
    let used = usage.of(&node.name);
    let reserved = node.reserved.unwrap_or_default();
    let capacity = node.capacity.unwrap_or_default();
    Meters {
        cpu: ui::meter(
            used.cpu_cores,
            reserved.nano_cpus as f64 / 1e9,
            capacity.nano_cpus as f64 / 1e9,
            format::cores,
        ),
        memory: ui::meter(
            used.memory_bytes,
            reserved.memory_bytes as f64,
            capacity.memory_bytes as f64,
            format::bytes,
        ),
        disk: ui::meter(used.disk_bytes, 0.0, used.disk_limit_bytes.unwrap_or(0.0), format::bytes),
    }
}

fn empty(view: &View) -> Html {
    ui::empty("No nodes yet. Add a host over ssh:", &view.ctl(&["node", "add", "USER@HOST"]))
}

/// A few nodes, those with a problem first.
pub(super) async fn summary(view: &View, limit: usize) -> Result<Html> {
    let mut nodes = view.nodes().await?;
    if nodes.is_empty() {
        return Ok(empty(view));
    }
    nodes.sort_by_key(|node| Reverse(state(node).tone));
    nodes.truncate(limit);
    let usage = view.usage(UsageKind::Node).await;
    Ok(list::table(
        &html! { th { "Name" } th { "State" } th.wide { "CPU" } th { "Memory" } },
        &nodes,
        |node| {
            html! {
                @let meters = meters(node, &usage);
                td { (ui::link("nodes", &node.name)) } td { (state(node)) }
                td.wide { (meters.cpu) } td { (meters.memory) }
            }
        },
    ))
}

pub(super) async fn list(view: &View) -> Result<Page> {
    let (nodes, usage, tasks, controllers) = tokio::join!(
        view.nodes(),
        view.usage(UsageKind::Node),
        view.tasks(v1::ListTasksRequest::default()),
        controllers(view)
    );
    let tasks = if_allowed(tasks)?;
    let listing = Listing::new(&view.url, nodes?, |node| {
        format!("{} {} {}", node.name, node.address, state(node).text)
    });
    let headings = html! {
        th { "Name" } th { "State" } th.wide { "CPU" } th { "Memory" } th.widest { "Disk" } th.wide { "Tasks" }
    };
    let table = list::table(&headings, &listing.items, |node| {
        let meters = meters(node, &usage);
        let own: Vec<_> =
            tasks.iter().filter(|task| task.node_id == node.id && objects::is_alive(task)).collect();
        let services: BTreeSet<_> = own.iter().map(|task| task.service_name.clone()).collect();
        html! {
            td { (ui::link("nodes", &node.name)) small { (services::host(node)) } }
            td { (state(node)) }
            td.wide { (meters.cpu) } td { (meters.memory) } td.widest { (meters.disk) }
            td.wide.third {
                (tasks::blocks(own, MAX_BLOCKS / listing.items.len()))
                small { (ui::links("services", &Vec::from_iter(services))) }
            }
        }
    });
    let parts = vec![listing.panel(&table, &empty(view)), ui::panel("Controllers", "", controllers)];
    Ok(Page::new("Nodes", list::filter(&view.url), parts))
}

async fn controllers(view: &View) -> Result<Html> {
    let listed =
        ControllersClient::new(view.cluster.clone()).list_controllers(v1::ListControllersRequest {}).await?;
    let headings =
        html! { th { "Name" } th { "State" } th { "Role" } th.wide { "Address" } th.wide { "Version" } };
    Ok(list::table(&headings, &listed.get_ref().controllers, |controller| {
        html! {
            td { (controller.name) }
            td {
                @match controller.reachable {
                    Some(true) => (Tone::Good.badge("reachable")),
                    Some(false) => (Tone::Bad.badge("unreachable")),
                    None => (Tone::Idle.badge("unknown")),
                }
            }
            td { (controller.status) } td.wide.mono.muted { (controller.address) }
            td.wide.muted { (controller.version) }
        }
    }))
}

/// The paths to other nodes, if it has probed any.
async fn paths(view: &View, node: &str) -> Html {
    let request = v1::GetNodeHealthRequest { node: node.to_owned(), wait: false };
    let answer = ClusterStatusClient::new(view.cluster.clone()).get_node_health(request).await;
    let paths = answer.ok().and_then(|answer| answer.into_inner().health).unwrap_or_default().paths;
    let headings =
        html! { th { "To" } th { "State" } th { "Route" } th.wide { "MTU" } th.wide { "Round trip" } };
    let table = list::table(&headings, &paths, |path| {
        let tone = match path.state() {
            v1::node_path::State::Up => Tone::Good,
            v1::node_path::State::Unknown => Tone::Idle,
            _ => Tone::Bad,
        };
        html! {
            td { (ui::link("nodes", &path.node)) }
            td { (tone.badge(path.state_text())) }
            td {
                (if path.is_encrypted { "encrypted" } else { "plain" })
                @if !path.relay.is_empty() { ", through " (ui::link("nodes", &path.relay)) }
            }
            td.wide { (path.mtu) }
            td.wide { (format!("{:.1} ms", f64::from(path.round_trip_us) / 1000.0)) }
        }
    });
    html! { @if !paths.is_empty() { (ui::panel("Network paths", "", Ok(table))) } }
}

pub(super) async fn show(view: &View, name: &str) -> Result<Page> {
    let node = view.node(name).await?;
    let name = &node.name;
    let owner = format!("node={name}");
    let tasks =
        if_allowed(view.tasks(v1::ListTasksRequest { node: node.id.clone(), ..Default::default() }).await)?;
    let graphs = Graphs::of(UsageKind::Node, name, &[HOST_CPU, MEMORY, NETWORK, DISK], owner.clone());
    let (usage, graphs, tasks, events) = tokio::join!(
        view.usage(UsageKind::Node),
        graphs.render(view),
        tasks::panel(view, tasks),
        events::recent(view, &owner)
    );
    let meters = meters(&node, &usage);
    let summary = html! {
        .panel {
            dl.summary {
                (fact("CPU", meters.cpu)) (fact("Memory", meters.memory)) (fact("Disk", meters.disk))
                (fact("Tasks", node.tasks)) (fact("Address", services::host(&node)))
            }
        }
    };
    let host = html! {
        dl.facts {
            (fact("Status", &node.status_message))
            (fact("System", format!("{}, {}", node.os, node.architecture)))
            (fact("Kernel", &node.kernel))
            (fact("Agent", &node.agent_version))
            (fact("Joined", ui::ago(node.joined_at_ms)))
            (fact("Labels", ui::labels(&node.labels)))
        }
    };
    let controls = html! {
        a.button href=(Url::section("containers").with("node", name)) { "Containers" }
        @if node.availability() != Availability::Active { (action::ACTIVATE.button(view, name, "")) }
        @if node.availability() != Availability::Drain { (action::DRAIN.button(view, name, "")) }
    };
    let columns = html! { .columns { (ui::panel("Host", "", Ok(host))) (events) } };
    Ok(Page::new(
        name,
        controls,
        vec![
            findings::of(view, "node", name).await,
            summary,
            graphs,
            tasks,
            paths(view, name).await,
            columns,
        ],
    )
    .with_state(state(&node)))
}
