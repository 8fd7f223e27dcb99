//! Checks that the destination of the cluster's backups is one place for all nodes, and starts over in it.

use controller_api::error::ApiError;
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_core::command::protection::ProtectionChange;
use controller_core::volume::protection::repositories;
use controller_core::{Command, Node, NodeId, State};
use futures::{StreamExt as _, TryStreamExt as _};
use proto::v1;

use crate::Context;
use crate::protection::{STATE_REPOSITORY, known, node, refused};

const MAX_PARALLEL: usize = 16;

/// Node `first` opens or creates the state's repository, and all others have to find the same one. Returns its answer.
pub(super) async fn open_on_all_nodes(
    context: &Context,
    state: &State,
    first: &Node,
    destination: &str,
    repository: &v1::AssignedBackup,
) -> Result<v1::OpenRepositoryResponse, ApiError> {
    let opened = node::open(context, first, repository.clone(), true).await?;
    let id = opened.report.as_ref().map(|report| report.id.as_str());

    let mut checks = Vec::new();
    for other in state.nodes().filter(|node| node.is_ready() && node.id != first.id) {
        checks.push(async move {
            if finds(context, other, repository, id).await? {
                return Ok(());
            }
            Err(refused(format!(
                "nodes {} and {} do not share {destination}; mount the same folder on all nodes, or choose S3",
                first.name, other.name
            )))
        });
    }
    futures::stream::iter(checks).buffer_unordered(MAX_PARALLEL).try_collect::<()>().await?;

    Ok(opened)
}

/// Whether a node finds the repository with this ID. Older agents tell no IDs, so for them it only has to exist.
async fn finds(
    context: &Context,
    node: &Node,
    repository: &v1::AssignedBackup,
    id: Option<&str>,
) -> Result<bool, ApiError> {
    if !node::open(context, node, repository.clone(), false).await?.exists {
        return Ok(false);
    }

    // Only a request that may create the repository is answered with its ID.
    let report = node::open(context, node, repository.clone(), true).await?.report;
    Ok(match (report, id) {
        (Some(report), Some(id)) => report.id == id,
        _ => true,
    })
}

/// Forgets the repositories that a destination had.
pub(super) async fn start_over(
    context: &Context,
    caller: &Caller,
    destination: &str,
) -> Result<(), ApiError> {
    // A backup that is running would report the repositories again.
    let _alone = context.backup_lock.lock().await;
    let state = context.store.state();
    let protection = state.protection();

    let trimmed = destination.trim_end_matches('/');
    let mut places = protection.volume_backups.values().flat_map(|backups| &backups.places);
    if !protection.destinations.contains_key(trimmed) && !places.any(|place| place.destination == trimmed) {
        return Err(refused(format!(
            "the cluster remembers no backups in {destination:.200}; name the folder or bucket as `ctl status` does"
        )));
    }
    let opened = check_still_shared(context, &state, trimmed).await?;

    let change = Box::new(ProtectionChange::StartOver { destination: trimmed.to_owned() });
    context.store.propose_as(caller, Command::ChangeProtection { change, at: clock() }).await?;

    // A node that loses the share later, or is down now, then misses this repository and creates none of its own.
    if let Some((node, report)) = opened {
        known::record(context, node, vec![report]).await?;
    }
    Ok(())
}

/// A share that is missing on one node looks to that node as if the backups were gone. After starting over, it would back
/// its volumes up to its own disk, where no recovery finds them. Returns the report of the state's repository.
async fn check_still_shared(
    context: &Context,
    state: &State,
    destination: &str,
) -> Result<Option<(NodeId, v1::RepositoryReport)>, ApiError> {
    let Some(policy) = &state.protection().policy else { return Ok(None) };
    if !repositories::is_common_folder(state, destination) {
        return Ok(None);
    }

    // A node that finds the repository goes first, so that no other creates a second one.
    let repository = node::repository(context, state, policy.backup.repository(STATE_REPOSITORY), "");
    let mut first = node::any(state)?;
    for candidate in state.nodes().filter(|node| node.is_ready()) {
        if node::open(context, candidate, repository.clone(), false).await?.exists {
            first = candidate;
            break;
        }
    }

    let opened = open_on_all_nodes(context, state, first, destination, &repository).await?;
    Ok(opened.report.map(|report| (first.id, report)))
}
