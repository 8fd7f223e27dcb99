//! Before a deploy sends a project's folders again: asks the nodes of their volumes which files would not arrive.

use std::time::Duration;

use controller_ca::node_client::Destination;
use controller_core::object::StackContent;
use controller_core::{State, volume};
use proto::v1;
use proto::v1::volumes_client::VolumesClient;
use tonic::Status;

use super::plan::Trial;

/// A node reads the files that have changed. Without its answer the deploy goes on, and a conflicting file stays as it is.
const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_NAMES: usize = 5;

/// Refuses files that both the user and a service have changed.
pub(super) async fn check(
    trial: &mut Trial<'_>,
    live: &State,
    wanted: &StackContent,
    mut folders: Vec<v1::ProjectFolder>,
) -> Result<(), Status> {
    folders.retain(|folder| gets_new_archive(live, wanted, &folder.volume));
    let answers = futures::future::join_all(folders.iter().map(|folder| compare(trial, live, folder))).await;
    for (v1::ProjectFolder { path, .. }, answer) in folders.iter().zip(answers) {
        let Some(answer) = answer else { continue };
        let conflicts = names(&answer.conflicts);
        if answer.is_database {
            trial.warnings.push(format!("{path} is not updated: it seems to hold a database that was changed both here and by its service ({conflicts})"));
            continue;
        }
        if !conflicts.is_empty() {
            return Err(Status::failed_precondition(format!(
                "{path}: both you and a service have changed {conflicts}; make the two copies equal with `ctl cp`, in \
                 either direction, or delete your copy to keep the service's"
            )));
        }
        if !answer.left.is_empty() {
            trial.warnings.push(format!(
                "{path} keeps {}: a deploy deletes nothing in a folder that a service has written to",
                names(&answer.left)
            ));
        }
        if !answer.unknown.is_empty() {
            trial.warnings.push(format!(
                "{path} does not get {}: its node cannot tell who changed them; copy them once with `ctl cp`",
                names(&answer.unknown)
            ));
        }
    }
    Ok(())
}

fn gets_new_archive(live: &State, wanted: &StackContent, volume: &str) -> bool {
    wanted.services.iter().map(|service| &service.spec).any(|spec| {
        let had = live.service_by_name(&spec.name).map_or(&[][..], |live| &live.spec.container.files);
        let mut new = spec.container.files.iter().filter(|file| file.is_archive && !had.contains(file));
        new.any(|file| {
            spec.options.mounts.iter().any(|mount| mount.source == volume && mount.target == file.target)
        })
    })
}

async fn compare(
    trial: &Trial<'_>,
    live: &State,
    folder: &v1::ProjectFolder,
) -> Option<v1::CompareFolderResponse> {
    let record = volume::locate(live, trial.stack, &folder.volume)?;
    let node = live.node(record.nodes.keys().next()?).filter(|node| node.is_ready())?;
    let mut volumes = VolumesClient::new(trial.context.nodes.channel(&Destination::of(node)).ok()?);
    Some(tokio::time::timeout(TIMEOUT, volumes.compare_folder(folder.clone())).await.ok()?.ok()?.into_inner())
}

fn names(paths: &[String]) -> String {
    let first: Vec<String> =
        paths.iter().take(MAX_NAMES).map(|path| path.escape_debug().take(200).collect()).collect();
    first.join(", ") + if paths.len() > MAX_NAMES { " and more" } else { "" }
}
