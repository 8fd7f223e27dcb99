//! What the cluster remembers about repositories, on its way to the nodes that write to them and back.

use std::collections::{BTreeMap, BTreeSet};

use container_spec::mount::backup::Backup;
use controller_api::convert;
use controller_api::error::ApiError;
use controller_ca::Ca;
use controller_core::command::protection::{ProtectionChange, Reading, RepositoryReport};
use controller_core::object::protection::BackupPlace;
use controller_core::volume::protection::{self, places, repositories};
use controller_core::{NodeId, State, clocks, generation, recovery};
use proto::v1;

use crate::Context;
use crate::convert::milliseconds;

/// In one request.
const MAX_REPORTS: usize = 16;
const MAX_LOCATION_BYTES: usize = 8192;
const MAX_NAME_BYTES: usize = 200;
const MAX_ID_BYTES: usize = 64;
/// Of the IDs in one report, so many reach the log.
const MAX_DELETED: usize = 1000;

/// Tells a node what it has to find where it writes, and what retention needs to know.
pub(crate) fn add_to(settings: &mut v1::AssignedBackup, state: &State, node: &NodeId, backup: &Backup) {
    let known = |repository: String, id: &str| v1::KnownRepository { repository, id: id.to_owned() };
    let location = &settings.repository;
    match repositories::expected(state, location, node) {
        Some(id) => settings.known = Some(known(location.clone(), id)),
        None => {
            let neighbours = repositories::neighbours(state, location, node);
            settings.neighbours = neighbours.into_iter().map(|(location, id)| known(location, id)).collect();
        }
    }

    settings.every_ms = milliseconds(backup.every);
    settings.lineage = Some(recovery::lineage(state).into());
    settings.is_read_only = recovery::is_rehearsal(state);

    let is_held = recovery::is_held(state);
    if is_held {
        settings.interval_ms = 0;
    }
    // Backups get their times from both clocks, and one of them is wrong.
    if is_held || state.node(node).is_some_and(|node| clocks::disagrees(node)) {
        settings.keep_last = 0;
        settings.keep_hours = 0;
    }
}

/// As [`add_to`] for each volume that a node backs up, with the backups that those got under other names.
pub(crate) fn add_to_volumes(volumes: &mut [v1::VolumeAssignment], ca: &Ca, state: &State, node: &NodeId) {
    let mut renamed: Option<BTreeMap<String, BTreeSet<u64>>> = None;
    for assigned in volumes {
        let Some(settings) = &mut assigned.backup else { continue };
        let backup = state.volume(&assigned.name).and_then(|volume| protection::backup_of(state, volume));
        let Some(backup) = backup else { continue };

        add_to(settings, state, node, backup);
        settings.pinned_backups = places::pinned(state, assigned.id);
        if let Some(ids) = renamed.get_or_insert_with(|| places::renamed(state)).get(&settings.repository) {
            settings.renamed_volume_ids = ids.iter().copied().collect();
        }

        for place in places::of_volume(state, assigned.id) {
            if place.volume_id == assigned.id && place.repository() == settings.repository {
                continue;
            }
            let secrets = secret_names(place, Some(backup)).into_iter();
            settings.earlier.push(v1::EarlierBackups {
                repository: place.repository(),
                volume_id: place.volume_id,
                secrets: secrets.filter_map(|name| super::secret(ca, state, name)).collect(),
                expires: place.destination == backup.destination(),
                is_expected: repositories::expected(state, &place.repository(), node).is_some(),
            });
        }
    }
}

/// The secrets to try for earlier backups. In the volume's current destination, that includes its current secret: a
/// renamed stack has the same keys under another name, and its old name may be another stack's by now.
pub(crate) fn secret_names<'a>(place: &'a BackupPlace, current: Option<&'a Backup>) -> Vec<&'a str> {
    let mut names = vec![place.secret.as_str()];
    if let Some(current) = current
        && current.destination() == place.destination
        && current.secret != place.secret
    {
        names.push(&current.secret);
    }
    names
}

/// Records what a node says of repositories.
pub(crate) async fn record(
    context: &Context,
    node: NodeId,
    reports: Vec<v1::RepositoryReport>,
) -> Result<(), ApiError> {
    if reports.len() > MAX_REPORTS || !reports.iter().all(fits) {
        let rule =
            format!("at most {MAX_REPORTS}, with IDs of {MAX_ID_BYTES} bytes and names of {MAX_NAME_BYTES}");
        return Err(convert::broken("repositories", rule).into());
    }

    for report in reports {
        let reading = match report.reading() {
            _ if !context.store.state().records(generation::RECOVERY) => None,
            v1::repository_report::Reading::None => None,
            v1::repository_report::Reading::PartIntact => Some(Reading::PartIntact),
            v1::repository_report::Reading::Intact => Some(Reading::Intact),
            v1::repository_report::Reading::Damaged => Some(Reading::Damaged),
        };
        let v1::RepositoryReport {
            repository, id, is_created, volume, mut deleted, emptied_volume_id, ..
        } = report;
        deleted.truncate(MAX_DELETED);
        let report =
            RepositoryReport { repository, id, is_created, volume, deleted, emptied_volume_id, reading };
        super::record(context, ProtectionChange::Repository { node, report }).await?;
    }
    Ok(())
}

fn fits(report: &v1::RepositoryReport) -> bool {
    report.repository.len() <= MAX_LOCATION_BYTES
        && report.volume.len() <= MAX_NAME_BYTES
        && report.deleted.iter().chain([&report.id]).all(|id| id.len() <= MAX_ID_BYTES)
}
