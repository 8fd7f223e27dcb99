//! The gRPC service `NodeBackups`: the work with repositories that controllers leave to a node.

use std::io::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use agent_base::now_ms;
use agent_base::space::Work;
use agent_engine::storage::Error;
use agent_engine::storage::restic::{Backup, NewBackup, Repository};
use agent_node::error::describe;
use container_spec::mount::cluster::MAX_SIZE;
use proto::v1::node_backups_server::NodeBackups;
use proto::{Reply, Responses, Streaming, v1};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::repository::retention::Finished;
use super::repository::{CLUSTER_PREFIX, lineage_id, shown};
use super::{ClusterVolumes, Fault, POLL};

const MAX_STATE_BYTES: usize = 2 << 30;
/// A controller may ask for a backup this much sooner than the session brings its settings.
const NEWS_DELAY: Duration = Duration::from_secs(5);

type Step = Result<v1::BackUpTogetherResponse, Status>;

/// The controller that keeps the nodes of one backup in step.
pub(crate) struct Coordinator {
    requests: Streaming<v1::BackUpTogetherRequest>,
    responses: mpsc::Sender<Step>,
}

impl Coordinator {
    /// Reports that this node has taken a step, and waits until all have.
    pub(super) async fn next_step(&mut self) -> Result<v1::BackUpTogetherRequest, Fault> {
        let called_off = || Fault::refused("the backup was called off");
        self.responses.send(Ok(v1::BackUpTogetherResponse::default())).await.map_err(|_| called_off())?;
        self.requests.message().await?.ok_or_else(called_off)
    }
}

fn made(name: String) -> v1::Snapshot {
    v1::Snapshot { name, created_at_ms: now_ms(), ..v1::Snapshot::default() }
}

/// What is noted about the next backup of the cluster's state or images.
async fn next_backup(
    repository: &Repository,
    owner: String,
    settings: &v1::AssignedBackup,
) -> Result<NewBackup, Error> {
    let follows_ms = repository.list().await?.last().map_or(0, Backup::order_ms);
    Ok(NewBackup {
        owner,
        follows_ms,
        is_incomplete: settings.is_incomplete,
        is_interim: settings.is_interim,
        lineage: lineage_id(settings),
        ..NewBackup::default()
    })
}

impl ClusterVolumes {
    async fn take_part(&self, coordinator: &mut Coordinator) -> Step {
        let mut names = coordinator.requests.message().await?.unwrap_or_default().volumes;
        names.sort_unstable();
        names.dedup();
        if names.is_empty() {
            return Err(Status::invalid_argument("volumes: must not be empty"));
        }
        let has_settings =
            |name: &String| self.assignment(name).is_some_and(|it| it.backup.is_some() && it.is_applied);
        let deadline = tokio::time::Instant::now() + NEWS_DELAY;
        while !names.iter().all(has_settings) && deadline.elapsed().is_zero() {
            tokio::time::sleep(POLL).await;
        }
        let ids = Box::pin(self.back_up_all(&names, Some(coordinator))).await?;
        let backups = names
            .into_iter()
            .zip(ids)
            .map(|(volume, id)| v1::VolumeBackup { volume, backup: Some(made(id)) });
        Ok(v1::BackUpTogetherResponse { backups: backups.collect() })
    }

    async fn list_repository(
        &self,
        request: v1::OpenRepositoryRequest,
    ) -> Result<v1::OpenRepositoryResponse, Fault> {
        // Another node may be able to.
        agent_engine::storage::restic::check_host()
            .await
            .map_err(|error| Fault::interrupted(error.to_string()))?;
        let settings = request.repository.unwrap_or_default();

        let mut repository = self.repository_of(&settings)?;
        let mut report = None;
        if request.create {
            let opened = Box::pin(self.open_or_create(&settings)).await?;
            repository = opened.0;
            report = Some(opened.1);
        } else if !repository.find().await? {
            return Ok(v1::OpenRepositoryResponse::default());
        }

        let backups = repository.list().await?.iter().map(shown).collect();
        let is_beside_volumes = repository.is_on_disk_of(self.store().root()).await?;
        Ok(v1::OpenRepositoryResponse { exists: true, backups, report, is_beside_volumes })
    }

