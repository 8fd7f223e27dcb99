//! Cluster volumes on the wire: for people, for the nodes that have their data, and what those report.

use std::time::Duration;

use container_spec::mount::cluster::{Backup, Retention};
use controller_api::convert;
use controller_core::command::{VolumeNews, VolumeReport};
use controller_core::object::volume::{MovePhase, Origin, Pending, Volume};
use controller_core::volume::cluster::group::{self, Groups};
use controller_core::volume::cluster::problems::problems;
use controller_core::volume::cluster::{self, Role, owner, remedy};
use controller_core::volume::{protection, users};
use controller_core::{NodeId, SpecError, State, Timestamp};
use proto::v1::volume_report::Kind;
use proto::v1::{self, volume_assignment};

/// The most reports in one request.
const MAX_REPORTS: usize = 1000;
/// The most characters of an error that are kept.
const MAX_ERROR_CHARS: usize = 800;
const MAX_NAME_BYTES: usize = 200;
const MAX_REPOSITORY_BYTES: usize = 8192;
/// Without `max-loss`, a copy is behind when it has missed three updates, and is older than this.
const MIN_BEHIND: Duration = Duration::from_secs(60);

/// A duration as messages carry it.
pub fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// One volume, as people see it.
pub fn shown(state: &State, groups: &Groups<'_>, volume: &Volume, now: Timestamp) -> v1::ClusterVolume {
    let name_of = |id: &NodeId| state.node(id).map(|node| node.name.clone()).unwrap_or_default();
    let is_ready = |id: &NodeId| state.node(id).is_some_and(|node| node.is_ready());
    let copies = volume.copies.iter().filter(|(_, copy)| copy.is_wanted).map(|(node, copy)| v1::VolumeCopy {
        node: name_of(node),
        as_of_ms: if copy.snapshot.is_empty() { 0 } else { copy.as_of.0 },
        is_node_ready: is_ready(node),
    });
    let is_cleaning = |node: &&NodeId| {
        cluster::role(state, volume, node) == Some(Role::Remove)
            && is_ready(node)
            && volume.copies.get(*node).is_some_and(|copy| copy.error.is_empty())
    };
    let group = groups.find(&volume.pinned_node(), &volume.name);
    let mounts = |user: &&group::User<'_>| {
        cluster::of_slot(state, &user.service.template, user.slot).any(|other| other.name == volume.name)
    };
    let users = group.into_iter().flat_map(|group| &group.users).filter(mounts);
    let mut services: Vec<String> = users.map(|user| user.service.spec.name.clone()).collect();
    services.sort_unstable();
    services.dedup();
    let options = &volume.options;
    v1::ClusterVolume {
        name: volume.name.clone(),
        node: volume.node_name.clone(),
        is_node_ready: volume.node().as_ref().is_some_and(is_ready),
        epoch: volume.epoch,
        labels: volume.labels.clone().into_iter().collect(),
        services,
        created_at_ms: volume.id,
        size_bytes: options.size.unwrap_or_default(),
        is_pending: volume.pending().is_some() || !volume.revision.is_applied(),
        error: volume.error.clone(),
        wanted_copies: options.copies.into(),
        copy_interval_ms: milliseconds(options.every),
        copies: copies.collect(),
        r#move: volume
            .moving()
            .map(|it| v1::VolumeMove { to: name_of(&it.to), is_finishing: volume.is_finishing() }),
        move_error: volume.move_failure.as_ref().map(|failure| failure.reason.clone()).unwrap_or_default(),
        is_failing_over: volume.fence().is_some(),
        repository: protection::backup_of(state, volume)
            .map(|backup| backup.repository(&volume.name))
            .unwrap_or_default(),
        backup_at_ms: volume.backups.last.as_ref().map_or(0, |last| last.at.0),
        has_backups: volume.backups.last.is_some()
            || !protection::places::of_volume(state, volume.id).is_empty(),
        problems: problems(state, groups, volume, now),
        is_plain: !volume.is_cluster_wide(),
        owner: owner::stack_of(volume).to_owned(),
        is_node_full: volume
            .node()
            .and_then(|node| state.node(&node))
            .is_some_and(|node| node.description.disk_percent >= controller_core::DISK_FULL),
        renamed_from: volume.ownership.renamed_from.clone(),
        options: options.pairs().into_iter().collect(),
        home: home(state, groups, volume),
        is_lost: cluster::is_gone(state, volume),
        is_removed: volume.is_removed(),
        cleaning_nodes: volume.copies.keys().filter(is_cleaning).map(name_of).collect(),
    }
}

