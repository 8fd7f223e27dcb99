//! The gRPC service `NodeControl` and those beside it: what this agent does on its own host. One
//! resource per file; here requests are only handed on, each within the trace of
//! its caller. Who may call is decided by `agent_identity::server`, before.
#![forbid(unsafe_code)]

mod attach;
mod container;
mod control;
mod event;
mod exec;
mod files;
mod filter;
mod image;
mod info;
mod inspect;
mod list;
mod log;
mod network;
mod node;
mod port;
mod push;
mod reach;
mod task_logs;
mod usage;
mod volume;
mod volume_files;

use agent_distribution::fetch::Fetcher;
use agent_engine::Engine;
use agent_node::link::Link;
use agent_node::shutdown::Shutdown;
use agent_node::telemetry::{record_failure, request_span};
use proto::v1::node_control_server::NodeControl;
use proto::{Reply, Responses, Streaming, v1};
use tokio::sync::watch;
use tonic::service::Routes;
use tonic::{Request, Response, Status};
use tracing::Instrument;

use self::reach::Reach;

/// Messages that may wait for a slow client before the source is paused.
const STREAM_QUEUE: usize = 16;

/// The service. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Api {
    /// The containers.
    pub engine: Engine,
    /// Image builds.
    pub builder: agent_build::Builder,
    /// Missing images.
    pub fetcher: Fetcher,
    /// The state of the session with the controller.
    pub link: watch::Receiver<Link>,
    /// Its part in cluster volumes.
    pub volumes: agent_cluster_volumes::ClusterVolumes,
    /// To end the agent.
    pub shutdown: Shutdown,
}

/// Runs one request in a span that belongs to its caller's trace.
async fn traced<Q, A>(
    name: &'static str,
    request: Request<Q>,
    answer: impl AsyncFnOnce(Q) -> Result<A, Status>,
) -> Reply<A> {
    let span = request_span(name, request.metadata());
    let answer = answer(request.into_inner()).instrument(span.clone()).await;
    answer.inspect_err(|status| record_failure(&span, status.message())).map(Response::new)
}

#[tonic::async_trait]
impl NodeControl for Api {
    async fn get_node(&self, request: Request<v1::GetNodeRequest>) -> Reply<v1::GetNodeResponse> {
        traced("GetNode", request, async |_| Ok(node::get(self))).await
    }

    async fn get_info(&self, request: Request<v1::GetInfoRequest>) -> Reply<v1::GetInfoResponse> {
        traced("GetInfo", request, async |_| info::get(self).await).await
    }

    async fn shutdown(&self, request: Request<v1::ShutdownRequest>) -> Reply<v1::ShutdownResponse> {
        traced("Shutdown", request, async |request| Ok(node::shutdown(self, request))).await
    }

    async fn pull_image(
        &self,
        request: Request<v1::PullImageRequest>,
    ) -> Reply<Responses<v1::PullImageResponse>> {
        traced("PullImage", request, async |request| image::pull(self, &request)).await
    }

    async fn list_images(&self, request: Request<v1::ListImagesRequest>) -> Reply<v1::ListImagesResponse> {
        traced("ListImages", request, async |request| image::list(self, request).await).await
    }

    async fn resolve_image(
        &self,
        request: Request<v1::ResolveImageRequest>,
    ) -> Reply<v1::ResolveImageResponse> {
        traced("ResolveImage", request, async |request| image::resolve(self, &request).await).await
    }

    async fn create_container(
        &self,
        request: Request<v1::CreateContainerRequest>,
    ) -> Reply<v1::CreateContainerResponse> {
        traced("CreateContainer", request, async |request| container::create(self, request).await).await
    }

    async fn start_container(
        &self,
        request: Request<v1::StartContainerRequest>,
    ) -> Reply<v1::StartContainerResponse> {
        traced("StartContainer", request, async |request| container::start(self, &request).await).await
    }

    async fn attach_container(
        &self,
        request: Request<Streaming<v1::AttachContainerRequest>>,
    ) -> Reply<Responses<v1::AttachContainerResponse>> {
        let is_local = attach::is_local(&request);
        let reach = Reach::of(&request);
        traced("AttachContainer", request, async |requests| {
            attach::attach(self, requests, is_local, reach).await
        })
        .await
    }

    async fn wait_container(
        &self,
        request: Request<v1::WaitContainerRequest>,
    ) -> Reply<v1::WaitContainerResponse> {
        traced("WaitContainer", request, async |request| container::wait(self, &request).await).await
    }

