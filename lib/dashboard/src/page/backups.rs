//! What is backed up, and the backups of one volume.

use std::cmp::Reverse;
use std::time::Duration;

use maud::{Markup, html};
use proto::v1::backups_client::BackupsClient;
use proto::v1::{self, ClusterVolume};

use super::{Page, findings};
use crate::ui::list::{self, Listing};
use crate::ui::{self, Badge, Tone, fact, finding};
use crate::url::Url;
use crate::view::View;
use crate::{Result, action, format};

/// Each listing runs restic, and a store may charge for its requests.
const MAX_AGE: Duration = Duration::from_secs(300);
const LIST_TIMEOUT: Duration = Duration::from_secs(30);

fn state(view: &View, volume: &ClusterVolume) -> Badge {
    if volume.repository.is_empty() {
        Tone::Idle.badge("no backups")
    } else if finding::problems(view).any(|it| it.check == "backup" && it.object == volume.name) {
        Tone::Warn.badge("behind")
    } else if volume.backup_at_ms == 0 {
        Tone::Busy.badge("none yet")
    } else {
        Tone::Good.badge("backed up")
    }
}

pub(super) async fn list(view: &View) -> Result<Page> {
    let (volumes, cluster) = tokio::join!(view.volumes(), of_cluster(view));
    let mut volumes = volumes?;
    volumes.retain(|volume| !volume.is_removed);
    let listing = Listing::new(&view.url, volumes, |it| format!("{} {}", it.name, state(view, it).text));
    let headings = html! {
        th { "Volume" } th { "State" } th.wide { "Last backup" } th.wide { "Stack" } th { span.hidden { "Actions" } }
    };
    let table = list::table(&headings, &listing.items, |volume| {
        let has_backups = !volume.repository.is_empty();
        html! {
            td { (ui::link(if has_backups { "backups" } else { "volumes" }, &volume.name)) }
            td { (state(view, volume)) }
            td.wide { (ui::ago(volume.backup_at_ms)) }
            td.wide { (ui::link("stacks", &volume.owner)) }
            td.actions { @if has_backups { (action::BACK_UP.button(view, &volume.name, &volume.owner)) } }
        }
    });
    let volumes = listing.show(&table, &ui::empty("No stack has a volume yet.", ""));
    let parts = vec![cluster, ui::panel("Volumes", list::filter(&view.url), Ok(volumes))];
    Ok(Page::new("Backups", html! { a.button href="/trash" { "Trash" } }, parts))
}

async fn of_cluster(view: &View) -> Markup {
    let status =
        BackupsClient::new(view.cluster.clone()).get_backup_policy(v1::GetBackupPolicyRequest {}).await;
    let status = status.map(tonic::Response::into_inner);
    let button = html! {
        @if status.as_ref().is_ok_and(|it| it.policy.is_some()) { (action::BACK_UP_CLUSTER.button(view, "", "")) }
    };
    let enable = view.ctl(&["backup", "enable", "s3:URL/BUCKET", "--secret-file", "FILE"]);
    let content = status.map(|status| html! {
        @if let Some(policy) = &status.policy {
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
        } @else { (ui::empty("The cluster's state and images have no backups. Give them a destination:", &enable)) }
    });
    ui::panel("Cluster", button, content)
}

pub(super) async fn show(view: &View, name: &str) -> Result<Page> {
    let volume = view.volume(name).await?;
    let backups = view.cached(volume.backup_at_ms, MAX_AGE, table(view, &volume)).await;
    let summary = html! {
        @if volume.is_pending { p.notice.busy { "The volume's data is being put in place." } }
        .panel {
            dl.summary {
                (fact("Volume", ui::link("volumes", name)))
                (fact("Services", ui::links("services", &volume.services)))
                (fact("Repository", ui::lines([volume.repository.clone()])))
            }
        }
    };
    let controls = html! {
        a.button href=(Url::section("trash").with("q", name)) { "Trash" } (action::BACK_UP.button(view, name, &volume.owner))
    };
    let parts = vec![findings::of(view, "volume", name).await, summary, ui::panel("Backups", "", backups)];
    Ok(Page::new(name, controls, parts).with_state(state(view, &volume)))
}

async fn table(view: &View, volume: &ClusterVolume) -> Result<Markup> {
    let mut client = BackupsClient::new(view.cluster.clone().with_timeout(LIST_TIMEOUT));
    let request = v1::ListVolumeBackupsRequest { volume: volume.name.clone() };
    let mut backups = client.list_volume_backups(request).await?.into_inner().backups;
    backups.sort_by_key(|backup| Reverse(backup.created_at_ms));
    let listing = Listing::new(&view.url, backups, |backup| backup.name.clone());
    let stack = &volume.owner;
    let headings =
        html! { th { "Made" } th.wide { "Age" } th.wide { "ID" } th { span.hidden { "Actions" } } };
    let table = list::table(&headings, &listing.items, |backup| {
        html! {
            td { (ui::time(backup.created_at_ms, "exact")) }
            td.wide.muted { (ui::ago(backup.created_at_ms)) }
            td.wide.mono { (backup.name) }
            td.actions {
                @if backup.is_of_set && !stack.is_empty() {
                    (action::RESTORE_STACK.button_with(view, stack, stack, "value", &backup.created_at_ms.to_string()))
                }
                (action::RESTORE.button_with(view, &volume.name, stack, "value", &backup.name))
            }
        }
    });
    Ok(listing.show(&table, &ui::empty("No backups yet.", "")))
}
