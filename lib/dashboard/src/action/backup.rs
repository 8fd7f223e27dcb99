//! Making and restoring backups.

use std::time::Duration;

use maud::html;
use proto::v1::backups_client::BackupsClient;
use proto::v1::{BackUpRequest, RestoreRequest, VolumeBackup, VolumeOrigin};
use tokio::sync::Semaphore;
use tonic::Status;

use super::{Plan, Step, digest, volume};
use crate::ui::{self, list};
use crate::view::View;
use crate::{Result, format};

const TIMEOUT: Duration = Duration::from_secs(24 * 3600);
const MAX_RUNNING: usize = 16;

fn client(view: &View) -> BackupsClient {
    BackupsClient::new(view.cluster.clone().with_timeout(TIMEOUT))
}

/// A call that may take hours, and so goes on when the user leaves the page.
fn detached(call: impl Future<Output = Result<Vec<String>>> + Send + 'static) -> Step {
    static RUNNING: Semaphore = Semaphore::const_new(MAX_RUNNING);
    Step::Call(Box::pin(async {
        let permit = RUNNING.try_acquire().map_err(|_| {
            Status::resource_exhausted(format!(
                "{MAX_RUNNING} backups and restores are running; try again later"
            ))
        })?;
        let task = tokio::spawn(async move {
            let _permit = permit;
            call.await
        });
        task.await.map_err(|error| Status::internal(error.to_string()))?
    }))
}

async fn back_up(view: &View, plan: &mut Plan, what: &str, request: BackUpRequest) -> Result<Step> {
    let mut client = client(view);
    plan.details = ui::warnings(&client.plan_backup(request.clone()).await?.into_inner().warnings);
    plan.summary = format!("Backs up {what}. Older backups expire as after a scheduled one.");
    Ok(detached(async move { Ok(client.back_up(request).await?.into_inner().warnings) }))
}

pub(super) async fn of_volume(view: &View, plan: &mut Plan) -> Result<Step> {
    let volume = view.volume(view.url.get("name")).await?.name;
    plan.command = view.ctl(&["volume", "backup", &volume]);
    back_up(view, plan, "the volume now", BackUpRequest { volume, ..Default::default() }).await
}

pub(super) async fn of_stack(view: &View, plan: &mut Plan) -> Result<Step> {
    let stack = view.url.get("name").to_owned();
    plan.command = view.ctl(&["stack", "backup", &stack]);
    back_up(view, plan, "the stack's volumes at one instant", BackUpRequest { stack, ..Default::default() })
        .await
}

pub(super) async fn of_cluster(view: &View, plan: &mut Plan) -> Result<Step> {
    plan.command = view.ctl(&["backup", "create"]);
    back_up(
        view,
        plan,
        "the cluster's state and images, and the volumes without an x-backup of their own",
        BackUpRequest::default(),
    )
    .await
}

fn origin(volume: &str, backup: &str) -> VolumeOrigin {
    VolumeOrigin {
        volume: volume.to_owned(),
        snapshot: backup.to_owned(),
        is_backup: true,
        ..Default::default()
    }
}

/// `value` is the backup's ID; without one, the latest.
pub(super) async fn restore_volume(view: &View, plan: &mut Plan) -> Result<Step> {
    let name = view.url.get("name");
    let backup = view.url.get("value");
    plan.command = view.ctl(&["volume", "restore", format!("{name}@{backup}").trim_end_matches('@')]);
    restore(view, plan, RestoreRequest { volumes: vec![origin(name, backup)], ..Default::default() }).await
}

/// `value` is the time of the backups; without one, the latest.
pub(super) async fn restore_stack(view: &View, plan: &mut Plan) -> Result<Step> {
    let stack = view.url.get("name").to_owned();
    let at_ms = view.url.number("value").unwrap_or(0);
    plan.command = match at_ms {
        0 => view.ctl(&["stack", "restore", &stack]),
        _ => view.ctl(&["stack", "restore", "--at", &format::timestamp(at_ms), &stack]),
    };
    restore(view, plan, RestoreRequest { stack, at_ms, ..Default::default() }).await
}

async fn restore(view: &View, plan: &mut Plan, request: RestoreRequest) -> Result<Step> {
    let mut client = client(view);
    let planned = client.restore(RestoreRequest { dry_run: true, ..request }).await?.into_inner();
    let mut replaced = view.volumes().await?;
    replaced.retain(|volume| planned.backups.iter().any(|it| it.volume == volume.name));
    let backup = |it: &VolumeBackup| it.backup.clone().unwrap_or_default();
    let table = list::table(&html! { th { "Volume" } th { "Backup" } }, &planned.backups, |it| {
        let at_ms = backup(it).created_at_ms;
        html! { td { (it.volume) } td { (ui::time(at_ms, "exact")) " " span.muted { (ui::ago(at_ms)) } } }
    });
    plan.summary = "Fetches the backup first, then replaces the data.".to_owned();
    plan.is_destructive = true;
    plan.details = html! {
        .panel.steps tabindex="0" { (table) } (volume::replacement(&replaced)) (ui::warnings(&planned.warnings))
        @if planned.backups.windows(2).any(|pair| backup(&pair[0]).created_at_ms != backup(&pair[1]).created_at_ms) {
            p.notice.warn { "These backups are not of one instant, so the volumes may not fit together." }
        }
    };
    // Exactly those that were shown, also if a newer one has been made since.
    let volumes = Vec::from_iter(planned.backups.iter().map(|it| origin(&it.volume, &backup(it).name)));
    plan.basis = digest(&volumes);
    let request = RestoreRequest { volumes, ..Default::default() };
    Ok(detached(async move { Ok(client.restore(request).await?.into_inner().warnings) }))
}