    async fn kill_container(
        &self,
        request: Request<v1::KillContainerRequest>,
    ) -> Reply<v1::KillContainerResponse> {
        traced("KillContainer", request, async |request| control::kill(self, &request).await).await
    }

    async fn stop_container(
        &self,
        request: Request<v1::StopContainerRequest>,
    ) -> Reply<v1::StopContainerResponse> {
        traced("StopContainer", request, async |request| control::stop(self, &request).await).await
    }

    async fn remove_container(
        &self,
        request: Request<v1::RemoveContainerRequest>,
    ) -> Reply<v1::RemoveContainerResponse> {
        traced("RemoveContainer", request, async |request| control::remove(self, &request).await).await
    }

    async fn list_containers(
        &self,
        request: Request<v1::ListContainersRequest>,
    ) -> Reply<v1::ListContainersResponse> {
        traced("ListContainers", request, async |request| list::list(self, request).await).await
    }

    async fn container_usage(
        &self,
        request: Request<v1::ContainerUsageRequest>,
    ) -> Reply<v1::ContainerUsageResponse> {
        traced("ContainerUsage", request, async |request| usage::one(self, &request).await).await
    }

    async fn list_container_usage(
        &self,
        request: Request<v1::ListContainerUsageRequest>,
    ) -> Reply<v1::ListContainerUsageResponse> {
        traced("ListContainerUsage", request, async |request| usage::list(self, &request).await).await
    }

    async fn restart_container(
        &self,
        request: Request<v1::RestartContainerRequest>,
    ) -> Reply<v1::RestartContainerResponse> {
        traced("RestartContainer", request, async |request| control::restart(self, &request).await).await
    }

    async fn pause_container(
        &self,
        request: Request<v1::PauseContainerRequest>,
    ) -> Reply<v1::PauseContainerResponse> {
        traced("PauseContainer", request, async |request| control::pause(self, &request).await).await
    }

    async fn unpause_container(
        &self,
        request: Request<v1::UnpauseContainerRequest>,
    ) -> Reply<v1::UnpauseContainerResponse> {
        traced("UnpauseContainer", request, async |request| control::unpause(self, &request).await).await
    }

    async fn rename_container(
        &self,
        request: Request<v1::RenameContainerRequest>,
    ) -> Reply<v1::RenameContainerResponse> {
        traced("RenameContainer", request, async |request| control::rename(self, &request).await).await
    }

    async fn update_container(
        &self,
        request: Request<v1::UpdateContainerRequest>,
    ) -> Reply<v1::UpdateContainerResponse> {
        traced("UpdateContainer", request, async |request| control::update(self, request).await).await
    }

    async fn prune_containers(
        &self,
        request: Request<v1::PruneContainersRequest>,
    ) -> Reply<v1::PruneContainersResponse> {
        traced("PruneContainers", request, async |request| control::prune(self, request).await).await
    }

    async fn inspect_container(
        &self,
        request: Request<v1::InspectContainerRequest>,
    ) -> Reply<v1::InspectContainerResponse> {
        traced("InspectContainer", request, async |request| inspect::inspect(self, &request).await).await
    }

    async fn top_container(
        &self,
        request: Request<v1::TopContainerRequest>,
    ) -> Reply<v1::TopContainerResponse> {
        traced("TopContainer", request, async |request| inspect::top(self, &request).await).await
    }

    async fn container_logs(
        &self,
        request: Request<v1::ContainerLogsRequest>,
    ) -> Reply<Responses<v1::ContainerLogsResponse>> {
        traced("ContainerLogs", request, async |request| log::read(self, &request)).await
    }
}

/// All services of a node.
pub fn services(api: &Api) -> Routes {
    let routes = proto::reflection::add_to(api.builder.routes(), v1::Daemon::Agent);
    proto::routes(
        proto::routes(routes, api.volumes.services()),
        [
            v1::node_control_server::service(api.clone()),
            v1::events_server::service(api.clone()),
            v1::task_logs_server::service(api.clone()),
            v1::exec_server::service(api.clone()),
            v1::container_files_server::service(api.clone()),
            v1::container_ports_server::service(api.clone()),
            v1::registries_server::service(api.clone()),
            v1::volumes_server::service(api.clone()),
            v1::volume_files_server::service(api.clone()),
            v1::networks_server::service(api.clone()),
            v1::images_server::service(api.clone()),
            v1::image_trust_server::service(api.clone()),
            v1::builds_server::service(api.clone()),
        ],
    )
}
