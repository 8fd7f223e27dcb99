//! Measures whether a restore would work. The leader has each repository opened and listed several times an hour, and a part
//! of its data read back each week.

use std::collections::BTreeMap;
use std::time::Duration;

use controller_api::error::ApiError;
use controller_base::clock::clock;
use controller_core::command::protection::ProtectionChange;
use controller_core::object::protection::OtherCluster;
use controller_core::volume::cluster::failover;
use controller_core::volume::protection::checks::{Watched, watched};
use controller_core::volume::protection::repositories;
use controller_core::{Node, State, Timestamp, clocks, generation, recovery};
use proto::v1;
use tokio::time::{Instant, sleep};

use super::{catalog, node, record};
use crate::Context;

/// Between two listings of one repository, unless its backups are more frequent.
const LIST_INTERVAL: Duration = Duration::from_secs(15 * 60);
/// Until a repository is first listed, and again after a problem.
const MIN_INTERVAL: Duration = Duration::from_secs(60);
/// Between any two listings, so that a thousand volumes keep no core busy.
const PAUSE: Duration = Duration::from_secs(2);
const READ_INTERVAL: Duration = Duration::from_secs(7 * 24 * 3600);
/// So all data is read in eight weeks.
const PARTS: u32 = 8;

/// Runs for as long as it is polled. Reading takes long, and holds up no listing.
pub(super) async fn run(context: &Context) {
    tokio::join!(list_in_turn(context), read_in_turn(context));
}

async fn list_in_turn(context: &Context) {
    let mut due: BTreeMap<String, Instant> = BTreeMap::new();
    loop {
        sleep(PAUSE).await;
        let state = context.store.state();
        let all = watched(&state);

        let now = Instant::now();
        let next = |it: &Watched<'_>| due.get(&it.location).copied().unwrap_or(now + MIN_INTERVAL);
        due = all.iter().map(|it| (it.location.clone(), next(it))).collect();
        let Some(first) = all.iter().filter(|it| due[&it.location] <= now).min_by_key(|it| due[&it.location])
        else {
            continue;
        };

        let is_fine = list(context, &state, first).await;
        let interval =
            if is_fine { first.backup.every.clamp(MIN_INTERVAL, LIST_INTERVAL) } else { MIN_INTERVAL };
        due.insert(first.location.clone(), Instant::now() + interval);
    }
}

/// Lists now the repositories of the cluster's state and images, and those that had a problem.
pub(crate) async fn list_now(context: &Context) {
    let state = context.store.state();
    let has_problem =
        |location: &str| state.protection().checks.get(location).is_some_and(|it| !it.problem.is_empty());
    for repository in watched(&state) {
        if repository.volume.is_none() && !repository.is_of_images() || has_problem(&repository.location) {
            list(context, &state, &repository).await;
        }
    }
}

/// The node that would restore from a repository. A folder that is not shared is only on the volume's own.
fn reader<'a>(state: &'a State, watched: &Watched<'_>) -> Option<&'a Node> {
    let Some(volume) = watched.volume else { return node::any(state).ok() };
    let is_elsewhere = volume.backups.last.as_ref().is_some_and(|last| Some(last.node) != volume.node());
    let is_shared = repositories::is_shared(state, watched.backup.destination());
    if failover::is_lost(state, volume) || is_elsewhere && !is_shared {
        return None;
    }
    node::near(state, &volume.name).ok()
}

fn settings(context: &Context, state: &State, watched: &Watched<'_>) -> v1::AssignedBackup {
    node::repository(context, state, watched.location.clone(), &watched.backup.secret)
}

/// Records what is in a repository, and returns whether a restore would work.
async fn list(context: &Context, state: &State, watched: &Watched<'_>) -> bool {
    let Some(reader) = reader(state, watched).filter(|node| node::check(node).is_ok()) else { return false };
    let (problem, other_cluster) =
        match node::open(context, reader, settings(context, state, watched), false).await {
            Ok(mut opened) => {
                catalog::mark(state, &mut opened.backups);
                (lacks(state, watched, &opened).unwrap_or_default(), other_cluster(state, &opened.backups))
            }
            Err(error) => (error.to_string(), None),
        };

    // A backup or a new password may have come between the State and the listing.
    if !problem.is_empty() && has_changed(context, state, watched) {
        return false;
    }
    let is_fine = problem.is_empty();
    let listed = ProtectionChange::Listed { repository: watched.location.clone(), problem, other_cluster };
    if let Err(error) = record(context, listed).await {
        tracing::info!(%error, "cannot record the check of a repository");
    }
    is_fine
}

