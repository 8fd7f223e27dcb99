//! The gRPC service `Volumes`.

use agent_engine::volume::{Removal, VolumeConfig, is_set_aside};
use agent_engine::{FoundData, VolumeInUse};
use agent_node::error;
use agent_supervisor::writers::writers;
use agent_task::overlap::{Data, Writer};
use data_gate::{Command, Permit};
use proto::v1::volumes_server::Volumes;
use proto::{Reply, Responses, Streaming, v1};
use tonic::{Request, Response, Status};

use super::{Api, traced};

/// Volumes and paths in one `FindData` request.
const MAX_SOURCES: usize = 10_000;

#[tonic::async_trait]
impl Volumes for Api {
    async fn create_volume(
        &self,
        request: Request<v1::CreateVolumeRequest>,
    ) -> Reply<v1::CreateVolumeResponse> {
        traced("CreateVolume", request, async |request| create(self, request).await).await
    }

    async fn list_volumes(&self, request: Request<v1::ListVolumesRequest>) -> Reply<v1::ListVolumesResponse> {
        traced("ListVolumes", request, async |_| {
            self.engine.volume_store().discover().await;
            let volumes = self.engine.volumes().into_iter().map(volume).collect();
            Ok(v1::ListVolumesResponse { volumes })
        })
        .await
    }

    async fn get_volume(&self, request: Request<v1::GetVolumeRequest>) -> Reply<v1::GetVolumeResponse> {
        traced("GetVolume", request, async |request| {
            let found = self.engine.volume(&request.name).map_err(|fault| error::engine(&fault))?;
            Ok(v1::GetVolumeResponse { volume: Some(volume(found)) })
        })
        .await
    }

    async fn remove_volume(
        &self,
        request: Request<v1::RemoveVolumeRequest>,
    ) -> Reply<v1::RemoveVolumeResponse> {
        traced("RemoveVolume", request, async |request| {
            let is_in_cluster = !self.link.borrow().node_id.is_empty();
            let released = self.volumes.release(&request.name, is_in_cluster).await;
            released.map_err(|fault| error::engine(&fault.into()))?;
            self.engine
                .remove_volume(&request.name, removal(request.now), removal_permit(request.now))
                .await
                .map_err(|fault| error::engine(&fault))?;
            Ok(v1::RemoveVolumeResponse {})
        })
        .await
    }

    async fn find_data(&self, request: Request<v1::FindDataRequest>) -> Reply<v1::FindDataResponse> {
        traced("FindData", request, async |request| find_data(self, request).await).await
    }

    async fn compare_folder(&self, request: Request<v1::ProjectFolder>) -> Reply<v1::CompareFolderResponse> {
        traced("CompareFolder", request, async |folder| {
            let found =
                self.engine.compare_project_files(folder.volume, folder.files.into_iter().collect()).await;
            let agent_engine::volume::Comparison { conflicts, is_database, left, unknown } =
                found.map_err(|fault| error::engine(&fault))?;
            Ok(v1::CompareFolderResponse { conflicts, is_database, left, unknown })
        })
        .await
    }

    async fn prune_volumes(
        &self,
        request: Request<v1::PruneVolumesRequest>,
    ) -> Reply<v1::PruneVolumesResponse> {
        traced("PruneVolumes", request, async |request| {
            let names = self
                .engine
                .prune_volumes(request.all, removal(request.now), removal_permit(request.now))
                .await
                .map_err(|fault| error::engine(&fault))?;
            Ok(v1::PruneVolumesResponse { names })
        })
        .await
    }

    async fn list_trash(&self, request: Request<v1::ListTrashRequest>) -> Reply<v1::ListTrashResponse> {
        traced("ListTrash", request, async |_| {
            Ok(v1::ListTrashResponse { entries: self.volumes.measured_trash().await })
        })
        .await
    }

    async fn empty_trash(&self, request: Request<v1::EmptyTrashRequest>) -> Reply<v1::EmptyTrashResponse> {
        let volumes = self.volumes.clone();
        #[expect(clippy::disallowed_methods, reason = "EmptyTrash names each entry")]
        let permit = Permit::for_command(Command::Purge);
        to_its_end(async move { Ok(volumes.empty_trash(&request.get_ref().keys, permit).await?) }).await?;
        Ok(Response::new(v1::EmptyTrashResponse {}))
    }

