//! The backups of the cluster, of a stack and of a volume. Each page lists them, and can create, restore and verify.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use maud::{Html, html};
use proto::v1::backups_client::BackupsClient;
use proto::v1::{self, ClusterVolume, GetBackupPolicyResponse};
use tonic::Status;
use views::backup::{self, BackupRow, Scope, is_backed_up};

use super::{Page, findings};
use crate::action::{self, Action};
use crate::ui::list::{self, Listing};
use crate::ui::{self, Badge, Tone, fact, finding};
use crate::url::Url;
use crate::view::View;
use crate::{Result, format};

/// Each listing runs restic, and a store may charge for its requests.
const MAX_AGE: Duration = Duration::from_secs(300);
const LIST_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_PARALLEL: usize = 4;

fn client(view: &View) -> BackupsClient {
    BackupsClient::new(view.cluster.clone().with_timeout(LIST_TIMEOUT))
}

fn state(view: &View, volume: &ClusterVolume) -> Badge {
    if !is_backed_up(volume) {
        Tone::Idle.badge("no backups")
    } else if finding::problems(view).any(|it| it.check == "backup" && it.object == volume.name) {
        Tone::Warn.badge("behind")
    } else if volume.backup_at_ms == 0 {
        Tone::Busy.badge("none yet")
    } else {
        Tone::Good.badge("backed up")
    }
}

/// The actions that create, restore and verify the backups of a scope.
fn actions(scope: &Scope) -> [Action; 3] {
    match scope {
        Scope::Cluster => [action::BACK_UP_CLUSTER, action::RESTORE_CLUSTER, action::VERIFY_CLUSTER],
        Scope::Stack(_) => [action::BACK_UP_STACK, action::RESTORE_STACK, action::VERIFY_STACK],
        Scope::Volume(_) => [action::BACK_UP, action::RESTORE, action::VERIFY],
    }
}

/// The buttons beside the title. `name` is the stack's or the volume's, and `stack` decides who may press them.
fn controls(view: &View, scope: &Scope, name: &str, stack: &str) -> Html {
    html! {
        a.button href=(Url::section("trash").with("q", name)) { "Trash" }
        @for action in actions(scope) { (action.button(view, name, stack)) }
    }
}

pub(super) async fn of_cluster(view: &View) -> Result<Page> {
    let scope = Scope::Cluster;
    let volumes = view.volumes_in(&scope).await?;
    let status = client(view).get_backup_policy(v1::GetBackupPolicyRequest {}).await;
    let status = status.map(tonic::Response::into_inner);

    let mut parts = vec![
        ui::panel("Cluster", "", status.clone().map(|status| schedule(view, &status))),
        ui::panel("Volumes", list::filter(&view.url), Ok(volume_table(view, &view.url, volumes))),
    ];
    if let Ok(status) = status
        && status.policy.is_some()
        && !view.is_of_team()
    {
        let backups = view.cached(status.last_at_ms, MAX_AGE, state_backups(view)).await;
        parts.push(ui::panel("Backups", "", backups));
    }
    Ok(Page::new("Backups", controls(view, &scope, "", ""), parts))
}

pub(super) async fn of_stack(view: &View, stack: &str) -> Result<Page> {
    let scope = Scope::Stack(stack.to_owned());
    let volumes = view.volumes_in(&scope).await?;
    if volumes.is_empty() {
        return Err(Status::not_found(format!("there is no volume of a stack {stack}")));
    }

    // This value changes with each new backup of any of the volumes.
    let version = volumes.iter().map(|volume| volume.backup_at_ms).fold(0, u64::wrapping_add);
    let backups = view.cached(version, MAX_AGE, volume_backups(view, &scope, &volumes, stack)).await;
    let parts = vec![
        ui::panel("Volumes", "", Ok(volume_table(view, &view.url.without(&["page"]), volumes))),
        ui::panel("Backups", "", backups),
    ];
    Ok(Page::new(&format!("Backups of {scope}"), controls(view, &scope, stack, stack), parts))
}

pub(super) async fn of_volume(view: &View, name: &str) -> Result<Page> {
    let scope = Scope::Volume(name.to_owned());
    let volume = view.volume(name).await?;
    let listed = volume_backups(view, &scope, std::slice::from_ref(&volume), &volume.owner);
    let backups = view.cached(volume.backup_at_ms, MAX_AGE, listed).await;

    let summary = html! {
        @if volume.is_pending { p.notice.busy { "The volume's data is being put in place." } }
        .panel {
            dl.summary {
                (fact("Volume", ui::link("volumes", name)))
                (fact("Stack", stack_link(&volume.owner)))
                (fact("Services", ui::links("services", &volume.services)))
                (fact("Repository", ui::lines([volume.repository.clone()])))
            }
        }
    };
    let parts = vec![findings::of(view, "volume", name).await, summary, ui::panel("Backups", "", backups)];
    let controls = controls(view, &scope, name, &volume.owner);
    Ok(Page::new(name, controls, parts).with_state(state(view, &volume)))
}

/// A link to the backups of a stack; nothing for an empty name.
fn stack_link(stack: &str) -> Html {
    html! { @if !stack.is_empty() { a href=(Url::section("backups").with("stack", stack)) { (stack) } } }
}

