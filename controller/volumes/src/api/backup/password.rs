//! Changes the password of all repositories that share a secret. Each gets the new key before the secret changes, and loses
//! the old one after that, so every backup opens at every moment.

use std::collections::{BTreeMap, BTreeSet};

use container_spec::mount::backup::Keys;
use controller_api::error::ApiError;
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_ca::file_value;
use controller_core::object::protection::BackupPolicy;
use controller_core::volume::protection::{self, places, repositories};
use controller_core::{Command, FileKind, Node, State};
use proto::v1;
use tonic::Status;

use super::policy;
use crate::Context;
use crate::protection::{
    IMAGES_REPOSITORY, STATE_REPOSITORY, catalog, cluster, cluster_keys, for_nodes, node, refused, seal,
    secret,
};

const MAX_PASSWORD_BYTES: usize = 1000;

pub(super) async fn change(
    context: &Context,
    caller: &Caller,
    request: v1::ChangeBackupPasswordRequest,
) -> Result<v1::ChangeBackupPasswordResponse, Status> {
    let _alone = context.backup_lock.lock().await;
    let state = context.store.state();
    let name = secret_name(&state, &request.volume)?;
    let (new_secret, command) = new_secret(context, &state, name, request.password.unwrap_or_default().data)?;
    let call = async |location: &str, node: &Node, remove_old: bool| {
        let repository = Some(node::repository(context, &state, location.to_owned(), name));
        let request =
            v1::ChangeRepositoryKeyRequest { repository, new_secret: Some(new_secret.clone()), remove_old };
        node::client(context, node)?.change_repository_key(request).await.map_err(node::failed(node))
    };
    let has_existed =
        |location: &str, node: &Node| repositories::expected(&state, location, &node.id).is_some();

    let mut changed = Vec::new();
    for (location, node) in repositories_in_use(&state, name)? {
        if call(&location, node, false).await?.into_inner().exists {
            changed.push((location, node));
        } else if has_existed(&location, node) {
            // It would come back with a password that the cluster no longer has.
            return Err(
                refused(format!("the password stays as it is: {}", catalog::vanished(&location))).into()
            );
        }
    }

    // A removed volume may come back from the trash, and a new one of its name writes to the same repository. But its
    // backups may also have been given up long ago, so they do not stop the change.
    let mut response = v1::ChangeBackupPasswordResponse { secret: name.to_owned(), ..Default::default() };
    for (location, node) in repositories_of_removed(&state, name)? {
        if changed.iter().any(|(done, _)| *done == location) {
            continue;
        }
        match call(&location, node, false).await {
            Ok(answer) if answer.get_ref().exists => changed.push((location, node)),
            Ok(_) if has_existed(&location, node) => {
                response.left_out.push(format!("{location} is not there, and keeps its password"));
            }
            Ok(_) => {}
            Err(error) => response.left_out.push(format!("{location} keeps its password: {error}")),
        }
    }

    context.store.propose_as(caller, command).await.map_err(ApiError::from)?;

    // The saved state has the old password, which is about to open nothing.
    if let Some(last) = state.protection().last_backup.as_ref().filter(|_| cluster::policy(&state).is_ok()) {
        let saved = cluster::save_state(context, context.store.state(), last, !name.is_empty()).await;
        saved.map_err(|error| {
            refused(format!("keep the old password until `ctl backup create` has succeeded: {error}"))
        })?;
    }

    for (location, node) in changed {
        let failure = call(&location, node, true).await.err();
        response
            .warnings
            .extend(failure.map(|error| format!("the old password still opens {location}: {error}")));
        response.repositories.push(location);
    }
    Ok(response)
}

/// Empty for the cluster's.
fn secret_name<'a>(state: &'a State, volume: &str) -> Result<&'a str, ApiError> {
    if volume.is_empty() {
        return cluster::policy(state).map(|_| "");
    }
    let known = state.volume(volume).ok_or_else(|| ApiError::not_found("volume", volume))?;
    let backup = known.options.backup.as_ref();
    Ok(&backup.ok_or_else(|| refused(format!("volume {volume} has no x-backup of its own")))?.secret)
}

