//! The trash, and resizing and failing over a volume.

use std::collections::BTreeSet;

use maud::{Html, html};
use proto::v1::cluster_volumes_client::ClusterVolumesClient;
use proto::v1::volumes_client::VolumesClient;
use proto::v1::{self, ClusterVolume};
use tonic::Status;

use super::{APPLY_TIMEOUT, Plan, Step, digest};
use crate::trash::{self, Entry};
use crate::ui::{self, list};
use crate::view::View;
use crate::{Result, format};

fn client(view: &View) -> ClusterVolumesClient {
    ClusterVolumesClient::new(view.cluster.clone().with_timeout(APPLY_TIMEOUT))
}

fn agent(view: &View, node: &str) -> VolumesClient {
    VolumesClient::new(view.agent(node).with_timeout(APPLY_TIMEOUT))
}

/// What it means for these volumes to get other data.
fn replacement(volumes: &[ClusterVolume]) -> Html {
    let services: BTreeSet<_> = volumes.iter().flat_map(|volume| volume.services.clone()).collect();
    html! {
        @if !services.is_empty() { p { "The tasks of " (Vec::from_iter(services).join(", ")) " stop, and start again on that data." } }
        p { "What is replaced stays in the trash for a day." }
    }
}

/// The entry whose key is the parameter `name`.
async fn entry(view: &View, plan: &mut Plan, verb: &str) -> Result<Entry> {
    let key = view.url.get("name");
    let mut trash = trash::list(view).await?;
    let found = trash.entries.into_iter().filter(|it| it.key == key).max_by_key(|it| it.volume.is_live);
    let entry = found.ok_or_else(|| {
        Status::not_found(trash.warnings.pop().unwrap_or_else(|| format!("{key} is no longer in the trash")))
    })?;
    plan.subject = Some(entry.volume.name.clone());
    plan.command = view.ctl_on(&entry.node, &["volume", verb], &[key]);
    Ok(entry)
}

pub(super) async fn undelete(view: &View, plan: &mut Plan) -> Result<Step> {
    let Entry { node, key: from, volume, removed_at_ms, .. } = entry(view, plan, "undelete").await?;
    let name = volume.name;
    let mut replaced = view.volumes().await?;
    replaced.retain(|known| known.name == name);
    plan.summary = format!("Brings volume {name} back from the trash of node {node}.");
    plan.basis = digest((&node, replaced.first().map(|known| known.epoch)));
    plan.is_destructive = !replaced.is_empty();
    plan.details = html! {
        p { "It was removed at " (ui::time(removed_at_ms, "exact")) "." } (replacement(&replaced))
        @if !volume.is_live { p.notice.warn { "It is a copy, which may lack the last writes." } }
    };
    if volume.id == 0 && replaced.is_empty() {
        let mut agent = agent(view, &node);
        return Ok(Step::call(async move {
            agent.rename_volume(v1::RenameVolumeRequest { from, name, replace: true }).await
        }));
    }
    let mut client = client(view);
    Ok(Step::call(async move {
        client.replace_volume(v1::ReplaceVolumeRequest { name, node, from, replace: true }).await
    }))
}

pub(super) async fn purge(view: &View, plan: &mut Plan) -> Result<Step> {
    let entry = entry(view, plan, "purge").await?;
    Ok(delete(view, plan, vec![entry], &[]))
}

pub(super) async fn empty_trash(view: &View, plan: &mut Plan) -> Result<Step> {
    let trash = trash::list(view).await?;
    plan.command = view.ctl(&["volume", "purge", "--all"]);
    Ok(delete(view, plan, trash.entries, &trash.warnings))
}

fn delete(view: &View, plan: &mut Plan, entries: Vec<Entry>, warnings: &[String]) -> Step {
    let table = list::table(&html! { th { "Volume" } th { "Node" } th { "Removed" } }, &entries, |entry| {
        html! { td { (entry.volume.name) } td { (entry.node) } td { (ui::ago(entry.removed_at_ms)) } }
    });
    plan.summary =
        format!("Deletes {} from the trash. This cannot be undone.", format::count(entries.len(), "volume"));
    plan.details = html! { .panel.steps tabindex="0" { (table) } (ui::warnings(warnings)) };
    plan.basis = digest(Vec::from_iter(entries.iter().map(|entry| (&entry.node, &entry.key))));
    plan.is_destructive = true;
    let calls = Vec::from_iter(entries.into_iter().map(|entry| (agent(view, &entry.node), entry.key)));
    Step::call(async move {
        for (mut agent, key) in calls {
            agent.empty_trash(v1::EmptyTrashRequest { keys: vec![key] }).await?;
        }
        Ok(())
    })
}

pub(super) async fn resize(view: &View, plan: &mut Plan) -> Result<Step> {
    let volume = view.volume(view.url.get("name")).await?;
    let doubled = format!("{}m", 2 * (volume.size_bytes >> 20));
    plan.input = html! { label { "Size" input name="value" value=(doubled) maxlength="20" required; } };
    let size = view.url.query.get("value").unwrap_or(&doubled).trim();
    let size_bytes = container_spec::mount::cluster::size(size)
        .map_err(|rule| Status::invalid_argument(rule.to_string()))?;
    let before = format::size(volume.size_bytes);
    if size_bytes <= volume.size_bytes {
        return Err(Status::invalid_argument(format!("a volume can only grow; enter more than {before}")));
    }
    plan.summary = format!(
        "Grows the volume from {before} to {} while it is in use. It cannot shrink again.",
        format::size(size_bytes)
    );
    plan.details = html! {
        @if !volume.owner.is_empty() { p.muted { "Deploys of stack " (volume.owner) " keep the larger size." } }
    };
    plan.basis = volume.size_bytes.to_string();
    plan.command = view.ctl(&["volume", "resize", &volume.name, size]);
    let request = v1::ResizeClusterVolumeRequest { name: volume.name, size_bytes };
    let mut client = client(view);
    Ok(Step::call(async move { client.resize_cluster_volume(request).await }))
}

pub(super) async fn fail_over(view: &View, plan: &mut Plan) -> Result<Step> {
    let name = view.url.get("name").to_owned();
    let mut client = client(view);
    let request = v1::FailOverVolumeRequest { name: name.clone(), to: String::new(), dry_run: true };
    let v1::FailOverVolumeResponse { volumes, from, to, as_of_ms, loss_ms, .. } =
        client.fail_over_volume(request).await?.into_inner();
    plan.summary = format!("Goes on with the copy of {} on node {to}.", volumes.join(", "));
    plan.details = html! {
        p.notice.warn {
            "The copy is of " (ui::time(as_of_ms, "exact")) ", " (loss_ms.div_ceil(1000)) " s before node " (from) " was lost. "
            "What was written since is lost, and set aside if that node returns."
        }
    };
    plan.basis = digest((&volumes, &from, &to));
    plan.is_destructive = true;
    plan.command = view.ctl(&["volume", "failover", "--to", &to, &name]);
    Ok(Step::call(async move {
        client.fail_over_volume(v1::FailOverVolumeRequest { name, to, dry_run: false }).await
    }))
}