fn has_changed(context: &Context, before: &State, watched: &Watched<'_>) -> bool {
    let now = context.store.state();
    let is_reader_gone = reader(&now, watched).is_none_or(|node| !node.is_ready());
    let has_other_backup = match watched.volume {
        Some(volume) => now.volume(&volume.name).is_none_or(|it| it.backups.last != volume.backups.last),
        None => now.protection().last_backup != before.protection().last_backup,
    };
    is_reader_gone
        || has_other_backup
        || settings(context, &now, watched).secret != settings(context, before, watched).secret
}

/// What a restore would miss in a repository.
fn lacks(state: &State, watched: &Watched<'_>, opened: &v1::OpenRepositoryResponse) -> Option<String> {
    let location = &watched.location;
    let last = state.protection().last_backup.as_ref();
    let has_saved_state = last.is_some_and(|last| last.retry.as_ref().is_none_or(|retry| !retry.lacks_state));
    if watched.volume.is_none() && !has_saved_state {
        return None;
    }
    if !opened.exists {
        return Some(format!("{location} is gone"));
    }

    let is_missing = |id: &String| !opened.backups.iter().any(|backup| backup.name == *id);
    if let Some(volume) = watched.volume {
        let id = volume.backups.last.as_ref().map(|last| &last.id).filter(|id| is_missing(id))?;
        return Some(format!("{location} lacks its latest backup, {id}"));
    }
    if watched.is_of_images() {
        let id = last?.images.iter().find(|id| is_missing(id))?;
        return Some(format!("{location} lacks archive {id}"));
    }

    // The state is saved last, by a clock that may be a little behind.
    let mut own = opened.backups.iter().filter(|backup| !backup.is_of_other_cluster);
    let since = last?.at.minus(MIN_INTERVAL * 5).0;
    let is_clock_wrong = state.nodes().any(|node| clocks::disagrees(node));
    if own.any(|backup| is_clock_wrong || backup.order_ms >= since) {
        return None;
    }
    Some(format!("{location} lacks its latest backup"))
}

/// The latest backup that another cluster has made since this one began. `backups` are marked.
fn other_cluster(state: &State, backups: &[v1::Snapshot]) -> Option<OtherCluster> {
    let lineage = recovery::lineage(state);
    let latest = backups.iter().rfind(|backup| backup.is_of_other_cluster && backup.order_ms > lineage.id)?;

    let is_twin = lineage.ancestor(latest.lineage).is_some()
        || latest.cluster_id == state.cluster()?.id.as_str()
        || state.volumes().any(|volume| volume.id == latest.volume_id);
    Some(OtherCluster { at: Timestamp(latest.order_ms), is_twin })
}

async fn read_in_turn(context: &Context) {
    loop {
        sleep(MIN_INTERVAL).await;
        let state = context.store.state();
        for repository in watched(&state) {
            let check = state.protection().checks.get(&repository.location);
            let is_due =
                check.is_some_and(|it| it.problem.is_empty() && clock().since(it.read_at) >= READ_INTERVAL);
            if is_due && let Err(error) = read(context, &context.store.state(), &repository).await {
                tracing::warn!(repository = repository.location, %error, "cannot read backups back");
                sleep(LIST_INTERVAL).await;
            }
        }
    }
}

/// The node reports what it finds.
async fn read(context: &Context, state: &State, watched: &Watched<'_>) -> Result<(), ApiError> {
    // An older agent would read all data.
    let Some(reader) =
        reader(state, watched).filter(|node| node.description.agent_generation >= generation::RECOVERY)
    else {
        return Ok(());
    };

    let week = clock().0 / 1000 / READ_INTERVAL.as_secs();
    let read_part = u32::try_from(week % u64::from(PARTS)).unwrap_or_default() + 1;
    let request = v1::AssignedBackup { read_part, read_parts: PARTS, ..settings(context, state, watched) };
    node::client(context, reader)?.verify_repository(request).await.map_err(node::failed(reader))?;
    Ok(())
}