    async fn change_key(&self, request: v1::ChangeRepositoryKeyRequest) -> Result<bool, Fault> {
        let settings = request.repository.unwrap_or_default();
        let mut old = self.repository_of(&settings)?;
        let new = self.repository_of(&v1::AssignedBackup { secret: request.new_secret, ..settings })?;
        match old.find().await {
            Ok(true) => {}
            Ok(false) => return Ok(false),
            // It has missed an earlier change, and this one leads back to its password.
            Err(_) if old.opens_only_with(&new).await => return Ok(true),
            Err(error) => return Err(error.into()),
        }

        if request.remove_old {
            old.remove_key(&new).await?;
        } else {
            old.add_key(&new).await?;
        }
        Ok(true)
    }

    async fn save_state(&self, mut requests: Streaming<v1::BackUpStateRequest>) -> Result<String, Fault> {
        let v1::BackUpStateRequest { repository, cluster_id, size_bytes, mut data } =
            requests.message().await?.unwrap_or_default();
        while let Some(request) = requests.message().await?.filter(|_| data.len() < MAX_STATE_BYTES) {
            data.extend(request.data);
        }
        if data.len() as u64 != size_bytes {
            return Err(Fault::refused(format!(
                "the state broke off, or has more than {} GiB",
                MAX_STATE_BYTES >> 30
            )));
        }

        let settings = repository.unwrap_or_default();
        let repository = self.open_for_backup("", &settings).await?;
        let new = next_backup(&repository, format!("{CLUSTER_PREFIX}{cluster_id}"), &settings).await?;
        let write = |mut pipe: std::io::PipeWriter| async move {
            let written = tokio::task::spawn_blocking(move || pipe.write_all(&data)).await;
            written
                .unwrap_or_else(|error| Err(error.into()))
                .map_err(Error::host("write to", "restic".as_ref()))
        };
        let id = repository.back_up_stream(&new, write).await?;

        self.clean_up_cluster(&repository, &settings, &new.owner, &id).await;
        Ok(id)
    }

    async fn save_images(&self, request: v1::BackUpImagesRequest) -> Result<String, Fault> {
        let v1::BackUpImagesRequest { repository, distributed, pushed } = request;
        let settings = repository.unwrap_or_default();
        let owner = format!("node-{}", self.identity()?.node_id);
        if distributed.is_empty() && pushed.is_empty() {
            let repository = self.repository_of(&settings)?.open().await?;
            self.clean_up_cluster(&repository, &settings, &owner, "").await;
            return Ok(String::new());
        }

        let repository = self.open_for_backup("", &settings).await?;
        let new = next_backup(&repository, owner, &settings).await?;
        let images = self.0.engine.images();
        let write = |pipe| async move {
            images.back_up(distributed, pushed, pipe).await.map_err(|error| Error::Refused(describe(&error)))
        };
        Ok(repository.back_up_stream(&new, write).await?)
    }

    async fn clean_up_cluster(
        &self,
        repository: &Repository,
        settings: &v1::AssignedBackup,
        owner: &str,
        id: &str,
    ) {
        self.clean_up(Finished { volume: "", settings, repository, owner, id, earlier: &[] }).await;
    }

    async fn load_images(&self, request: v1::RestoreImagesRequest) -> Result<(), Fault> {
        let repository = self.repository_of(&request.repository.unwrap_or_default())?.open().await?;
        let (restic, archive) = repository.read_stream(&request.backup).await?;

        let load = async {
            let stored = self.0.engine.images().restore(archive).await.map_err(|error| describe(&error));
            match (stored, restic.finish().await) {
                (Err(here), Err(there)) => Err(Fault::refused(format!("{here}; {there}"))),
                (stored, read) => stored.map_err(Fault::refused).and(read.map_err(Fault::from)),
            }
        };

        let engine = &self.0.engine;
        let work = Work::new("the restore of images", &engine.config().data_dir);
        let guarded = engine.space().run(work, Box::pin(load));
        repository.while_answering(Box::pin(guarded)).await??
    }
}

