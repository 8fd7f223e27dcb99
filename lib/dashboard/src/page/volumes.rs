//! The volumes that the controllers know: where data is, and how safe.

use std::collections::BTreeMap;

use maud::{Markup, html};
use proto::v1::cluster_volumes_client::ClusterVolumesClient;
use proto::v1::{self, ClusterVolume, UsageKind};
use tonic::Status;

use super::{Page, events};
use crate::objects::spec;
use crate::ui::list::{self, Listing};
use crate::ui::usage::{DISK, Graphs};
use crate::ui::{self, Badge, Tone, finding};
use crate::view::View;
use crate::{Result, format};

#[derive(Default)]
struct Volume {
    /// None: each node has its own.
    nodes: Vec<String>,
    services: Vec<String>,
    cluster: Option<ClusterVolume>,
}

/// Those that services mount, those of stacks, and cluster volumes, by name.
async fn all(view: &View) -> Result<BTreeMap<String, Volume>> {
    let mut volumes = BTreeMap::<String, Volume>::new();
    for spec in view.services().await?.iter().map(spec) {
        let mounts = spec.options.iter().flat_map(|options| &options.mounts);
        for mount in mounts.filter(|it| it.kind() == v1::MountKind::Volume && !it.source.is_empty()) {
            volumes.entry(mount.source.clone()).or_default().services.push(spec.name.clone());
        }
    }
    for it in
        view.stacks().list_stack_volumes(v1::ListStackVolumesRequest::default()).await?.into_inner().volumes
    {
        volumes.insert(it.name, Volume { nodes: it.nodes, services: it.services, cluster: None });
    }
    let mut client = ClusterVolumesClient::new(view.cluster.clone());
    for it in
        client.list_cluster_volumes(v1::ListClusterVolumesRequest::default()).await?.into_inner().volumes
    {
        volumes.insert(
            it.name.clone(),
            Volume { nodes: vec![it.node.clone()], services: it.services.clone(), cluster: Some(it) },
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

async fn table(view: &View, volumes: &[(String, Volume)]) -> Markup {
    let usage = view.usage(UsageKind::Volume).await;
    let headings = html! {
        th { "Name" } th { "State" } th { "Node" } th.wide { "Used" }
        th.wide { "Services" } th.wide { "Copies" } th.wide { "Last backup" }
    };
    list::table(&headings, volumes, |(name, volume)| {
        let cluster = volume.cluster.clone().unwrap_or_default();
        html! {
            td { (ui::link("volumes", name)) @if volume.cluster.is_some() { " " span.tag { "cluster" } } }
            td { (state(view, name, volume)) }
            td { (ui::links("nodes", &volume.nodes)) @if volume.nodes.is_empty() { span.muted { "one per node" } } }
            td.wide { (ui::meter(usage.of(name).disk_bytes, 0.0, cluster.size_bytes as f64, format::bytes)) }
            td.wide { (ui::links("services", &volume.services)) }
            td.wide {
                @if cluster.copies.is_empty() { (ui::unknown()) }
                (ui::few(cluster.copies.iter().map(|copy| html! {
                    (ui::link("nodes", &copy.node)) @if copy.as_of_ms == 0 { span.tag { "incomplete" } }
                })))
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
        list::filter(&view.url),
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
    Ok(Page::new(name, html! {}, vec![finding::of(view, "volume", name), summary, graphs, events]))
}
