//! Creating, restoring and verifying the backups of the cluster, a stack or a volume.

use std::time::Duration;

use maud::html;
use proto::v1::backups_client::BackupsClient;
use proto::v1::volume_data_client::VolumeDataClient;
use proto::v1::{self, RestoreRequest};
use tokio::sync::Semaphore;
use tonic::Status;
use views::backup::{STATE, Scope, VerifiedRow, is_backed_up, restore};

use super::{Plan, Step, digest};
use crate::ui::{self, list};
use crate::view::View;
use crate::{Result, Transport, format};

const TIMEOUT: Duration = Duration::from_secs(24 * 3600);
const MAX_RUNNING: usize = 16;

fn client(view: &View) -> BackupsClient {
    BackupsClient::new(view.cluster.clone().with_timeout(TIMEOUT))
}

/// What an action is about: its ID ends in the kind of object, and the parameter `name` has the object's name.
fn scope(view: &View) -> Result<Scope> {
    let name = view.url.get("name").to_owned();
    match view.url.object.split_once('-') {
        Some((_, "cluster")) => Ok(Scope::Cluster),
        // To the controllers, no name would mean the whole cluster.
        _ if name.is_empty() => Err(Status::invalid_argument("the address names no stack or volume")),
        Some((_, "stack")) => Ok(Scope::Stack(name)),
        _ => Ok(Scope::Volume(name)),
    }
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

pub(super) async fn create(view: &View, plan: &mut Plan) -> Result<Step> {
    let scope = scope(view)?;
    plan.subject = Some(scope.to_string());
    plan.command = view.ctl(&scope.command("create"));

    let content = match &scope {
        Scope::Cluster => "the cluster's state and images, and the volumes without an x-backup of their own",
        Scope::Stack(_) => "the stack's volumes at one instant",
        Scope::Volume(name) => {
            view.volume(name).await?;
            "the volume now"
        }
    };
    plan.summary = format!("Backs up {content}. Older backups expire as after a scheduled one.");

    let request = scope.back_up_request();
    let mut client = client(view);
    plan.details = ui::warnings(&client.plan_backup(request.clone()).await?.into_inner().warnings);
    Ok(detached(async move { Ok(client.back_up(request).await?.into_inner().warnings) }))
}

/// The parameter `value` is the ID of a volume's backup, or the time of those of a stack or the cluster. Without it, the
/// latest are restored.
pub(super) async fn restore(view: &View, plan: &mut Plan) -> Result<Step> {
    let scope = scope(view)?;
    let (id, at_ms) = match scope {
        Scope::Volume(_) => (view.url.get("value"), 0),
        _ => ("", view.url.number("value").unwrap_or(0)),
    };

    let at = format::timestamp(at_ms);
    let mut command = scope.command("restore");
    if at_ms != 0 {
        command.extend(["--at", &at]);
    } else if !id.is_empty() {
        command.push(id);
    }
    plan.subject = Some(scope.to_string());
    plan.command = view.ctl(&command);

    let mut client = client(view);
    let known = view.volumes().await?;
    let (mut planned, dry_runs) = restore::Plan::begin(&scope, &known, at_ms);
    for mut request in dry_runs {
        for origin in &mut request.volumes {
            id.clone_into(&mut origin.snapshot);
        }
        planned.add(client.restore(request).await?.into_inner(), &known);
    }
    if planned.backups.is_empty() {
        return Err(Status::not_found("no volume that a service mounts has a backup"));
    }

    let table = list::table(&html! { th { "Backup" } th { "Created" } }, &planned.backups, |backup| {
        let at_ms = backup.created_at_ms;
        html! { td { (backup.name) } td { (ui::time(at_ms, "exact")) " " span.muted { (ui::ago(at_ms)) } } }
    });
    plan.summary = format!("Restores {scope} from:");
    plan.is_destructive = true;
    plan.details = html! {
        .panel.steps tabindex="0" { (table) }
        @for effect in planned.effects() { p { (effect) } }
        @if scope == Scope::Cluster {
            p { "Stacks, secrets and users stay as they are. Lost controllers are restored with " code { "controller restore" } "." }
        }
        (ui::warnings(&planned.warnings))
    };

    let volumes = planned.origins();
    plan.basis = digest(&volumes);
    let request = RestoreRequest { volumes, ..Default::default() };
    Ok(detached(async move { Ok(client.restore(request).await?.into_inner().warnings) }))
}

pub(super) async fn verify(view: &View, plan: &mut Plan) -> Result<Step> {
    let scope = scope(view)?;
    plan.subject = Some(scope.to_string());
    plan.command = view.ctl(&scope.command("verify"));

    let mut client = client(view);
    let mut has_state = scope == Scope::Cluster && !view.is_of_team();
    if has_state {
        has_state = client.get_backup_policy(v1::GetBackupPolicyRequest {}).await?.get_ref().policy.is_some();
    }
    let mut volumes = Vec::new();
    for volume in view.volumes_in(&scope).await?.into_iter().filter(is_backed_up) {
        volumes.push((volume.name, view.agent(&volume.node).with_timeout(TIMEOUT)));
    }
    if !has_state && volumes.is_empty() {
        return Err(Status::not_found(format!("{scope} has no backups")));
    }

    let state = if has_state { format!("the {STATE}, and of ") } else { String::new() };
    plan.summary = format!(
        "Reads all data of the backups of {state}{}, and checks that it is intact. Nothing is changed.",
        format::count(volumes.len(), "volume")
    );
    Ok(detached(async move {
        let mut rows = Vec::new();
        if has_state {
            rows.push(verified(STATE.to_owned(), verify_state(&mut client).await));
        }
        for (name, node) in volumes {
            rows.push(verified(format!("volume {name}"), verify_volume(&mut client, node, name).await));
        }
        check_all_intact(&rows).map(|()| Vec::new())
    }))
}

fn verified(content: String, outcome: Result<usize>) -> VerifiedRow {
    VerifiedRow::new(content, outcome.map_err(|status| status.message().to_owned()))
}

/// Returns the number of backups that were read.
async fn verify_state(client: &mut BackupsClient) -> Result<usize> {
    let backups = client.list_state_backups(v1::ListStateBackupsRequest {}).await?.into_inner().backups;
    if !backups.is_empty() {
        client.verify_state_backups(v1::VerifyStateBackupsRequest {}).await?;
    }
    Ok(backups.len())
}

/// Returns the number of backups that were read.
async fn verify_volume(client: &mut BackupsClient, node: Transport, volume: String) -> Result<usize> {
    let request = v1::ListVolumeBackupsRequest { volume: volume.clone() };
    let backups = client.list_volume_backups(request).await?.into_inner().backups;
    if !backups.is_empty() {
        VolumeDataClient::new(node).verify_backups(v1::VerifyBackupsRequest { volume }).await?;
    }
    Ok(backups.len())
}

fn check_all_intact(rows: &[VerifiedRow]) -> Result<()> {
    let mut failures = Vec::new();
    for row in rows {
        if let Some(error) = &row.error {
            failures.push(format!("{}: {error}", row.content));
        }
    }
    if failures.is_empty() {
        return Ok(());
    }

    let details = format::truncate(&failures.join("; "), 2000);
    Err(Status::failed_precondition(format!("{} of {} checks failed: {details}", failures.len(), rows.len())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_failed_check_fails_the_action_and_is_named() {
        let rows = [
            verified("volume a".into(), Ok(3)),
            verified("volume b".into(), Err(Status::failed_precondition("a pack is damaged"))),
        ];
        check_all_intact(&rows[..1]).unwrap();
        let failure = check_all_intact(&rows).unwrap_err();
        assert_eq!(failure.message(), "1 of 2 checks failed: volume b: a pack is damaged");
    }
}
