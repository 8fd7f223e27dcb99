//! The guards of calls about volumes, their snapshots and backups, and the trash.

use container_spec::task::SLOT_LABEL;
use controller_api::error::ApiError;
use controller_core::STACK_LABEL;
use controller_core::access::{Kind, Object};
use controller_core::volume::cluster::{group::Groups, moves};
use controller_core::volume::protection;
use proto::v1;

use super::guard::{Checked, Guard, Scope, check, filter};
use super::services::new_object;

pub(super) fn guard(call: &str) -> Option<Guard> {
    of_controllers(call).or_else(|| of_nodes(call))
}

fn of_controllers(call: &str) -> Option<Guard> {
    Some(match call {
        "Backups/GetBackupPolicy" => filter::<v1::GetBackupPolicyResponse>(|scope, it| {
            it.unprotected
                .retain(|title| scope.sees(Kind::Volume, title.split(' ').nth(1).unwrap_or_default()));
            scope.scrub([&mut it.error]);
        }),
        "Backups/PlanBackup" => {
            check(back_up).filter::<v1::PlanBackupResponse>(|scope, it| scope.scrub(&mut it.warnings))
        }
        "Backups/BackUp" => check(back_up),
        "Backups/ListVolumeBackups" => {
            check::<v1::ListVolumeBackupsRequest>(|scope, it| scope.volume(&it.volume))
        }
        "Backups/SearchBackups" => check(origin),
        "Backups/Restore" => check::<v1::RestoreRequest>(|scope, it| match it.stack.as_str() {
            "" => it.volumes.iter_mut().try_for_each(|volume| origin(scope, volume)),
            stack => whole_stack(scope, stack),
        }),
        "ClusterVolumes/ListClusterVolumes" => filter::<v1::ListClusterVolumesResponse>(|scope, it| {
            it.volumes.retain(|volume| scope.sees(Kind::Volume, &volume.name));
            for volume in &mut it.volumes {
                scope.retain_services(&mut volume.services);
                scope.scrub(volume.problems.iter_mut().chain([&mut volume.error, &mut volume.move_error]));
            }
        }),
        "ClusterVolumes/CreateClusterVolume" => check(create),
        "ClusterVolumes/MoveVolume" => check::<v1::MoveVolumeRequest>(|scope, it| group(scope, &it.name)),
        "ClusterVolumes/CancelVolumeMove" => {
            check::<v1::CancelVolumeMoveRequest>(|scope, it| group(scope, &it.name))
        }
        "ClusterVolumes/FailOverVolume" => {
            check::<v1::FailOverVolumeRequest>(|scope, it| group(scope, &it.name))
        }
        "ClusterVolumes/ResizeClusterVolume" => {
            check::<v1::ResizeClusterVolumeRequest>(|scope, it| scope.volume(&it.name))
        }
        "ClusterVolumes/ConvertVolume" => {
            check::<v1::ConvertVolumeRequest>(|scope, it| scope.volume(&it.name))
        }
        "ClusterVolumes/RemoveClusterVolume" => {
            check::<v1::RemoveClusterVolumeRequest>(|scope, it| scope.volume(&it.name))
        }
        "ClusterVolumes/ReplaceVolume" => {
            check::<v1::ReplaceVolumeRequest>(|scope, it| scope.volume(&it.name).and(trash(scope, &it.from)))
        }
        "Stacks/ForgetStackVolume" => {
            check::<v1::ForgetStackVolumeRequest>(|scope, it| scope.stack(&it.stack))
        }
        "Stacks/ListStackVolumes" => filter::<v1::ListStackVolumesResponse>(|scope, it| {
            it.volumes.retain(|volume| scope.sees(Kind::Stack, &volume.stack));
            for volume in &mut it.volumes {
                scope.retain_services(&mut volume.services);
                scope.scrub([&mut volume.drain_obstacle]);
            }
        }),
        _ => return None,
    })
}

