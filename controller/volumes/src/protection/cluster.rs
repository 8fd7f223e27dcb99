//! The backup of a whole cluster: its volumes stack by stack, then its images, and last the State that names them all.

use std::collections::{BTreeMap, BTreeSet};

use controller_api::error::ApiError;
use controller_base::clock::clock;
use controller_ca::backup::{self, Saved};
use controller_core::command::protection::ProtectionChange;
use controller_core::image::distribution;
use controller_core::image::registry::copies::ready_holders;
use controller_core::object::protection::{BackupPolicy, ClusterBackup, Retry};
use controller_core::volume::cluster::{self, owner};
use controller_core::volume::protection;
use controller_core::{Command, NodeId, State, apply, generation, recovery};
use proto::v1;

use super::schedule::{self, Extent};
use super::{IMAGES_REPOSITORY, STATE_REPOSITORY, interim, known, node, refused, together};
use crate::Context;

const PIECE: usize = 1 << 20;
const MAX_ERROR_CHARS: usize = 2000;

pub(crate) fn policy(state: &State) -> Result<&BackupPolicy, ApiError> {
    state
        .protection()
        .policy
        .as_ref()
        .ok_or_else(|| refused("the cluster has no destination for backups; see `ctl backup enable`"))
}

fn is_settled(state: &State) -> bool {
    !protection::is_learning(state) && !protection::is_recovering(state)
}

pub(super) async fn back_up_if_due(context: &Context) {
    let Ok(_alone) = context.backup_lock.try_lock() else { return };
    let state = context.store.state();
    let Ok(policy) = policy(&state) else { return };

    let due = schedule::due_now(policy, state.protection().last_backup.as_ref(), clock());
    if let Some(extent) = due
        && !recovery::is_held(&state)
        && let Err(error) = Box::pin(back_up(context, extent)).await
    {
        tracing::warn!(%error, "the backup of the cluster failed");
    }
}

/// The volumes of such a backup, in sets that are of one instant. One with its own policy joins only for its first backup.
pub(crate) fn sets(state: &State) -> Vec<Vec<String>> {
    let mut sets: BTreeMap<(&str, &str), Vec<String>> = BTreeMap::new();
    for volume in
        state.volumes().filter(|volume| protection::backup_of(state, volume).is_some() && !volume.is_new())
    {
        let is_abandoned =
            cluster::is_gone(state, volume) && cluster::services_with(state, &volume.name).is_empty();
        if !is_abandoned && (volume.options.backup.is_none() || volume.backups.last.is_none()) {
            let stack = owner::stack_of(volume);
            sets.entry((stack, if stack.is_empty() { &volume.name } else { "" }))
                .or_default()
                .push(volume.name.clone());
        }
    }
    sets.into_values().collect()
}

/// What became of the volumes of a backup.
#[derive(Default)]
struct SavedVolumes {
    backups: Vec<v1::VolumeBackup>,
    /// The IDs of those that failed.
    failed: BTreeSet<u64>,
    errors: Vec<String>,
}

/// Saves all that it can, and fails if that is not everything. The caller holds `Context::backup_lock`.
pub(crate) async fn back_up(context: &Context, extent: Extent) -> Result<Vec<v1::VolumeBackup>, ApiError> {
    super::record(context, ProtectionChange::LearnBackups).await?;
    let state = context.store.state();
    let to = policy(&state)?.backup.to.clone();
    if !is_settled(&state) {
        return Err(refused("the cluster is being restored; see `ctl status`"));
    }

    let began = clock();
    let repeated = if extent == Extent::Missing { state.protection().last_backup.clone() } else { None };
    let missing = repeated.as_ref().and_then(|last| last.retry.as_ref());
    let volumes = save_volumes(context, missing.map(|retry| &retry.volumes)).await;

    // From here on one State counts, so that it names no image which came too late for the archives.
    let state = context.store.state();
    if policy(&state)?.backup.to != to {
        return Err(refused("the destination was changed during the backup; run `ctl backup create` again"));
    }

    let is_no_further = missing.is_some_and(|retry| {
        !retry.lacks_state && !volumes.failed.is_empty() && volumes.failed == retry.volumes
    });
    let mut made = repeated.clone().unwrap_or(ClusterBackup { at: began, ..ClusterBackup::default() });
    made.to = to;
    made.retry = Some(Retry { tried_at: began, volumes: volumes.failed, lacks_state: false });
    if !is_no_further {
        made.state_checksum = interim::checksum(&state);
        Box::pin(save_images_and_state(context, &state, &mut made, volumes.errors)).await;
    }
    if !state.records(generation::LASTING_RECORDS) {
        made.retry = None;
    }

    let error = made.error.clone();
    if error.is_empty() {
        *context.state_backup_error.lock() = None;
    }
    super::record(context, ProtectionChange::BackedUp(made)).await?;
    if !error.is_empty() {
        return Err(refused(format!("the backup is incomplete: {error}")));
    }
    Ok(volumes.backups)
}

