//! The volumes that the controllers know: where data is, and how safe.

use std::collections::BTreeMap;

use maud::{Html, html};
use proto::v1::{self, ClusterVolume, UsageKind};
use tonic::Status;

use super::{Page, events, files, findings};
use crate::objects::{spec, stack_in};
use crate::ui::list::{self, Listing};
use crate::ui::usage::{DISK, Graphs};
use crate::ui::{self, Badge, Tone, finding};
use crate::url::Url;
use crate::view::{View, if_allowed};
use crate::{Result, action, format, trash};

#[derive(Default)]
struct Volume {
    stack: String,
    /// None: each node has its own.
    nodes: Vec<String>,
    services: Vec<String>,
    cluster: Option<ClusterVolume>,
}

/// The volumes that services mount or that the cluster manages, by name.
async fn all(view: &View) -> Result<BTreeMap<String, Volume>> {
    let mut volumes = BTreeMap::<String, Volume>::new();
    for service in view.services().await? {
        let mounts = spec(&service).options.iter().flat_map(|options| &options.mounts);
        for mount in mounts.filter(|it| it.kind() == v1::MountKind::Volume && !it.source.is_empty()) {
            volumes.entry(mount.source.clone()).or_default().services.push(spec(&service).name.clone());
        }
    }
    let of_stacks = view.stacks().list_stack_volumes(v1::ListStackVolumesRequest::default()).await;
    for it in if_allowed(of_stacks.map(|listed| listed.into_inner().volumes))? {
        volumes.insert(
            it.name,
            Volume { stack: it.stack, nodes: it.nodes, services: it.services, cluster: None },
        );
    }
    for it in if_allowed(view.volumes().await)? {
        volumes.insert(
            it.name.clone(),
            Volume {
                stack: it.owner.clone(),
                nodes: vec![it.node.clone()],
                services: it.services.clone(),
                cluster: Some(it),
            },
        );
    }
    Ok(volumes)
}

fn state(view: &View, name: &str, volume: &Volume) -> Badge {
    let has_problem = finding::problems(view).any(|it| it.object_type == "volume" && it.object == name);
    match &volume.cluster {
        _ if finding::problems(view)
            .any(|it| it.check == "node-down" && volume.nodes.contains(&it.object)) =>
        {
            Tone::Bad.badge("node down")
        }
        Some(it) if it.is_removed => Tone::Idle.badge("removing"),
        Some(it) if !it.error.is_empty() => Tone::Bad.badge("failed"),
        Some(it) if it.is_failing_over => Tone::Warn.badge("failing over"),
        Some(it) if it.r#move.is_some() => Tone::Busy.badge("moving"),
        Some(it) if it.is_pending => Tone::Busy.badge("pending"),
        _ if has_problem => Tone::Warn.badge("at risk"),
        _ if volume.services.is_empty() => Tone::Idle.badge("unused"),
        _ => Tone::Good.badge("in use"),
    }
}

async fn table(view: &View, volumes: &[(String, Volume)]) -> Html {
    let usage = view.usage(UsageKind::Volume).await;
    let headings = html! {
        th { "Name" } th { "State" } th { "Node" } th.wide { "Used" }
        th.wide { "Services" } th.wide { "Copies" } th.wide { "Last backup" }
    };
    list::table(&headings, volumes, |(name, volume)| {
        let cluster = volume.cluster.clone().unwrap_or_default();
        html! {
            td { (ui::link("volumes", name)) }
            td { (state(view, name, volume)) }
            td { (ui::links("nodes", &volume.nodes)) @if volume.nodes.is_empty() { span.muted { "one per node" } } }
            td.wide { (ui::meter(usage.of(name).disk_bytes, 0.0, cluster.size_bytes as f64, format::bytes)) }
            td.wide { (ui::links("services", &volume.services)) }
            td.wide {
                @if cluster.copies.is_empty() { (ui::unknown()) }
                (ui::few(cluster.copies.iter().map(|copy| html! {
                    (ui::link("nodes", &copy.node)) @if copy.as_of_ms == 0 { span.tag { "incomplete" } }
                })))
                @if !cluster.copies.is_empty() {
                    span.muted { " (data on " (views::node_count(views::volume::nodes_with_data(&cluster))) ")" }
                }
            }
            td.wide { (ui::ago(cluster.backup_at_ms)) }
        }
    })
}