/// The new secret for nodes, and the command that stores it.
fn new_secret(
    context: &Context,
    state: &State,
    name: &str,
    password: Vec<u8>,
) -> Result<(v1::FileValue, Command), Status> {
    let old = match name {
        "" => cluster_keys(&context.ca, state),
        name => secret(&context.ca, state, name).and_then(|value| Keys::parse(&value.data).ok()),
    };
    let old = old.ok_or_else(|| refused(format!("secret {name} has no password")))?;
    let password = String::from_utf8(password).unwrap_or_default();
    let data = old.with_password(&password);
    let reads_back = Keys::parse(&data).is_ok_and(|keys| keys.password == password);
    if !reads_back
        || password.trim() != password
        || password.len() > MAX_PASSWORD_BYTES
        || password == old.password
    {
        return Err(Status::invalid_argument(format!(
            "the password must be a new one: one line of at most {MAX_PASSWORD_BYTES} bytes, without blanks at its ends"
        )));
    }
    if name.is_empty() {
        let secret = seal(&context.ca, &data).map_err(ApiError::from)?;
        return Ok((
            for_nodes(&policy::keys(&data)?),
            policy::command(Some(BackupPolicy { secret, ..cluster::policy(state)?.clone() })),
        ));
    }
    let file =
        state.file_by_name(FileKind::Secret, name).ok_or_else(|| ApiError::not_found("secret", name))?;
    let value =
        Some(file_value::version(&context.ca, FileKind::Secret, &file.id, file.newest() + 1, &data, false)?);
    Ok((
        v1::FileValue { data },
        Command::UpdateFile {
            id: file.id,
            version: file.version,
            labels: file.labels.clone(),
            value,
            at: clock(),
        },
    ))
}

/// Each with a node that reaches it.
fn repositories_in_use<'a>(state: &'a State, secret: &str) -> Result<Vec<(String, &'a Node)>, ApiError> {
    let mut all = Vec::new();
    let of_cluster = cluster::policy(state).ok().map(|policy| &policy.backup).filter(|_| secret.is_empty());
    for volume in state.volumes() {
        // It may have had the cluster's backups before it got its own.
        if let Some(backup) =
            protection::backup_of(state, volume).filter(|backup| backup.secret == secret).or(of_cluster)
        {
            let node = node::near(state, &volume.name)?;
            all.push((backup.repository(&volume.name), node));

            // The volume's backups under earlier names. A former destination may be gone, and keeps the password that it has.
            for place in places::of_volume(state, volume.id) {
                if place.secret == secret && place.destination == backup.destination() {
                    all.push((place.repository(), node));
                }
            }
        }
    }
    if let Some(backup) = of_cluster {
        let node = node::any(state)?;
        all.extend([STATE_REPOSITORY, IMAGES_REPOSITORY].map(|name| (backup.repository(name), node)));
    }

    let mut seen = BTreeSet::new();
    all.retain(|(location, _)| seen.insert(location.clone()));
    Ok(all)
}

/// Those of removed volumes, each with the node that last wrote to it if that is up.
fn repositories_of_removed<'a>(
    state: &'a State,
    secret: &str,
) -> Result<BTreeMap<String, &'a Node>, ApiError> {
    let of_cluster = state.protection().policy.as_ref().map(|policy| policy.backup.destination());

    let mut all = BTreeMap::new();
    for place in places::of_all_removed(state).filter(|place| place.secret == secret) {
        if secret.is_empty() && of_cluster != Some(&place.destination) {
            continue;
        }
        let node = match state.node(&place.node) {
            Some(node) if node.is_ready() => node,
            _ => node::any(state)?,
        };
        all.insert(place.repository(), node);
    }
    Ok(all)
}