fn schedule(view: &View, status: &GetBackupPolicyResponse) -> Html {
    let Some(policy) = &status.policy else {
        let enable = view.ctl(&["backup", "enable", "s3:URL/BUCKET", "--secret-file", "FILE"]);
        return ui::empty(
            "The cluster's state and images have no backups. Give them a destination:",
            &enable,
        );
    };
    html! {
        dl.summary {
            (fact("Last backup", ui::ago(status.last_at_ms)))
            (fact("Next", ui::ago(status.next_at_ms)))
            (fact("Every", &policy.every))
            @if !policy.at.is_empty() { (fact("At", format!("{} {}", policy.at, policy.time_zone))) }
            (fact("Keeps", &policy.keep))
            (fact("Destination", ui::lines([policy.to.clone()])))
        }
        @if !status.error.is_empty() { p.notice.bad { (status.error) } }
        @if !status.unprotected.is_empty() {
            p.notice.idle { "Not included: " (format::truncate(&status.unprotected.join(", "), 1000)) }
        }
    }
}

/// Volumes with their last backups. `url` has the filter and the page of the table.
fn volume_table(view: &View, url: &Url, volumes: Vec<ClusterVolume>) -> Html {
    let listing = Listing::new(url, volumes, |it| format!("{} {}", it.name, state(view, it).text));
    let headings = html! { th { "Volume" } th { "State" } th.wide { "Last backup" } th { "Stack" } };
    let table = list::table(&headings, &listing.items, |volume| {
        html! {
            td { (ui::link(if is_backed_up(volume) { "backups" } else { "volumes" }, &volume.name)) }
            td { (state(view, volume)) }
            td.wide { (ui::ago(volume.backup_at_ms)) }
            td { (stack_link(&volume.owner)) }
        }
    });
    listing.show(&table, &ui::empty("No stack has a volume yet.", ""))
}

/// One row for each backup of the whole cluster. Listing every volume's would run restic for each of them.
async fn state_backups(view: &View) -> Result<Html> {
    let listed = client(view).list_state_backups(v1::ListStateBackupsRequest {}).await?.into_inner();
    let rows = listed.backups.iter().map(BackupRow::of_state).collect();
    // The filter of this page is for its volumes.
    Ok(backup_table(view, &view.url.without(&["q"]), &Scope::Cluster, rows, ""))
}

/// The backups of some volumes. One repository that cannot be read does not hide the others.
async fn volume_backups(view: &View, scope: &Scope, volumes: &[ClusterVolume], stack: &str) -> Result<Html> {
    let mut calls = Vec::new();
    for volume in volumes.iter().filter(|volume| is_backed_up(volume)) {
        let request = v1::ListVolumeBackupsRequest { volume: volume.name.clone() };
        calls.push(async move { (volume, client(view).list_volume_backups(request).await) });
    }

    let mut rows = Vec::new();
    let mut failures = Vec::new();
    let mut outcomes = stream::iter(calls).buffered(MAX_PARALLEL);
    while let Some((volume, outcome)) = outcomes.next().await {
        match outcome {
            Ok(listed) => {
                for backup in &listed.get_ref().backups {
                    rows.push(BackupRow::of_volume(&volume.name, Some(volume), backup));
                }
                failures.extend(listed.into_inner().warnings);
            }
            Err(status) if volumes.len() == 1 => return Err(status),
            Err(status) => {
                failures.push(format!(
                    "cannot list the backups of volume {}: {}",
                    volume.name,
                    status.message()
                ));
            }
        }
    }
    Ok(html! { (ui::warnings(&failures)) (backup_table(view, &view.url, scope, rows, stack)) })
}

/// The columns of `ctl backup ls`. A row's button returns the whole scope to the time of that backup.
fn backup_table(view: &View, url: &Url, scope: &Scope, mut rows: Vec<BackupRow>, stack: &str) -> Html {
    backup::sort(&mut rows);
    let listing = Listing::new(url, rows, |row| row.name.clone());
    let [_, restore, _] = actions(scope);

    let headings = html! {
        th.wide { "Name" } th { "Created" } th.wide { "Age" } th.widest { "Content" } th.num.wide { "Size" }
        th.widest { "Made by" } th { span.hidden { "Actions" } }
    };
    let table = list::table(&headings, &listing.items, |row| {
        let (name, value) = match scope {
            Scope::Cluster => ("", row.created_at_ms.to_string()),
            Scope::Stack(name) => (name.as_str(), row.created_at_ms.to_string()),
            Scope::Volume(name) => (name.as_str(), row.id.clone()),
        };
        html! {
            td.wide.mono { (row.name) }
            td { (ui::time(row.created_at_ms, "exact")) }
            td.wide.muted { (ui::ago(row.created_at_ms)) }
            td.widest { (row.content) }
            td.num.wide { (ui::figure(row.size_bytes.map(|size| size as f64), format::bytes)) }
            td.widest { @if let Some(maker) = row.made_by { (maker) } @else { (ui::unknown()) } }
            td.actions { (restore.button_with(view, name, stack, "value", &value)) }
        }
    });
    listing.show(&table, &ui::empty("No backups yet.", ""))
}