pub(super) async fn list(view: &View) -> Result<Page> {
    let volumes = Vec::from_iter(all(view).await?);
    let listing =
        Listing::new(&view.url, volumes, |(name, volume)| format!("{name} {}", volume.nodes.join(" ")));
    let command = view.ctl(&["volume", "create", "--driver", "cluster", "NAME"]);
    let empty = ui::empty("No service has a volume yet. Create one that can move between nodes:", &command);
    Ok(Page::new(
        "Volumes",
        html! { (list::filter(&view.url)) a.button href="/trash" { "Trash" } },
        vec![listing.panel(&table(view, &listing.items).await, &empty)],
    ))
}

pub(super) async fn show(view: &View, name: &str) -> Result<Page> {
    let found = all(view)
        .await?
        .remove_entry(name)
        .ok_or_else(|| Status::not_found(format!("there is no volume {name}")))?;
    let owner = format!("volume={name}");
    let graphs = Graphs::of(UsageKind::Volume, name, &[DISK], owner.clone());
    let (table, graphs, events) = tokio::join!(
        table(view, std::slice::from_ref(&found)),
        graphs.render(view),
        events::recent(view, &owner)
    );
    let summary = html! {
        @for problem in found.1.cluster.iter().flat_map(|volume| &volume.problems) { p.notice.warn { (problem) } }
        .panel { (table) }
    };
    let Volume { stack, nodes, cluster, .. } = &found.1;
    let cluster = cluster.clone().unwrap_or_default();
    let controls = html! {
        // The data of a stack may also be a path of its host.
        @if let ([node], false) = (&nodes[..], name.starts_with('/')) { (files::button(view, name, stack, node)) }
        @if !cluster.repository.is_empty() { a.button href=(Url::object("backups", name)) { "Backups" } }
        @if cluster.size_bytes > 0 { (action::RESIZE.button(view, name, stack)) }
    };
    Ok(Page::new(name, controls, vec![findings::of(view, "volume", name).await, summary, graphs, events]))
}

pub(super) async fn trash(view: &View) -> Result<Page> {
    let trash::Trash { entries, warnings } = trash::list(view).await?;
    let controls = html! {
        (list::filter(&view.url))
        // It would delete more than a filter shows.
        @if !entries.is_empty() && view.url.get("q").is_empty() { (action::EMPTY_TRASH.button(view, "", "")) }
    };
    let listing = Listing::new(&view.url, entries, |it| format!("{} {}", it.volume.name, it.node));
    let headings = html! {
        th { "Volume" } th.wide { "Node" } th.wide { "Cause" } th.wide { "Size" }
        th { "Removed" } th.wide { "Expires" } th { span.hidden { "Actions" } }
    };
    let table = list::table(&headings, &listing.items, |entry| {
        html! {
            td.prose title=(entry.key) { (entry.volume.name) @if !entry.volume.is_live { " " span.tag { "copy" } } }
            td.wide { (ui::link("nodes", &entry.node)) }
            td.wide { (entry.cause) }
            td.wide { (entry.used_bytes.map(views::bytes).unwrap_or_default()) }
            td { (ui::ago(entry.removed_at_ms)) }
            td.wide.muted { (ui::ago(entry.expires_at_ms)) }
            td.actions {
                @for action in [action::UNDELETE, action::PURGE] {
                    (action.button_with(view, &entry.key, stack_in(&entry.volume.labels), "node", &entry.node))
                }
            }
        }
    });
    let empty =
        ui::empty("The trash is empty. Volumes that are removed or replaced stay here for a day.", "");
    Ok(Page::new("Trash", controls, vec![ui::warnings(&warnings), listing.panel(&table, &empty)]))
}
