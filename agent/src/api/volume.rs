//! The gRPC service `Volumes`.

use agent_engine::volume::VolumeConfig;
use agent_engine::{FoundData, VolumeInUse};
use agent_task::overlap::{Data, Writer};
use proto::v1;
use proto::v1::volumes_server::Volumes;
use tonic::{Request, Response, Status};

use super::{Api, traced};
use crate::error;
use crate::task::writers::writers;

/// Volumes and paths in one `FindData` request.
const MAX_SOURCES: usize = 10_000;

#[tonic::async_trait]
impl Volumes for Api {
    async fn create_volume(
        &self,
        request: Request<v1::CreateVolumeRequest>,
    ) -> Result<Response<v1::CreateVolumeResponse>, Status> {
        traced("CreateVolume", request, async |request| create(self, request).await).await
    }

    async fn list_volumes(
        &self,
        request: Request<v1::ListVolumesRequest>,
    ) -> Result<Response<v1::ListVolumesResponse>, Status> {
        traced("ListVolumes", request, async |_| {
            self.engine.volume_store().discover().await;
            let volumes = self.engine.volumes().into_iter().map(volume).collect();
            Ok(v1::ListVolumesResponse { volumes })
        })
        .await
    }

    async fn get_volume(
        &self,
        request: Request<v1::GetVolumeRequest>,
    ) -> Result<Response<v1::GetVolumeResponse>, Status> {
        traced("GetVolume", request, async |request| {
            let found = self.engine.volume(&request.name).map_err(|fault| error::engine(&fault))?;
            Ok(v1::GetVolumeResponse { volume: Some(volume(found)) })
        })
        .await
    }

    async fn remove_volume(
        &self,
        request: Request<v1::RemoveVolumeRequest>,
    ) -> Result<Response<v1::RemoveVolumeResponse>, Status> {
        traced("RemoveVolume", request, async |request| {
            let is_in_cluster = !self.link.borrow().node_id.is_empty();
            let released = self.volumes.release(&request.name, is_in_cluster).await;
            released.map_err(|fault| error::engine(&fault.into()))?;
            self.engine.remove_volume(&request.name).await.map_err(|fault| error::engine(&fault))?;
            Ok(v1::RemoveVolumeResponse {})
        })
        .await
    }

    async fn find_data(
        &self,
        request: Request<v1::FindDataRequest>,
    ) -> Result<Response<v1::FindDataResponse>, Status> {
        traced("FindData", request, async |request| find_data(self, request).await).await
    }

    async fn prune_volumes(
        &self,
        request: Request<v1::PruneVolumesRequest>,
    ) -> Result<Response<v1::PruneVolumesResponse>, Status> {
        traced("PruneVolumes", request, async |request| {
            let names =
                self.engine.prune_volumes(request.all).await.map_err(|fault| error::engine(&fault))?;
            Ok(v1::PruneVolumesResponse { names })
        })
        .await
    }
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
    let to_wire = |FoundData { source, is_shared, is_special }| {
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
        v1::FoundData { source, is_shared, is_special, writers: writers.map(writer).collect() }
    };
    Ok(v1::FindDataResponse { found: found.into_iter().map(to_wire).collect() })
}

fn volume(found: VolumeInUse) -> v1::Volume {
    let VolumeInUse { volume, containers } = found;
    v1::Volume {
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