/// The node on which restored data of a volume would be of use: its own if that is up.
fn home(state: &State, groups: &Groups<'_>, volume: &Volume) -> String {
    let is_up = volume.node().and_then(|node| state.node(&node)).is_some_and(|node| node.is_ready());
    if is_up || volume.is_removed() {
        return volume.node_name.clone();
    }
    remedy::homes(state, groups, &volume.name).first().map(|node| node.name.clone()).unwrap_or_default()
}

/// All cluster volumes that concern a node, without secrets and images.
#[must_use]
pub fn volume_assignments(state: &State, node: &NodeId) -> v1::VolumeAssignments {
    let users = users::on_node(state, node)
        .into_iter()
        .map(|(name, services)| (name, v1::VolumeUsers { services: Vec::from_iter(services) }));
    let all = state.volumes().chain(state.removed_volumes());
    let volumes: Vec<_> = all.filter_map(|volume| assignment(state, volume, node)).collect();
    v1::VolumeAssignments {
        knows_reflinks: !volumes.is_empty() && state.is_upgraded_to(controller_core::generation::REFLINKS),
        volumes,
        users: users.collect(),
        knows_disks: state.records_disks(),
        lineage: controller_core::recovery::lineage_id(state),
        ancestors: controller_core::recovery::ancestors(state).collect(),
        is_rehearsal: controller_core::recovery::is_rehearsal(state),
    }
}

fn assignment(state: &State, volume: &Volume, node: &NodeId) -> Option<v1::VolumeAssignment> {
    let role = cluster::role(state, volume, node)?;
    let moving = volume.moving().filter(|moving| role == Role::Holder || moving.to == *node);
    let mut group =
        moving.filter(|_| role != Role::Holder).map_or(&volume.group, |moving| &moving.volumes).clone();
    if group.is_empty() {
        group.push(volume.name.clone());
    }
    let mut told = v1::VolumeAssignment {
        name: volume.name.clone(),
        id: volume.id,
        epoch: volume.epoch,
        revision: volume.revision.current,
        labels: volume.labels.clone(),
        size_bytes: volume.options.size.unwrap_or_default(),
        keeps_deploy_snapshots: role == Role::Holder
            && controller_core::volume::snapshot::are_all_needed(state, volume),
        is_plain: !volume.is_cluster_wide(),
        trash_before_epoch: volume.trash_before_epoch,
        refill: state.protection().replacements.refills.get(&volume.name).map(|refill| v1::AssignedRefill {
            volume_id: refill.volume_id,
            epoch: refill.epoch,
            data_of_ms: refill.data_of.unwrap_or_default().0,
            at_ms: refill.at.0,
        }),
        group,
        r#move: moving.map(|moving| v1::AssignedMove {
            attempt: moving.attempt,
            to: moving.to.to_string(),
            is_precopied: moving.phase != MovePhase::Copying,
            is_finishing: moving.phase == MovePhase::Finishing,
            rate: moving.limits.rate,
            images: Vec::new(),
        }),
        ..v1::VolumeAssignment::default()
    };
    let Some(copy) = volume.copies.get(node) else { return Some(for_holder(state, volume, told)) };
    told.set_role(if role == Role::Copy {
        volume_assignment::Role::Copy
    } else {
        volume_assignment::Role::Remove
    });
    told.handed_over_epoch = copy.handed_over;
    told.copy_number = copy.number;
    told.snapshot.clone_from(&copy.snapshot);
    told.error.clone_from(&copy.error);
    told.copy_interval_ms = if copy.is_wanted { milliseconds(volume.options.every) } else { 0 };
    let max_loss = volume.options.failover.as_ref().map(|failover| failover.max_loss);
    told.max_copy_age_ms = milliseconds(max_loss.unwrap_or(MIN_BEHIND.max(3 * volume.options.every)));
    if let Some(holder) = volume.node().and_then(|holder| state.node(&holder)) {
        told.holder_id = holder.id.to_string();
        told.holder_address.clone_from(&holder.description.address);
        told.is_holder_ready = holder.is_ready();
    }
    Some(told)
}

