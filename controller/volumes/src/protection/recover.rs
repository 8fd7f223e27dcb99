//! Brings images and volumes back, after a recovery from the cluster's destination or the replacement of a host.

use std::collections::BTreeSet;
use std::time::Duration;

use controller_api::error::ApiError;
use controller_base::clock::clock;
use controller_core::command::protection::ProtectionChange;
use controller_core::command::recovery::RecoveryChange;
use controller_core::image::distribution;
use controller_core::image::registry::copies::ready_holders;
use controller_core::lost_hosts::volumes::{self, Source};
use controller_core::object::recovery::FormerNode;
use controller_core::volume::protection;
use controller_core::{Node, NodeId, State, Timestamp, Volume, generation, lost_hosts, recovery, try_apply};
use proto::v1;
use tokio::time::{Instant, sleep, timeout};

use super::catalog::Catalog;
use super::{IMAGES_REPOSITORY, cluster, node, record, refused, restore};
use crate::Context;

const STEP_INTERVAL: Duration = Duration::from_millis(250);
const RETRY: Duration = Duration::from_secs(30);
const LISTING_TIMEOUT: Duration = Duration::from_secs(30);
/// A new leader looks for the images of the hosts that were given up within this time.
const REPLACEMENT_PERIOD: Duration = Duration::from_secs(24 * 3600);
/// For a node to tell the registry of the images that it has restored.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs for as long as it is polled. A restore that takes long, or fails, holds up no other step.
pub(super) async fn run(context: &Context) {
    let decide = async {
        loop {
            take_steps(context).await;
            sleep(STEP_INTERVAL).await;
        }
    };
    let fetch = async {
        loop {
            Box::pin(restore_all(context)).await;
            sleep(super::INTERVAL).await;
        }
    };
    tokio::join!(decide, fetch, replace_lost_images(context));
}

/// Few nodes hold each image, so hosts that are replaced may have had all its copies.
async fn replace_lost_images(context: &Context) {
    let mut checked = BTreeSet::new();
    loop {
        sleep(super::INTERVAL).await;
        let state = context.store.state();
        let is_recent = |former: &&FormerNode| clock().since(former.at) < REPLACEMENT_PERIOD;
        let given_up = state.protection().replacements.nodes.iter().filter(|(_, former)| is_recent(former));
        let given_up: BTreeSet<NodeId> = given_up.map(|(id, _)| *id).collect();
        if given_up.is_subset(&checked) || recovery::full(&state).is_some_and(|full| !full.is_complete) {
            continue;
        }

        match Box::pin(restore_images_if_lost(context, &state)).await {
            Ok(()) => checked = given_up,
            Err(error) => {
                tracing::warn!(%error, "cannot restore the images of lost hosts yet");
                wait_for_retry(context, &Conditions::of(&state)).await;
            }
        }
    }
}

async fn restore_images_if_lost(context: &Context, state: &State) -> Result<(), ApiError> {
    let last = state.protection().last_backup.as_ref().filter(|_| state.protection().policy.is_some());
    let Some(archives) = last.map(|last| &last.images).filter(|archives| !archives.is_empty()) else {
        return Ok(());
    };

    let mut is_lost =
        state.registry().manifests().any(|(.., manifest)| ready_holders(state, manifest).next().is_none());
    for image in distribution::cluster_images(state).references {
        is_lost = is_lost || node::with_image(context, state, &image).await?.is_none();
    }
    if is_lost { fetch_images(context, state, archives).await } else { Ok(()) }
}

async fn fetch_images(context: &Context, state: &State, archives: &[String]) -> Result<(), ApiError> {
    let node = node::any(state)?;
    let repository =
        node::repository(context, state, cluster::policy(state)?.backup.repository(IMAGES_REPOSITORY), "");
    for backup in archives {
        let request =
            v1::RestoreImagesRequest { repository: Some(repository.clone()), backup: backup.clone() };
        node::client(context, node)?.restore_images(request).await.map_err(node::failed(node))?;
    }
    Ok(())
}

async fn take_steps(context: &Context) {
    while let Some(change) = lost_hosts::next(&context.store.state(), clock()) {
        // The step is refused if a backup turns out to be newer than the copy.
        if let RecoveryChange::FailOverVolume { name } = &change {
            Box::pin(find_later_backups(context, name)).await;
        }

        let command = recovery::command(change, clock());
        if !try_apply(&mut context.store.state(), &command).is_ok_and(|events| !events.is_empty()) {
            return;
        }
        if let Err(error) = context.store.propose_checked(command).await {
            return tracing::info!(%error, "the recovery cannot go on yet");
        }
    }
}

/// A restored State lacks the backups that were made after it. This records those of the volumes that are about to fail over
/// with `name`. A store that is out of reach does not keep them from their copies.
async fn find_later_backups(context: &Context, name: &str) {
    let state = context.store.state();
    if state.protection().recovery.is_none() {
        return;
    }

    let Some(volume) = state.volume(name) else { return };
    let Some((group, copy)) = volumes::best_copy(&state, volume, clock()) else { return };

    for member in group.names.iter().filter_map(|name| state.volume(name)) {
        match timeout(LISTING_TIMEOUT, record_latest_backup(context, &state, copy.to, member)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                tracing::info!(volume = member.name, %error, "found no backup to compare with the copy");
            }
            Err(_) => {
                return tracing::warn!(
                    volume = member.name,
                    "cannot list the backups in time; taking the copy"
                );
            }
        }
    }
}

