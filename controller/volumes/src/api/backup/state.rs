//! Lists and verifies the part of the cluster's backups that is no volume: its state and its images.

use controller_api::error::ApiError;
use controller_core::State;
use proto::v1;

use crate::Context;
use crate::protection::{IMAGES_REPOSITORY, STATE_REPOSITORY, cluster, node, refused};

/// A repository in the cluster's destination, with the cluster's own secret.
fn repository(context: &Context, state: &State, name: &str) -> Result<v1::AssignedBackup, ApiError> {
    let location = cluster::policy(state)?.backup.repository(name);
    Ok(node::repository(context, state, location, ""))
}

/// The backups of the state, oldest first.
pub(super) async fn list(context: &Context) -> Result<Vec<v1::Snapshot>, ApiError> {
    let state = context.store.state();
    let repository = repository(context, &state, STATE_REPOSITORY)?;
    let location = repository.repository.clone();
    let reader = node::any(&state)?;

    let mut opened = node::open(context, reader, repository, false).await?;
    let has_existed =
        controller_core::volume::protection::repositories::expected(&state, &location, &reader.id).is_some();
    if has_existed && !opened.exists {
        return Err(crate::protection::catalog::vanished(&location));
    }
    crate::protection::catalog::mark(&state, &mut opened.backups);
    Ok(opened.backups)
}

/// Has a node read all data of the state's repository, and of the images' if the last backup has images.
pub(super) async fn verify(context: &Context) -> Result<(), ApiError> {
    // restic cannot check a repository while a backup writes to it.
    let _no_backup = context.backup_lock.lock().await;
    let state = context.store.state();
    let node = node::any(&state)?;

    let mut repositories = vec![repository(context, &state, STATE_REPOSITORY)?];
    let last = state.protection().last_backup.clone().unwrap_or_default();
    if !last.images.is_empty() {
        let images = repository(context, &state, IMAGES_REPOSITORY)?;
        let archives = node::open(context, node, images.clone(), false).await?.backups;
        if let Some(id) = first_missing(&last.images, &archives) {
            return Err(refused(format!(
                "{} lacks archive {id} of the last backup; make a new one with `ctl backup create`",
                images.repository
            )));
        }
        repositories.push(images);
    }

    for repository in repositories {
        node::client(context, node)?.verify_repository(repository).await.map_err(node::failed(node))?;
    }
    Ok(())
}

fn first_missing<'a>(ids: &'a [String], archives: &[v1::Snapshot]) -> Option<&'a String> {
    ids.iter().find(|id| !archives.iter().any(|archive| archive.name == **id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_archive_of_the_last_backup_that_is_gone_is_named() {
        let archives = [v1::Snapshot { name: "one".to_owned(), ..v1::Snapshot::default() }];
        let ids = ["one".to_owned(), "two".to_owned()];
        assert_eq!(first_missing(&ids[..1], &archives), None);
        assert_eq!(first_missing(&ids, &archives), Some(&ids[1]));
    }
}