/// Saves all volumes, or those with the IDs in `only`.
async fn save_volumes(context: &Context, only: Option<&BTreeSet<u64>>) -> SavedVolumes {
    let mut saved = SavedVolumes::default();
    let mut sets = sets(&context.store.state());
    while let Some(mut names) = sets.pop() {
        let state = context.store.state();
        let id_of = |name: &String| state.volume(name).map(|volume| volume.id);
        names.retain(|name| id_of(name).is_some_and(|id| only.is_none_or(|only| only.contains(&id))));
        if names.is_empty() {
            continue;
        }

        match together::back_up(context, &state, &names).await {
            Ok(made) => saved.backups.extend(made),
            // One volume must not keep the others from their backups.
            Err(_) if names.len() > 1 => sets.extend(names.into_iter().map(|name| vec![name])),
            Err(error) => {
                saved.failed.extend(names.iter().filter_map(id_of));
                saved.errors.push(format!("volume {}: {error}", names.concat()));
            }
        }
    }
    saved
}

/// Notes the outcome in `made`. `errors` are those of the volumes.
async fn save_images_and_state(
    context: &Context,
    state: &State,
    made: &mut ClusterBackup,
    mut errors: Vec<String>,
) {
    let mut lacking = Vec::new();
    let archives = save_images(context, state, &BTreeSet::new(), !errors.is_empty(), &mut lacking).await;

    made.images.clear();
    if !lacking.is_empty()
        && let Some(last) = &state.protection().last_backup
    {
        // The last complete archives, which stand first, may have what these lack.
        made.images.extend(last.images.iter().take(state.nodes().count()).cloned());
    }
    made.images.extend(archives.iter().map(|(_, id)| id.clone()));

    errors.extend(lacking.iter().map(|error| format!("images: {error}")));
    made.error = errors.join("; ").chars().take(MAX_ERROR_CHARS).collect();
    let retry = made.retry.take().unwrap_or_default();

    if let Err(error) = save_state(context, state.clone(), made, false).await {
        errors.insert(0, format!("state: {error}"));
        made.error = errors.join("; ").chars().take(MAX_ERROR_CHARS).collect();
        made.state_checksum = 0;
        made.retry = Some(Retry { lacks_state: true, ..retry });
        return;
    }
    if !made.error.is_empty() {
        made.retry = Some(retry);
    }
    if lacking.is_empty() {
        expire_images(context, state, &archives).await;
    }
}

/// The repository of the state or the images, for this node.
fn repository(
    context: &Context,
    state: &State,
    name: &str,
    node: &NodeId,
) -> Result<v1::AssignedBackup, ApiError> {
    let policy = policy(state)?;
    let mut settings = crate::convert::repository(&policy.backup, name, policy.keep_all_until.is_some());
    settings.secret = super::secret(&context.ca, state, "");
    known::add_to(&mut settings, state, node, &policy.backup);
    Ok(settings)
}

/// Has a node save images, or delete its expired archives if the request names none. Returns the ID of the archive.
async fn archive(
    context: &Context,
    state: &State,
    id: &NodeId,
    mut request: v1::BackUpImagesRequest,
    is_incomplete: bool,
) -> Result<String, ApiError> {
    let node = state.node(id).ok_or_else(|| ApiError::not_found("node", id.as_str()))?;

    let mut settings = repository(context, state, IMAGES_REPOSITORY, id)?;
    settings.is_incomplete = is_incomplete;
    if let Some(complete) = &state.protection().last_complete {
        settings.pinned_backups.clone_from(&complete.images);
    }
    request.repository = Some(settings);

    let made = node::client(context, node)?.back_up_images(request).await.map_err(node::failed(node))?;
    Ok(made.into_inner().name)
}

