//! Restores one volume, or those of a stack, under their own names.

use std::time::Duration;

use controller_api::error::ApiError;
use controller_api::find;
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_core::volume::cluster::group::Groups;
use controller_core::volume::cluster::{self, remedy};
use controller_core::volume::protection;
use controller_core::{Node, State, recovery, try_apply};
use proto::v1;

use crate::Context;
use crate::api::cluster_volume::replace;
use crate::protection::catalog::Catalog;
use crate::protection::{choose, node, refused, restore};

const MAX_VOLUMES: usize = 1000;
/// For so long, a restore may be part of the recovery before it.
const AFTERMATH: Duration = Duration::from_secs(7 * 24 * 3600);

pub(super) async fn restore(
    context: &Context,
    caller: &Caller,
    request: v1::RestoreRequest,
) -> Result<v1::RestoreResponse, ApiError> {
    let state = context.store.state();
    let mut origins = request.volumes.clone();
    let mut warnings = Vec::new();
    if !request.stack.is_empty() {
        let latest = |volume| v1::VolumeOrigin { volume, is_backup: true, ..v1::VolumeOrigin::default() };
        origins = super::of_stack(&state, &request.stack)?.into_iter().map(latest).collect();
        let others = protection::unprotected(&state, Some(&request.stack));
        warnings
            .extend(others.into_iter().map(|title| format!("{title} has no backups, and stays as it is")));
    }
    if !(1..=MAX_VOLUMES).contains(&origins.len()) {
        return Err(refused(format!("a restore takes 1 to {MAX_VOLUMES} volumes")));
    }
    if !request.stack.is_empty() {
        warnings.extend(Box::pin(leave_newer(context, &state, &mut origins, &request)).await?);
    }
    let nodes = place(&state, &origins, &request.node)?;

    let mut catalogs = Vec::new();
    let mut candidates = Vec::new();
    for (origin, node) in origins.iter().zip(&nodes) {
        replace::check_unclaimed(context, &state, &origin.volume).await?;
        warnings.extend(warning(&state, &origin.volume));
        if !origin.is_backup {
            candidates.push(vec![v1::Snapshot { name: origin.snapshot.clone(), ..v1::Snapshot::default() }]);
            catalogs.push(None);
            continue;
        }

        let catalog = Box::pin(read_catalog(context, &state, node, origin, request.lineage)).await?;
        candidates.push(catalog.candidates(&state, origin, request.at_ms)?);
        // A backup that is out of reach may be the one that the time means.
        if request.at_ms != 0 {
            warnings.extend(catalog.warnings.iter().cloned());
        }
        catalogs.push(Some(catalog));
    }

    let mut backups = Vec::new();
    let mut staged = Vec::new();
    for (index, backup) in choose::together(&candidates).into_iter().enumerate() {
        let node = nodes[index];
        let origin = match &catalogs[index] {
            Some(catalog) => catalog.origin(&origins[index].volume, &backup),
            None => origins[index].clone(),
        };
        warnings.extend(choose::passed_over(&origin.volume, &candidates[index], &backup));
        if let Some(catalog) = &catalogs[index]
            && origins[index].snapshot.is_empty()
            && request.at_ms == 0
        {
            warnings.extend(later_than_state(&state, &origin.volume, &backup));
            warnings.extend(catalog.may_be_of_other_data(&origin.volume, &backup));
            warnings.extend(choose::newer_of_other_data(
                &origin.volume,
                &catalog.backups,
                &candidates[index],
            ));
        }

        backups.push(v1::VolumeBackup { volume: origin.volume.clone(), backup: Some(backup) });
        if !request.dry_run {
            staged.push(restore::stage(context, &state, node, origin).await?);
        }
    }
    if !request.dry_run {
        context.store.propose_as(caller, restore::command(staged)).await?;
    }
    Ok(v1::RestoreResponse { backups, warnings })
}

/// After a recovery to an earlier state, the latest backups may have the damage that it was to undo.
fn later_than_state(state: &State, volume: &str, backup: &v1::Snapshot) -> Option<String> {
    let full = recovery::full(state).filter(|full| full.options.is_earlier)?;
    if backup.created_at_ms <= full.options.backup_at.0 || clock().since(full.began_at) > AFTERMATH {
        return None;
    }

    let time = jiff::Timestamp::from_millisecond(i64::try_from(full.options.backup_at.0).ok()?).ok()?;
    Some(format!(
        "the backup of volume {volume} is later than the state to which the cluster was restored; for the data of that time, add \
         --at {time}"
    ))
}

/// With a `lineage`, it has only the backups of that cluster.
async fn read_catalog(
    context: &Context,
    state: &State,
    node: &Node,
    origin: &v1::VolumeOrigin,
    lineage: u64,
) -> Result<Catalog, ApiError> {
    let mut catalog = Catalog::read(context, state, node, origin).await?;
    if lineage != 0 {
        catalog.adopt(lineage);
    }
    Ok(catalog)
}

/// Takes the volumes out that a stack got after its backup, and names them. If that would leave none, all stay in, and the
/// restore says why there is nothing to restore.
async fn leave_newer(
    context: &Context,
    state: &State,
    origins: &mut Vec<v1::VolumeOrigin>,
    request: &v1::RestoreRequest,
) -> Result<Vec<String>, ApiError> {
    let until_ms = request.at_ms;
    let mut newer = Vec::new();
    for origin in origins.iter() {
        let Some(volume) = state.volume(&origin.volume) else { continue };
        let may_be_newer = if until_ms == 0 { volume.backups.last.is_none() } else { origins.len() > 1 };
        if may_be_newer
            && read_catalog(context, state, node::near(state, &volume.name)?, origin, request.lineage)
                .await?
                .is_newer(volume, until_ms)
        {
            newer.push(volume.name.clone());
        }
    }
    if newer.len() == origins.len() {
        return Ok(Vec::new());
    }

    origins.retain(|origin| !newer.contains(&origin.volume));
    Ok(newer
        .iter()
        .map(|name| format!("volume {name} is newer than the backup, and stays as it is"))
        .collect())
}

/// The node of each volume. Lost ones that the same tasks mount follow the first.
fn place<'a>(
    state: &'a State,
    origins: &[v1::VolumeOrigin],
    wished: &str,
) -> Result<Vec<&'a Node>, ApiError> {
    let wished = (!wished.is_empty()).then(|| find::node(state, wished)).transpose()?;
    let mut trial = state.clone();
    let mut nodes = Vec::new();
    for name in origins.iter().map(|origin| &origin.volume) {
        let best =
            || state.node(&remedy::homes(&trial, &Groups::of(&trial), name).first()?.id).map(AsRef::as_ref);
        let node = wished
            .or_else(best)
            .ok_or_else(|| refused(format!("no node that is up can run the tasks of volume {name:.200}")))?;
        replace::check_node(&trial, name, node)?;
        try_apply(
            &mut trial,
            &restore::command(vec![restore::replacement(state, node, name, String::new())]),
        )?;
        nodes.push(node);
    }
    Ok(nodes)
}

fn warning(state: &State, name: &str) -> Option<String> {
    let volume = state.volume(name).filter(|volume| !cluster::is_gone(state, volume))?;
    let holder = state.node(&volume.node()?).filter(|node| !node.is_ready())?;
    let mut warning = format!(
        "node {} is down, and may still run the tasks of volume {name}; what it has is set aside if it returns",
        holder.name
    );
    if volume.copies.values().any(|copy| copy.is_wanted && !copy.snapshot.is_empty()) {
        warning = format!("{warning}. Its copy may be newer than the backup: ctl volume failover {name}");
    }
    Some(warning)
}
