//! The gRPC service `VolumeData`: what people and controllers ask about the cluster volumes of this node.

use std::sync::atomic::Ordering;
use std::time::Duration;

use agent_base::now_ms;
use agent_engine::storage::{Error, restic, rsync};
use agent_engine::volume::{Role, Stored};
use data_gate::{Command, Permit, node};
use proto::v1::volume_data_server::VolumeData;
use proto::{Reply, Responses, v1};
use tonic::{Request, Response, Status};

use super::freeze::{self, Purpose};
use super::{Assigned, ClusterVolumes, Fault, room, snapshot_name};

/// How long the changes of a volume are watched, to tell how much would be left for the pause.
const SAMPLE: Duration = Duration::from_secs(1);
/// A directory's files that have changed this lately are taken to change during a move too.
const BUSY_FILES_MS: u64 = 60_000;
/// The assumed throughput of a move between small servers.
const BYTES_PER_SECOND: u64 = 100 << 20;
/// The assumed duration of a move's last pass without any data.
const FIXED_PAUSE_MS: u64 = 500;

fn mebibytes(bytes: u64) -> String {
    format!("{} MiB", bytes.div_ceil(1 << 20))
}

fn shown(name: &str) -> Option<v1::Snapshot> {
    Some(v1::Snapshot {
        name: snapshot_name::label(name)?.to_owned(),
        created_at_ms: snapshot_name::time(name),
        ..v1::Snapshot::default()
    })
}

impl ClusterVolumes {
    async fn held_image(&self, name: &str) -> Result<(Assigned, Stored), Fault> {
        let (assigned, stored) = self.held(name).await?;
        if stored.is_image {
            return Ok((assigned, stored));
        }

        let way_on = if assigned.size_bytes == 0 {
            &format!("give it a size with: ctl volume convert {name}{}", freeze::size_option(&stored).await)
        } else {
            "its size takes effect when its tasks are replaced, as by `ctl service update --force SERVICE`"
        };
        Err(Fault::refused(format!("volume {name} is a plain directory; {way_on}")))
    }

    async fn check(&self, request: v1::CheckVolumeRequest) -> Result<(), Fault> {
        rsync::check_host().await?;
        if request.needs_backups {
            restic::check_host().await?;
        }
        if request.needs_lease {
            self.check_leases().await?;
        }
        let size = request.size_bytes;
        if size == 0 {
            return Ok(());
        }

        let filesystem = self.choose_filesystem(size, None)?;
        let stored = self.store().stored(&request.name);
        if let Some(stored) = stored.as_ref().filter(|stored| !stored.is_image) {
            self.check_fits(stored, size).await?;
        }

        let has = stored.and_then(|stored| stored.image.size());
        self.check_room_for_image(&request.name, room::needs_of_image(filesystem, has, size))
    }

    async fn plan_move(&self, name: &str) -> Result<v1::PlanVolumeMoveResponse, Fault> {
        let stored = self
            .store()
            .stored(name)
            .ok_or_else(|| Fault::NotFound(format!("this node has no volume {name}")))?;
        let has_snapshots = stored.can_have_snapshots();

        let (bytes, paused_bytes) = if stored.is_image {
            let (assigned, _) = self.held(name).await?;
            let image = &stored.image;
            let mut last = self.0.snapshots.lock().await;
            let names = [(); 2].map(|()| Self::next_snapshot(&mut last, &[], assigned.epoch, ""));
            self.take_snapshots(&[&stored], &names[0], Purpose::Copy).await?;
            tokio::time::sleep(SAMPLE).await;
            self.take_snapshots(&[&stored], &names[1], Purpose::Copy).await?;
            let changed = stored.snapshots().difference(&names[1], Some(&names[0])).await?;
            if let Some(permit) =
                node::outdated_snapshot(node::Snapshot { is_of_user: false, is_needed: false })
            {
                self.store().delete_automatic_snapshots(&stored, &names, permit).await?;
            }
            (image.used().unwrap_or_default(), changed)
        } else {
            let directory = self.directory(stored.data);
            (
                directory.bytes_changed_since(0).await?,
                directory.bytes_changed_since(now_ms() - BUSY_FILES_MS).await?,
            )
        };
        Ok(v1::PlanVolumeMoveResponse {
            bytes,
            paused_bytes,
            has_snapshots,
            pause_ms: FIXED_PAUSE_MS + paused_bytes * 1000 / BYTES_PER_SECOND,
        })
    }

    async fn grow(&self, name: &str, size: u64) -> Result<(), Fault> {
        let (assigned, stored) = self.held_image(name).await?;
        let has = stored.image.size().unwrap_or_default();
        if size < has {
            return Err(Fault::refused(format!(
                "volume {name} has {}, of which {} are used, and can only grow; `ctl volume clone` makes a smaller one",
                mebibytes(has),
                mebibytes(stored.image.used().unwrap_or_default())
            )));
        }
        self.using(&assigned, self.grow_image(&stored, size)).await
    }
}

