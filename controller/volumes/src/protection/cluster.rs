//! The backup of a whole cluster: its volumes stack by stack, then its images, and last the State that names them all.

use std::collections::BTreeMap;
use std::time::Duration;

use controller_api::error::ApiError;
use controller_base::calendar;
use controller_base::clock::clock;
use controller_ca::backup::{self, Saved};
use controller_core::command::protection::ProtectionChange;
use controller_core::image::distribution;
use controller_core::image::registry::copies::ready_holders;
use controller_core::object::protection::{BackupPolicy, ClusterBackup};
use controller_core::volume::cluster::{self, owner};
use controller_core::volume::protection;
use controller_core::{Command, NodeId, State, Timestamp, apply};
use proto::v1;

use super::{IMAGES_REPOSITORY, STATE_REPOSITORY, node, refused, together};
use crate::Context;

/// Until the first backup, so that whoever has set it up can read its warnings.
const FIRST_DELAY: Duration = Duration::from_secs(60);
/// Until an incomplete backup is made again, at most.
const RETRY: Duration = Duration::from_secs(3600);
pub(crate) const DAY: Duration = Duration::from_secs(24 * 3600);
const PIECE: usize = 1 << 20;
const MAX_ERROR_CHARS: usize = 2000;

pub(crate) fn policy(state: &State) -> Result<&BackupPolicy, ApiError> {
    state
        .protection()
        .policy
        .as_ref()
        .ok_or_else(|| refused("the cluster has no destination for backups; see `ctl backup enable`"))
}

/// When the next one begins. With a time of day, nothing is frozen at any other.
pub(crate) fn due(policy: &BackupPolicy, last: Option<&ClusterBackup>) -> Option<Timestamp> {
    let every = policy.backup.every;
    let (since, wait) = match last {
        None => (policy.since, FIRST_DELAY.min(every)),
        Some(last) if last.error.is_empty() => (last.at, every),
        Some(last) => (last.at, RETRY.min(every)),
    };
    match &policy.at {
        Some(at) => calendar::after(at, since.plus(wait.saturating_sub(DAY))),
        None => Some(since.plus(wait)),
    }
}

fn is_settled(state: &State) -> bool {
    !protection::is_learning(state) && !protection::is_recovering(state)
}