async fn record_latest_backup(
    context: &Context,
    state: &State,
    node: &Node,
    volume: &Volume,
) -> Result<(), ApiError> {
    let Some(settings) = protection::backup_of(state, volume) else { return Ok(()) };
    let name = &volume.name;
    let wanted = v1::VolumeOrigin { volume: name.clone(), is_backup: true, ..v1::VolumeOrigin::default() };

    let catalog = Catalog::read(context, state, node, &wanted).await?;
    let latest = catalog.candidates(state, &wanted, 0)?.pop().unwrap_or_default();
    if latest.volume_id != volume.id || catalog.origin(name, &latest).repository != settings.repository(name)
    {
        return Ok(());
    }

    let as_of = Timestamp(latest.created_at_ms);
    let found = RecoveryChange::FoundBackup { name: name.clone(), id: latest.name, node: node.id, as_of };
    context.store.propose_checked(recovery::command(found, clock())).await?;
    Ok(())
}

/// Restores all that has a node to go to.
async fn restore_all(context: &Context) {
    let state = context.store.state();
    let archives = state.protection().recovery.as_ref().map_or(&[][..], |recovery| &recovery.images);
    if archives.is_empty() && volumes::waiting(&state).next().is_none() || node::any(&state).is_err() {
        return;
    }

    let conditions = Conditions::of(&state);
    let mut failure = images(context, archives).await.err().map(|error| format!("images: {error}"));
    for (name, id) in volumes::waiting(&state) {
        if let Err(error) = volume(context, name, id).await {
            let hint = secret_hint(&state, name);
            failure.get_or_insert(format!(
                "volume {name}: {error}{hint}; to do without it: ctl volume rm {name}"
            ));
        }
    }

    let recorded =
        record(context, ProtectionChange::RecoveryFailed(failure.clone().unwrap_or_default())).await;
    if let Some(error) = failure.or(recorded.err().map(|error| error.to_string())) {
        tracing::warn!(error, "cannot restore all of the cluster yet");
        wait_for_retry(context, &conditions).await;
    }
}

/// A restored State may have outdated keys for a volume's own backups, and its stack cannot be deployed yet.
fn secret_hint(state: &State, volume: &str) -> String {
    match state.volume(volume).and_then(|volume| volume.options.backup.as_ref()) {
        Some(backup) => {
            format!("; if its password or keys have changed, run `ctl secret update {} FILE`", backup.secret)
        }
        None => String::new(),
    }
}

/// What an attempt depends on. When it changes, the next one begins at once, so a volume that fails holds up no other.
#[derive(PartialEq, Eq)]
struct Conditions {
    ready_nodes: usize,
    /// The volumes that wait, each with whether it is time to fetch its backup.
    volumes: Vec<(String, bool)>,
}

impl Conditions {
    fn of(state: &State) -> Self {
        let is_due = |name: &str| matches!(volumes::source(state, name, clock()), Source::Backup(_));
        Self {
            ready_nodes: state.nodes().filter(|node| node.is_ready()).count(),
            volumes: volumes::waiting(state).map(|(name, _)| (name.clone(), is_due(name))).collect(),
        }
    }
}

async fn wait_for_retry(context: &Context, tried: &Conditions) {
    let began = Instant::now();
    while began.elapsed() < RETRY && Conditions::of(&context.store.state()) == *tried {
        sleep(super::INTERVAL).await;
    }
}

async fn images(context: &Context, archives: &[String]) -> Result<(), ApiError> {
    if archives.is_empty() {
        return Ok(());
    }
    fetch_images(context, &context.store.state(), archives).await?;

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
    let (Some(volume), Source::Backup(node)) = (state.volume(name), volumes::source(&state, name, clock()))
    else {
        return Ok(());
    };
    if !protection::awaits_restore(&state, name) {
        return Ok(());
    }

    let wanted = v1::VolumeOrigin {
        volume: name.to_owned(),
        snapshot: id.to_owned(),
        is_backup: true,
        ..v1::VolumeOrigin::default()
    };
    let catalog = Catalog::read(context, &state, node, &wanted).await?;
    let backup = catalog.candidates(&state, &wanted, 0)?.pop().unwrap_or_default();
    if id.is_empty() && backup.volume_id != volume.id {
        return Err(refused(format!(
            "it has no backup of its own; an earlier volume of that name has: ctl backup restore {name}@{}",
            backup.name
        )));
    }
    let replacement = restore::stage(context, &state, node, catalog.origin(name, &backup)).await?;

    // Meanwhile an old host may have returned with newer data, or a node may have reported a newer copy.
    let state = context.store.state();
    let takes_copy = state.volume(name).is_some_and(|volume| {
        volume.fence().is_some() || volumes::best_copy(&state, volume, clock()).is_some()
    });
    if takes_copy || !protection::awaits_restore(&state, name) {
        return Ok(());
    }
    let command = if state.records(generation::RECOVERY) {
        let backup_at = Timestamp(backup.created_at_ms);
        recovery::command(RecoveryChange::RestoreVolume { replacement, backup_at }, clock())
    } else {
        restore::command(vec![replacement])
    };
    context.store.propose_checked(command).await?;
    Ok(())
}