#[tonic::async_trait]
impl NodeBackups for ClusterVolumes {
    async fn open_repository(
        &self,
        request: Request<v1::OpenRepositoryRequest>,
    ) -> Reply<v1::OpenRepositoryResponse> {
        Ok(Response::new(self.list_repository(request.into_inner()).await?))
    }

    async fn verify_repository(
        &self,
        request: Request<v1::AssignedBackup>,
    ) -> Reply<v1::VerifyBackupsResponse> {
        Box::pin(self.read_back(request.get_ref())).await?;
        Ok(Response::new(v1::VerifyBackupsResponse {}))
    }

    async fn change_repository_key(
        &self,
        request: Request<v1::ChangeRepositoryKeyRequest>,
    ) -> Reply<v1::ChangeRepositoryKeyResponse> {
        Ok(Response::new(v1::ChangeRepositoryKeyResponse {
            exists: self.change_key(request.into_inner()).await?,
        }))
    }

    async fn stage_volume(&self, request: Request<v1::StageVolumeRequest>) -> Reply<v1::StageVolumeResponse> {
        let v1::StageVolumeRequest { name, size_bytes, origin, secret, keeps_snapshots, convert_to } =
            request.into_inner();
        let size = size_bytes.min(MAX_SIZE);
        self.check_replaceable(&name).await?;

        if !convert_to.is_empty() {
            let filesystem =
                convert_to.parse().map_err(|rule| Status::invalid_argument(format!("convert_to: {rule}")))?;
            let key = Box::pin(self.stage_conversion(&name, filesystem, size)).await?;
            return Ok(Response::new(v1::StageVolumeResponse { key }));
        }

        let staged = self.stage(&name).await?;
        let stored = &staged.stored;
        let fetch = |data: PathBuf| async move {
            let origin = origin.unwrap_or_default();
            if keeps_snapshots {
                return Box::pin(self.fill_with_snapshots(&origin, stored, &data)).await;
            }
            self.fill_from(&origin, secret.as_ref(), stored, &data).await
        };
        Box::pin(self.fill(stored, size, fetch)).await?;
        Ok(Response::new(v1::StageVolumeResponse { key: staged.keep().await? }))
    }

    async fn snapshot_before_deploy(
        &self,
        request: Request<v1::SnapshotBeforeDeployRequest>,
    ) -> Reply<v1::SnapshotBeforeDeployResponse> {
        let left_out = Box::pin(self.take_snapshot_before_deploy(request.into_inner())).await?;
        Ok(Response::new(v1::SnapshotBeforeDeployResponse { left_out: left_out.into_iter().collect() }))
    }

    async fn back_up_together(
        &self,
        request: Request<Streaming<v1::BackUpTogetherRequest>>,
    ) -> Reply<Responses<v1::BackUpTogetherResponse>> {
        let (responses, steps) = mpsc::channel(1);
        let mut coordinator = Coordinator { requests: request.into_inner(), responses };
        let this = self.clone();
        // It goes on when the controller hangs up, so that the hooks `after` run.
        tokio::spawn(async move {
            let last = this.take_part(&mut coordinator).await;
            coordinator.responses.send(last).await
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(steps))))
    }

    async fn back_up_state(
        &self,
        request: Request<Streaming<v1::BackUpStateRequest>>,
    ) -> Reply<v1::Snapshot> {
        Ok(Response::new(made(self.save_state(request.into_inner()).await?)))
    }

    async fn back_up_images(&self, request: Request<v1::BackUpImagesRequest>) -> Reply<v1::Snapshot> {
        Ok(Response::new(made(self.save_images(request.into_inner()).await?)))
    }

    async fn restore_images(
        &self,
        request: Request<v1::RestoreImagesRequest>,
    ) -> Reply<v1::RestoreImagesResponse> {
        self.load_images(request.into_inner()).await?;
        Ok(Response::new(v1::RestoreImagesResponse {}))
    }
}