pub(super) async fn back_up_if_due(context: &Context) {
    let Ok(_alone) = context.backup_lock.try_lock() else { return };
    let state = context.store.state();
    let due = policy(&state).ok().and_then(|policy| due(policy, state.protection().last_backup.as_ref()));
    if due.is_some_and(|due| due <= clock())
        && is_settled(&state)
        && let Err(error) = back_up(context).await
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

/// Saves all that it can, and fails if that is not everything. The caller holds `Context::backup_lock`.
pub(crate) async fn back_up(context: &Context) -> Result<Vec<v1::VolumeBackup>, ApiError> {
    let state = context.store.state();
    let to = policy(&state)?.backup.to.clone();
    if !is_settled(&state) {
        return Err(refused("the cluster is being restored; see `ctl status`"));
    }
    let at = clock();
    let mut errors = Vec::new();
    let backups = save_volumes(context, &mut errors).await;
    // From here on one State counts, so that it names no image which came too late for the archives.
    let state = context.store.state();
    if policy(&state)?.backup.to != to {
        return Err(refused("the destination was changed during the backup; run `ctl backup create` again"));
    }
    let mut lacking = Vec::new();
    let archives = save_images(context, &state, &mut lacking).await;
    // The last complete archives, which stand first, may have what these lack.
    let earlier =
        state.protection().last_backup.iter().filter(|_| !lacking.is_empty()).flat_map(|last| &last.images);
    let images =
        earlier.take(state.nodes().count()).chain(archives.iter().map(|(_, id)| id)).cloned().collect();
    errors.extend(lacking.iter().map(|error| format!("images: {error}")));
    let mut made =
        ClusterBackup { at, to, images, error: errors.join("; ").chars().take(MAX_ERROR_CHARS).collect() };
    match save_state(context, state.clone(), &made).await {
        Ok(()) if lacking.is_empty() => expire_images(context, &state, &archives).await,
        Ok(()) => {}
        Err(error) => made.error = format!("state: {error}"),
    }
    let error = made.error.clone();
    super::record(context, ProtectionChange::BackedUp(made)).await?;
    if error.is_empty() { Ok(backups) } else { Err(refused(format!("the backup is incomplete: {error}"))) }
}

async fn save_volumes(context: &Context, errors: &mut Vec<String>) -> Vec<v1::VolumeBackup> {
    let mut backups = Vec::new();
    let mut sets = sets(&context.store.state());
    while let Some(mut names) = sets.pop() {
        let state = context.store.state();
        names.retain(|name| state.volume(name).is_some());
        match together::back_up(context, &state, &names).await {
            Ok(made) => backups.extend(made),
            // One volume must not keep the others from their backups.
            Err(_) if names.len() > 1 => sets.extend(names.into_iter().map(|name| vec![name])),
            Err(error) => errors.push(format!("volume {}: {error}", names.concat())),
        }
    }
    backups
}

fn repository(context: &Context, state: &State, name: &str) -> Option<v1::AssignedBackup> {
    let policy = policy(state).ok()?;
    let settings = crate::convert::repository(&policy.backup, name, policy.keep_all_until.is_some());
    Some(v1::AssignedBackup { secret: super::secret(&context.ca, state, ""), ..settings })
}

async fn archive(
    context: &Context,
    state: &State,
    id: &NodeId,
    request: v1::BackUpImagesRequest,
) -> Result<(NodeId, String), ApiError> {
    let node = state.node(id).ok_or_else(|| ApiError::not_found("node", id.as_str()))?;
    let request =
        v1::BackUpImagesRequest { repository: repository(context, state, IMAGES_REPOSITORY), ..request };
    Ok((
        *id,
        node::client(context, node)?
            .back_up_images(request)
            .await
            .map_err(node::failed(node))?
            .into_inner()
            .name,
    ))
}

/// One archive for each node that is needed, with its ID. One image must not keep the others from their backup.
async fn save_images(context: &Context, state: &State, errors: &mut Vec<String>) -> Vec<(NodeId, String)> {
    let mut requests: BTreeMap<NodeId, v1::BackUpImagesRequest> = BTreeMap::new();
    for image in distribution::cluster_images(state).references {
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
        match ready_holders(state, manifest).min_by_key(|node| (node.joined_at, node.id)) {
            Some(holder) => requests.entry(holder.id).or_default().pushed.push(format!("{name}@{digest}")),
            None => errors.push(format!("no node that is up has {name}@{digest}")),
        }
    }
    let mut archives = Vec::new();
    for (node, request) in requests {
        match archive(context, state, &node, request).await {
            Ok(archive) => archives.push(archive),
            Err(error) => errors.push(error.to_string()),
        }
    }
    archives
}

/// Only once a State names the new archives.
async fn expire_images(context: &Context, state: &State, archives: &[(NodeId, String)]) {
    for (node, _) in archives {
        if let Err(error) = archive(context, state, node, v1::BackUpImagesRequest::default()).await {
            tracing::warn!(%error, "cannot delete old backups of images; the next backup tries again");
        }
    }
}

pub(crate) async fn save_state(
    context: &Context,
    mut state: State,
    made: &ClusterBackup,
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
    let mut requests = vec![v1::BackUpStateRequest {
        repository: repository(context, &state, STATE_REPOSITORY),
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
    let node = node::any(&state)?;
    node::client(context, node)?
        .back_up_state(tokio_stream::iter(requests))
        .await
        .map(drop)
        .map_err(node::failed(node))
}

#[cfg(test)]
mod tests {
    use container_spec::mount::backup::Backup;
    use controller_core::{Schedule, Sealed};

    use super::*;

    #[test]
    fn a_time_of_day_holds_also_after_a_backup_by_hand_or_a_failure() {
        const HOUR: u64 = 3_600_000;
        let hour = |days: u32, at: Option<&str>, error: &str| {
            let at = at.map(|cron| Schedule { cron: cron.to_owned(), time_zone: "UTC".to_owned() });
            let backup = Backup { every: days * DAY, ..Backup::default() };
            let policy = BackupPolicy {
                backup,
                at,
                secret: Sealed("".into()),
                since: Timestamp(0),
                keep_all_until: None,
            };
            let last = ClusterBackup {
                at: Timestamp(14 * HOUR),
                error: error.to_owned(),
                ..ClusterBackup::default()
            };
            due(&policy, Some(&last)).unwrap().0 / HOUR
        };
        assert_eq!([hour(1, None, ""), hour(1, None, "failed")], [38, 15]);
        let at = Some("0 3 * * *");
        assert_eq!([hour(1, at, ""), hour(7, at, ""), hour(7, at, "failed")], [27, 7 * 24 + 3, 27]);
    }
}