fn of_nodes(call: &str) -> Option<Guard> {
    Some(match call {
        "Volumes/ListVolumes" => filter::<v1::ListVolumesResponse>(|scope, it| {
            it.volumes.retain(|volume| scope.sees(Kind::Volume, &volume.name));
            it.volumes.iter_mut().for_each(|it| volume(scope, it));
        }),
        "Volumes/GetVolume" => check::<v1::GetVolumeRequest>(|scope, it| scope.volume(&it.name))
            .filter::<v1::GetVolumeResponse>(|scope, it| {
            it.volume.iter_mut().for_each(|it| volume(scope, it));
        }),
        "Volumes/RemoveVolume" => check::<v1::RemoveVolumeRequest>(|scope, it| scope.volume(&it.name)),
        "Volumes/ImportVolume" => check::<v1::ImportVolumeRequest>(|scope, it| scope.volume(&it.name)),
        "Volumes/ExportVolume" => check::<v1::ExportVolumeRequest>(|scope, it| {
            scope.volume(&it.name)?;
            let known =
                scope.state.volume(&it.name).ok_or_else(|| ApiError::not_found("volume", &it.name))?;
            scope.refuse_if(!known.is_on_own_disk(), "export a host's folder, a device or a plugin's volume")
        }),
        "Volumes/ListTrash" => filter::<v1::ListTrashResponse>(|scope, it| {
            it.entries.retain(|entry| trash(scope, &entry.key).is_ok());
        }),
        "Volumes/EmptyTrash" => check::<v1::EmptyTrashRequest>(|scope, it| {
            scope.refuse_if(it.keys.is_empty(), "empty a node's whole trash")?;
            it.keys.iter().try_for_each(|key| trash(scope, key))
        }),
        "VolumeFiles/ReadVolumeFile" => {
            check::<v1::ReadVolumeFileRequest>(|scope, it| scope.volume(&it.volume))
        }
        "VolumeData/ListVolumeStatus" => filter::<v1::ListVolumeStatusResponse>(|scope, it| {
            it.volumes.retain(|volume| scope.sees(Kind::Volume, &volume.name));
        }),
        "VolumeData/PlanVolumeMove" => check::<v1::PlanVolumeMoveRequest>(|scope, it| scope.volume(&it.name)),
        "VolumeData/CreateSnapshot" => {
            check::<v1::CreateSnapshotRequest>(|scope, it| scope.volume(&it.volume))
        }
        "VolumeData/ListSnapshots" => check::<v1::ListSnapshotsRequest>(|scope, it| scope.volume(&it.volume)),
        "VolumeData/RemoveSnapshot" => {
            check::<v1::RemoveSnapshotRequest>(|scope, it| scope.volume(&it.volume))
        }
        "VolumeData/CreateBackup" => check::<v1::CreateBackupRequest>(|scope, it| scope.volume(&it.volume)),
        "VolumeData/ListBackups" => check::<v1::ListBackupsRequest>(|scope, it| scope.volume(&it.volume)),
        "VolumeData/VerifyBackups" => check::<v1::VerifyBackupsRequest>(|scope, it| scope.volume(&it.volume)),
        _ => return None,
    })
}

fn back_up(scope: &Scope<'_>, request: &mut v1::BackUpRequest) -> Checked {
    scope.refuse_if(*request == v1::BackUpRequest::default(), "back up the whole cluster; name a stack")?;
    if request.stack.is_empty() { scope.volume(&request.volume) } else { whole_stack(scope, &request.stack) }
}

/// A stack's backups include the volumes that it mounts and nobody owns.
fn whole_stack(scope: &Scope<'_>, stack: &str) -> Checked {
    scope.stack(stack)?;
    let mut backed_up = protection::of_stack(scope.state, stack)
        .filter(|volume| protection::backup_of(scope.state, volume).is_some());
    backed_up.try_for_each(|volume| scope.volume(&volume.name))
}

/// Another repository could be any volume's, and the cluster's own password opens them all.
fn origin(scope: &Scope<'_>, origin: &mut v1::VolumeOrigin) -> Checked {
    scope.refuse_if(
        !origin.repository.is_empty() || !origin.secret.is_empty(),
        "read backups from another repository than the volume's own",
    )?;
    scope.refuse_if(origin.snapshot.contains('/'), "name a snapshot by a path")?;
    scope.volume(&origin.volume)
}

fn create(scope: &Scope<'_>, request: &mut v1::CreateClusterVolumeRequest) -> Checked {
    request.labels.insert(STACK_LABEL.to_owned(), new_object(scope, Kind::Volume, &request.name)?);
    request.labels.remove(SLOT_LABEL);
    scope.refuse_if(
        request.options.keys().any(|key| key.starts_with("backup-")),
        "set up backups by hand; use x-backup in the stack's file",
    )?;
    request.origin.as_mut().map_or(Ok(()), |it| origin(scope, it))
}

/// Volumes that the same tasks mount move and fail over together.
fn group(scope: &Scope<'_>, name: &str) -> Checked {
    scope.volume(name)?;
    let groups = Groups::of(scope.state);
    let group = moves::group_of(scope.state, &groups, name);
    group
        .iter()
        .flat_map(|group| &group.names)
        .filter(|name| !name.starts_with('/'))
        .try_for_each(|name| scope.volume(name))
}

/// Checks an entry of a node's trash by its key, or a volume by its name. A key that its node has not reported yet begins
/// with the volume's name.
fn trash(scope: &Scope<'_>, key: &str) -> Checked {
    let entry = scope.state.protection().trash.values().find_map(|trash| trash.entries.get(key));
    let mut object = Object::named(scope.state, Kind::Volume, entry.map_or(key, |entry| &entry.name));
    if let Some(stack) = entry.and_then(|entry| entry.labels.get(STACK_LABEL)) {
        object.stack = stack;
    }
    scope.object(&Object { name: key, ..object })
}

fn volume(scope: &Scope<'_>, volume: &mut v1::Volume) {
    scope.retain_services(&mut volume.services);
    volume.containers.retain(|name| scope.sees(Kind::Service, name.split('.').next().unwrap_or_default()));
}