/// The built and pushed images that a backup of this State has.
pub(super) fn image_names(state: &State) -> BTreeSet<String> {
    let pushed = state.registry().manifests().map(|(name, digest, _)| format!("{name}@{digest}"));
    distribution::cluster_images(state).references.into_iter().chain(pushed).collect()
}

/// Saves the images that are not `saved` yet, and returns one archive for each node that was needed, with its ID. One image
/// must not keep the others from their backup.
pub(super) async fn save_images(
    context: &Context,
    state: &State,
    saved: &BTreeSet<String>,
    is_incomplete: bool,
    errors: &mut Vec<String>,
) -> Vec<(NodeId, String)> {
    let mut requests: BTreeMap<NodeId, v1::BackUpImagesRequest> = BTreeMap::new();
    for image in distribution::cluster_images(state).references {
        if saved.contains(&image) {
            continue;
        }
        match node::with_image(context, state, &image).await {
            Ok(Some(node)) => requests.entry(node).or_default().distributed.push(image),
            // Without a user it is of an earlier revision, and nothing would bring it back.
            Ok(None) => {
                let user = state.services().find(|service| service.spec.container.image == image);
                errors.extend(user.map(|user| {
                    format!("no node that is up has that of service {}; deploy it again", user.spec.name)
                }));
            }
            Err(error) => errors.push(error.to_string()),
        }
    }
    for (name, digest, manifest) in state.registry().manifests() {
        if saved.contains(&format!("{name}@{digest}")) {
            continue;
        }
        match ready_holders(state, manifest).min_by_key(|node| (node.joined_at, node.id)) {
            Some(holder) => requests.entry(holder.id).or_default().pushed.push(format!("{name}@{digest}")),
            None => errors.push(format!("no node that is up has {name}@{digest}")),
        }
    }

    let mut archives = Vec::new();
    for (node, request) in requests {
        match archive(context, state, &node, request, is_incomplete || !errors.is_empty()).await {
            Ok(id) => archives.push((node, id)),
            Err(error) => errors.push(error.to_string()),
        }
    }
    archives
}

/// Only once a State names the new archives.
async fn expire_images(context: &Context, state: &State, archives: &[(NodeId, String)]) {
    for (node, _) in archives {
        if let Err(error) = archive(context, state, node, v1::BackUpImagesRequest::default(), false).await {
            tracing::warn!(%error, "cannot delete old backups of images; the next backup tries again");
        }
    }
}

pub(crate) async fn save_state(
    context: &Context,
    mut state: State,
    made: &ClusterBackup,
    is_interim: bool,
) -> Result<(), ApiError> {
    apply(
        &mut state,
        &Command::ChangeProtection {
            change: Box::new(ProtectionChange::BackedUp(made.clone())),
            at: clock(),
        },
    );
    let status = context.store.status();
    let saved = Saved {
        authority: context.ca.export(),
        state: state.clone(),
        term: status.term,
        index: status.applied,
    };
    let password = super::cluster_keys(&context.ca, &state).unwrap_or_default().password;
    let sealed = tokio::task::spawn_blocking(move || {
        backup::seal(&saved, &password).map_err(|error| error.to_string())
    })
    .await;
    let file = sealed.unwrap_or_else(|error| Err(error.to_string())).map_err(refused)?;

    let node = node::any(&state)?;
    let mut settings = repository(context, &state, STATE_REPOSITORY, &node.id)?;
    settings.is_incomplete = !made.error.is_empty();
    settings.is_interim = is_interim;
    let mut requests = vec![v1::BackUpStateRequest {
        repository: Some(settings),
        cluster_id: context.ca.cluster_id().to_owned(),
        size_bytes: file.len() as u64,
        data: Vec::new(),
    }];
    requests.extend(
        file.chunks(PIECE).map(|piece| v1::BackUpStateRequest {
            data: piece.to_vec(),
            ..v1::BackUpStateRequest::default()
        }),
    );

    node::client(context, node)?
        .back_up_state(tokio_stream::iter(requests))
        .await
        .map(drop)
        .map_err(node::failed(node))
}