fn for_holder(state: &State, volume: &Volume, mut told: v1::VolumeAssignment) -> v1::VolumeAssignment {
    told.set_pending(match volume.pending() {
        None => volume_assignment::Pending::None,
        Some(Pending::Claim | Pending::Create(_)) => volume_assignment::Pending::Create,
        Some(Pending::Adopt) => volume_assignment::Pending::Adopt,
        Some(Pending::Promote { .. }) => volume_assignment::Pending::Promote,
        Some(Pending::Replace { .. }) => volume_assignment::Pending::Replace,
    });
    match volume.pending().cloned() {
        Some(Pending::Adopt) => {
            let mut locations = state.locations().filter(|location| location.name == volume.name);
            told.has_had_data = locations.any(|location| volume.is_meant_by(location) && !location.is_new);
        }
        Some(Pending::Replace { from, handed_over }) => {
            told.replacement = from;
            told.handed_over_epoch = handed_over;
        }
        Some(Pending::Promote { snapshot, handed_over }) => {
            told.snapshot = snapshot;
            told.handed_over_epoch = handed_over;
        }
        Some(Pending::Create(Some(Origin::Volume { name, snapshot }))) => {
            told.origin = Some(v1::VolumeOrigin { volume: name, snapshot, ..v1::VolumeOrigin::default() });
        }
        Some(Pending::Create(Some(Origin::Backup { repository, secret, id }))) => {
            let is_source = |other: &Volume| {
                protection::backup_of(state, other).is_some_and(|it| it.repository(&other.name) == repository)
            };
            let source = state.volumes().find(|other| is_source(other));
            let volume = source.map(|source| source.name.clone()).unwrap_or_default();
            told.origin =
                Some(v1::VolumeOrigin { volume, snapshot: id, is_backup: true, repository, secret });
        }
        _ => {}
    }
    let readers = volume.copies.keys().filter(|node| cluster::role(state, volume, node) == Some(Role::Copy));
    let kept =
        volume.copies.values().map(|copy| copy.snapshot.clone()).filter(|snapshot| !snapshot.is_empty());
    v1::VolumeAssignment {
        is_applied: volume.pending().is_none() && volume.revision.is_applied() && volume.error.is_empty(),
        error: volume.error.clone(),
        lease_ms: volume.options.failover.as_ref().map_or(0, |failover| milliseconds(failover.lease)),
        readers: readers.map(ToString::to_string).collect(),
        kept_snapshots: kept.collect(),
        backup: protection::backup_of(state, volume).map(|wanted| backup(state, volume, wanted)),
        empty_check_interval_ms: milliseconds(volume.empty_check_interval()),
        is_known_empty: volume.is_known_empty(),
        ..told
    }
}

/// One repository below a destination, without its secret.
pub fn repository(wanted: &Backup, name: &str, keeps_all: bool) -> v1::AssignedBackup {
    let (keep_last, keep_hours) = match wanted.keep.filter(|_| !keeps_all) {
        Some(Retention::Last(count)) => (count, 0),
        Some(Retention::Hours(hours)) => (0, hours),
        None => (0, 0),
    };
    v1::AssignedBackup {
        repository: wanted.repository(name),
        secret_name: wanted.secret.clone(),
        keep_last,
        keep_hours,
        ..v1::AssignedBackup::default()
    }
}