#[tonic::async_trait]
impl VolumeData for ClusterVolumes {
    async fn list_volume_status(
        &self,
        _: Request<v1::ListVolumeStatusRequest>,
    ) -> Reply<v1::ListVolumeStatusResponse> {
        let memory = self.0.memory.lock();
        let status = |stored: Stored| {
            let mark = stored.mark?;
            let known = memory.get(&stored.config.name);
            let age = known
                .and_then(|known| known.current_at)
                .filter(|_| mark.role == Role::Copy)
                .map(|at| at.elapsed())
                .or_else(|| Some(super::copy_age::read(&stored)?.age));
            Some(v1::VolumeStatus {
                id: mark.id,
                epoch: mark.epoch,
                is_live: mark.role != Role::Copy,
                used_bytes: stored.image.used().unwrap_or_default(),
                copy_age_ms: age.map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX)),
                received_bytes: known.map_or(0, |known| known.progress.received.load(Ordering::Relaxed)),
                expected_bytes: known.map_or(0, |known| known.progress.expected.load(Ordering::Relaxed)),
                filesystem: if stored.is_image {
                    stored.image.filesystem().to_string()
                } else {
                    String::new()
                },
                last_freeze_ms: known
                    .map_or(0, |known| u64::try_from(known.last_freeze.as_millis()).unwrap_or(u64::MAX)),
                name: stored.config.name,
            })
        };
        Ok(Response::new(v1::ListVolumeStatusResponse {
            volumes: self.store().marked().into_iter().filter_map(status).collect(),
        }))
    }

    async fn check_volume(&self, request: Request<v1::CheckVolumeRequest>) -> Reply<v1::CheckVolumeResponse> {
        self.check(request.into_inner()).await?;
        Ok(Response::new(v1::CheckVolumeResponse {}))
    }

    async fn plan_volume_move(
        &self,
        request: Request<v1::PlanVolumeMoveRequest>,
    ) -> Reply<v1::PlanVolumeMoveResponse> {
        Ok(Response::new(self.plan_move(&request.get_ref().name).await?))
    }

    async fn adopt_path(&self, request: Request<v1::AdoptPathRequest>) -> Reply<v1::AdoptPathResponse> {
        let path = std::path::Path::new(&request.get_ref().path);
        let was_known = self.mount_points().forget(path).await;
        if !was_known.map_err(Error::host("record the disk of", path)).map_err(Fault::from)? {
            return Err(Status::not_found(format!(
                "no task of this node has had {:.200} on a disk or share of its own; `ctl status` names the paths that tasks wait for",
                request.get_ref().path
            )));
        }
        Ok(Response::new(v1::AdoptPathResponse {}))
    }

    async fn grow_volume(&self, request: Request<v1::GrowVolumeRequest>) -> Reply<v1::GrowVolumeResponse> {
        self.grow(&request.get_ref().name, request.get_ref().size_bytes).await?;
        Ok(Response::new(v1::GrowVolumeResponse {}))
    }

    async fn create_snapshot(
        &self,
        request: Request<v1::CreateSnapshotRequest>,
    ) -> Reply<v1::CreateSnapshotResponse> {
        let v1::CreateSnapshotRequest { volume, mut name } = request.into_inner();
        if name.is_empty() {
            name = jiff::Timestamp::now().strftime("%Y%m%d-%H%M%S").to_string();
        }
        Ok(Response::new(v1::CreateSnapshotResponse {
            snapshot: shown(&Box::pin(self.snapshot(&volume, &name)).await?),
        }))
    }

    async fn list_snapshots(
        &self,
        request: Request<v1::ListSnapshotsRequest>,
    ) -> Reply<v1::ListSnapshotsResponse> {
        let (_, stored) = self.held(&request.get_ref().volume).await?;
        let all = stored.snapshots().list().await.map_err(Fault::from)?;
        Ok(Response::new(v1::ListSnapshotsResponse {
            snapshots: all.iter().filter_map(|name| shown(name)).collect(),
        }))
    }

    async fn remove_snapshot(
        &self,
        request: Request<v1::RemoveSnapshotRequest>,
    ) -> Reply<v1::RemoveSnapshotResponse> {
        let v1::RemoveSnapshotRequest { volume, name: label } = request.into_inner();
        let (_, stored) = self.held(&volume).await?;
        let snapshot = self.find_snapshot(&stored, &label).await?;

        #[expect(clippy::disallowed_methods, reason = "RemoveSnapshot names the snapshot")]
        let permit = Permit::for_command(Command::RemoveSnapshot);
        self.store().delete_snapshot(&stored, &snapshot, &label, permit).await.map_err(Fault::from)?;
        Ok(Response::new(v1::RemoveSnapshotResponse {}))
    }

    async fn create_backup(
        &self,
        request: Request<v1::CreateBackupRequest>,
    ) -> Reply<v1::CreateBackupResponse> {
        let this = self.clone();
        let backup = tokio::spawn(async move { Box::pin(this.back_up(&request.get_ref().volume)).await });
        let name = backup.await.map_err(|error| Status::internal(error.to_string()))??;
        Ok(Response::new(v1::CreateBackupResponse {
            backup: Some(v1::Snapshot { name, created_at_ms: now_ms(), ..v1::Snapshot::default() }),
        }))
    }

    async fn list_backups(&self, request: Request<v1::ListBackupsRequest>) -> Reply<v1::ListBackupsResponse> {
        let backups = Box::pin(self.list_all_backups(&request.get_ref().volume)).await?;
        Ok(Response::new(v1::ListBackupsResponse { backups, warnings: Vec::new() }))
    }

    async fn verify_backups(
        &self,
        request: Request<v1::VerifyBackupsRequest>,
    ) -> Reply<v1::VerifyBackupsResponse> {
        Box::pin(self.verify_all_backups(&request.get_ref().volume)).await?;
        Ok(Response::new(v1::VerifyBackupsResponse {}))
    }

    async fn offer_container(
        &self,
        request: Request<v1::OfferContainerRequest>,
    ) -> Reply<v1::OfferContainerResponse> {
        Ok(Response::new(v1::OfferContainerResponse { ticket: self.offer(request.into_inner())? }))
    }

    async fn take_container(
        &self,
        request: Request<v1::TakeContainerRequest>,
    ) -> Reply<Responses<v1::TakeContainerResponse>> {
        Ok(Response::new(Box::pin(self.take(request.into_inner()))))
    }
}