    async fn rename_volume(
        &self,
        request: Request<v1::RenameVolumeRequest>,
    ) -> Reply<v1::RenameVolumeResponse> {
        let volumes = self.volumes.clone();
        let v1::RenameVolumeRequest { from, name, replace } = request.into_inner();
        #[expect(clippy::disallowed_methods, reason = "RenameVolume says whether to replace")]
        let permit = if replace { Some(Permit::for_command(Command::Replace)) } else { None };
        to_its_end(async move { Ok(volumes.rename(&from, &name, permit).await?) }).await?;
        Ok(Response::new(v1::RenameVolumeResponse {}))
    }

    async fn import_volume(
        &self,
        request: Request<Streaming<v1::ImportVolumeRequest>>,
    ) -> Reply<v1::ImportVolumeResponse> {
        Ok(Response::new(v1::ImportVolumeResponse {
            key: Box::pin(self.volumes.import(request.into_inner())).await?,
        }))
    }

    async fn export_volume(
        &self,
        request: Request<v1::ExportVolumeRequest>,
    ) -> Reply<Responses<v1::ExportVolumeResponse>> {
        Ok(Response::new(Box::pin(self.volumes.export(&request.get_ref().name)?)))
    }
}

/// For work that must not stop half-way when its caller hangs up.
async fn to_its_end(work: impl Future<Output = Result<(), Status>> + Send + 'static) -> Result<(), Status> {
    tokio::spawn(work).await.map_err(|error| Status::internal(error.to_string()))?
}

fn removal(now: bool) -> Removal {
    if now { Removal::Now } else { Removal::ToTrash }
}

#[expect(clippy::disallowed_methods, reason = "for RemoveVolume and PruneVolumes")]
fn removal_permit(now: bool) -> Permit {
    Permit::for_command(if now { Command::Purge } else { Command::Remove })
}

async fn create(api: &Api, request: v1::CreateVolumeRequest) -> Result<v1::CreateVolumeResponse, Status> {
    let config = VolumeConfig {
        anonymous: request.name.is_empty(),
        name: request.name,
        driver: request.driver,
        labels: request.labels.into_iter().collect(),
        options: request.options.into_iter().collect(),
    };
    let made = api.engine.create_volume(config).await.map_err(|fault| error::engine(&fault))?;
    Ok(v1::CreateVolumeResponse { volume: Some(volume(made)) })
}

async fn find_data(api: &Api, request: v1::FindDataRequest) -> Result<v1::FindDataResponse, Status> {
    let v1::FindDataRequest { sources, plugins } = request;
    if sources.len() > MAX_SOURCES {
        return Err(error::invalid_field("sources", format!("the maximum is {MAX_SOURCES}")));
    }
    let found = api
        .engine
        .find_data(sources, plugins.into_iter().collect())
        .await
        .map_err(|fault| error::engine(&fault))?;
    let mut writers = writers(&api.engine);
    writers.retain(|writer| writer.is_running && writer.task.is_none());
    let to_wire = |FoundData { source, is_shared, is_special, is_empty }| {
        let data = if source.starts_with('/') {
            Data::Path(source.clone().into())
        } else {
            Data::Volume(source.clone())
        };
        let writers = writers.iter().filter(|writer| writer.data.iter().any(|other| other.overlaps(&data)));
        let writer = |writer: &Writer| v1::DataWriter {
            container: writer.name.clone(),
            compose_project: writer.compose_project.clone().unwrap_or_default(),
        };
        v1::FoundData { source, is_shared, is_special, is_empty, writers: writers.map(writer).collect() }
    };
    Ok(v1::FindDataResponse { found: found.into_iter().map(to_wire).collect() })
}

fn volume(found: VolumeInUse) -> v1::Volume {
    let VolumeInUse { volume, containers, services, .. } = found;
    v1::Volume {
        id: volume.id,
        services,
        is_set_aside: is_set_aside(&volume.name),
        name: volume.name,
        driver: volume.driver,
        labels: volume.labels.into_iter().collect(),
        options: volume.options.into_iter().collect(),
        anonymous: volume.anonymous,
        mountpoint: volume.mountpoint.display().to_string(),
        created_at_ms: volume.created_at_ms,
        containers,
    }
}