fn backup(state: &State, volume: &Volume, wanted: &Backup) -> v1::AssignedBackup {
    let of_cluster = state.protection().policy.as_ref().filter(|_| volume.options.backup.is_none());
    let keeps_all =
        volume.backups.keep_all_until.or(of_cluster.and_then(|policy| policy.keep_all_until)).is_some();
    let has_hooks = !wanted.before.is_empty() || !wanted.after.is_empty();

    v1::AssignedBackup {
        interval_ms: if of_cluster.is_some() { 0 } else { milliseconds(wanted.every) },
        last_at_ms: volume.backups.last.as_ref().map_or(0, |last| last.at.0),
        last_id: volume.backups.last.as_ref().map(|last| last.id.clone()).unwrap_or_default(),
        last_as_of_ms: volume.backups.last.as_ref().map_or(0, |last| last.as_of().0),
        before: wanted.before.clone(),
        after: wanted.after.clone(),
        service: wanted.service.clone(),
        hook_stack: volume.ownership.declared_by.clone(),
        is_idle: has_hooks
            && !cluster::services_mounting(state, &volume.name).any(|service| service.spec.replicas > 0),
        is_restored: volume.trash_before_epoch != 0,
        ..repository(wanted, &volume.name, keeps_all)
    }
}

/// Parses a node's reports about its volumes.
pub fn volume_reports(reports: Vec<v1::VolumeReport>) -> Result<Vec<VolumeReport>, SpecError> {
    let is_long = |report: &v1::VolumeReport| {
        report.name.len().max(report.snapshot.len()) > MAX_NAME_BYTES
            || report.repository.len() > MAX_REPOSITORY_BYTES
    };
    if reports.len() > MAX_REPORTS || reports.iter().any(is_long) {
        return Err(convert::broken(
            "reports",
            format!(
                "at most {MAX_REPORTS}, with names of {MAX_NAME_BYTES} bytes and repositories of {MAX_REPOSITORY_BYTES}"
            ),
        ));
    }
    let read = |report: v1::VolumeReport| {
        let kind =
            Kind::try_from(report.kind).map_err(|_| convert::unknown("reports.kind", report.kind, "kind"))?;
        let v1::VolumeReport {
            name,
            id,
            epoch,
            revision,
            attempt,
            snapshot,
            age_ms,
            error,
            labels,
            is_elsewhere,
            repository,
            copy_number,
            ..
        } = report;
        let news = match kind {
            Kind::Held => VolumeNews::Held { revision },
            Kind::Copied => {
                VolumeNews::Copied { snapshot, age: Duration::from_millis(age_ms), number: copy_number }
            }
            Kind::Missing => VolumeNews::Missing,
            Kind::Described => {
                VolumeNews::Described { labels: super::inventory::labels(labels), is_elsewhere }
            }
            Kind::Cleaned => VolumeNews::Cleaned,
            Kind::Precopied => VolumeNews::Precopied { attempt },
            Kind::Synced => VolumeNews::Synced { attempt, snapshot },
            Kind::Interrupted => VolumeNews::Interrupted { attempt },
            Kind::MoveFailed => VolumeNews::MoveFailed { attempt },
            Kind::BackedUp => {
                let age = if age_ms == 0 { None } else { Some(Duration::from_millis(age_ms)) };
                VolumeNews::BackedUp { id: snapshot, repository, age }
            }
            Kind::Empty | Kind::NotEmpty => VolumeNews::Checked { is_empty: kind == Kind::Empty },
        };
        Ok(VolumeReport { name, id, epoch, news, error: error.chars().take(MAX_ERROR_CHARS).collect() })
    };
    reports.into_iter().map(read).collect()
}
