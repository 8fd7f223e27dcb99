//! After `controller restore` from the cluster's destination: brings images and volumes back as new hosts join.

use std::time::Duration;

use controller_api::error::ApiError;
use controller_base::clock::clock;
use controller_core::command::protection::ProtectionChange;
use controller_core::image::registry::copies::ready_holders;
use controller_core::volume::protection;
use proto::v1;
use tokio::time::{Instant, sleep};

use super::{IMAGES_REPOSITORY, catalog, cluster, node, record, restore};
use crate::Context;

const RETRY: Duration = Duration::from_secs(30);
/// For a node to tell the registry of the images that it has restored.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(30);

/// Restores all that has a node to go to.
pub(super) async fn step(context: &Context) {
    let state = context.store.state();
    let can_work = protection::is_recovering(&state) && node::any(&state).is_ok();
    let Some(recovery) = state.protection().recovery.as_ref().filter(|_| can_work) else { return };
    let mut failure = images(context, &recovery.images).await.err().map(|error| format!("images: {error}"));
    for (name, id) in &recovery.volumes {
        if let Err(error) = volume(context, name, id).await {
            failure.get_or_insert(format!("volume {name}: {error}; to do without it: ctl volume rm {name}"));
        }
    }
    let recorded =
        record(context, ProtectionChange::RecoveryFailed(failure.clone().unwrap_or_default())).await;
    if let Some(error) = failure.or(recorded.err().map(|error| error.to_string())) {
        tracing::warn!(error, "cannot restore all of the cluster yet");
        sleep(RETRY).await;
    }
}

async fn images(context: &Context, archives: &[String]) -> Result<(), ApiError> {
    if archives.is_empty() {
        return Ok(());
    }
    let state = context.store.state();
    let node = node::any(&state)?;
    let repository =
        node::repository(context, &state, cluster::policy(&state)?.backup.repository(IMAGES_REPOSITORY), "");
    for backup in archives {
        let request =
            v1::RestoreImagesRequest { repository: Some(repository.clone()), backup: backup.clone() };
        node::client(context, node)?.restore_images(request).await.map_err(node::failed(node))?;
    }
    let can_be_pulled = || {
        let state = context.store.state();
        state.registry().manifests().all(|(.., manifest)| ready_holders(&state, manifest).next().is_some())
    };
    let began = Instant::now();
    while !can_be_pulled() && began.elapsed() < REGISTRY_TIMEOUT {
        sleep(super::INTERVAL).await;
    }
    record(context, ProtectionChange::ImagesRestored).await
}

async fn volume(context: &Context, name: &str, id: &str) -> Result<(), ApiError> {
    let state = context.store.state();
    let Some(node) = protection::recovery_node(&state, name, clock()) else { return Ok(()) };
    let wanted = v1::VolumeOrigin {
        volume: name.to_owned(),
        snapshot: id.to_owned(),
        is_backup: true,
        ..v1::VolumeOrigin::default()
    };
    let origin = catalog::resolve(context, &state, node, &wanted).await?;
    let staged = restore::stage(context, &state, node, origin).await?;
    // An old host may have joined meanwhile, with newer data.
    if protection::awaits_restore(&context.store.state(), name) {
        context.store.propose_checked(restore::command(vec![staged])).await?;
    }
    Ok(())
}
