//! The gRPC service `Control`. Its calls belong to several features, so each is handed to its own from here.

use controller_base::caller::Caller;
use controller_membership::api::{cluster, node, token};
use controller_monitoring::api::journal;
use controller_overlay::api;
use controller_services::api::{log, service, task, watch};
use proto::v1::control_server::Control;
use proto::{Reply, Responses, v1};
use tonic::{Request, Response};
pub(crate) struct ControlApi {
    pub(crate) membership: controller_membership::Context,
    pub(crate) monitoring: controller_monitoring::Context,
    pub(crate) overlay: controller_overlay::Context,
    pub(crate) services: controller_services::Context,
}

#[tonic::async_trait]
impl Control for ControlApi {
    async fn get_cluster(&self, _: Request<v1::GetClusterRequest>) -> Reply<v1::GetClusterResponse> {
        Ok(Response::new(cluster::get(&self.membership)))
    }

    async fn create_join_token(
        &self,
        request: Request<v1::CreateJoinTokenRequest>,
    ) -> Reply<v1::CreateJoinTokenResponse> {
        let caller = Caller::of(request.extensions())?;
        Ok(Response::new(token::create(&self.membership, &caller, request.into_inner()).await?))
    }

    async fn create_service(
        &self,
        request: Request<v1::CreateServiceRequest>,
    ) -> Reply<v1::CreateServiceResponse> {
        let caller = Caller::of(request.extensions())?;
        Ok(Response::new(service::create(&self.services, &caller, request.into_inner()).await?))
    }

    async fn update_service(
        &self,
        request: Request<v1::UpdateServiceRequest>,
    ) -> Reply<v1::UpdateServiceResponse> {
        let caller = Caller::of(request.extensions())?;
        Ok(Response::new(Box::pin(service::update(&self.services, &caller, request.into_inner())).await?))
    }

    async fn remove_service(
        &self,
        request: Request<v1::RemoveServiceRequest>,
    ) -> Reply<v1::RemoveServiceResponse> {
        let caller = Caller::of(request.extensions())?;
        Ok(Response::new(service::remove(&self.services, &caller, &request.into_inner()).await?))
    }

    async fn get_service(&self, request: Request<v1::GetServiceRequest>) -> Reply<v1::GetServiceResponse> {
        let caller = Caller::of(request.extensions())?;
        Ok(Response::new(service::get(&self.services, &caller, &request.into_inner())?))
    }

    async fn list_services(
        &self,
        request: Request<v1::ListServicesRequest>,
    ) -> Reply<v1::ListServicesResponse> {
        Ok(Response::new(service::list(&self.services, &Caller::of(request.extensions())?)))
    }

    async fn watch_service(
        &self,
        request: Request<v1::WatchServiceRequest>,
    ) -> Reply<Responses<v1::WatchServiceResponse>> {
        let caller = Caller::of(request.extensions())?;
        Ok(Response::new(watch::open(&self.services, &caller, &request.into_inner())?))
    }

    async fn watch_events(
        &self,
        request: Request<v1::WatchEventsRequest>,
    ) -> Reply<Responses<v1::WatchEventsResponse>> {
        Ok(Response::new(journal::open(&self.monitoring, request.into_inner())))
    }

    async fn service_logs(
        &self,
        request: Request<v1::ServiceLogsRequest>,
    ) -> Reply<Responses<v1::ServiceLogsResponse>> {
        let caller = Caller::of(request.extensions())?;
        Ok(Response::new(log::open(&self.services, caller, request.into_inner()).await?))
    }

    async fn create_network(
        &self,
        request: Request<v1::CreateNetworkRequest>,
    ) -> Reply<v1::CreateNetworkResponse> {
        let caller = Caller::of(request.extensions())?;
        Ok(Response::new(api::create(&self.overlay, &caller, request.into_inner()).await?))
    }

    async fn list_networks(
        &self,
        request: Request<v1::ListNetworksRequest>,
    ) -> Reply<v1::ListNetworksResponse> {
        Ok(Response::new(api::list(&self.overlay, &request.into_inner())))
    }

    async fn get_network(&self, request: Request<v1::GetNetworkRequest>) -> Reply<v1::GetNetworkResponse> {
        Ok(Response::new(api::get(&self.overlay, &request.into_inner())?))
    }

    async fn remove_network(
        &self,
        request: Request<v1::RemoveNetworkRequest>,
    ) -> Reply<v1::RemoveNetworkResponse> {
        let caller = Caller::of(request.extensions())?;
        Ok(Response::new(api::remove(&self.overlay, &caller, &request.into_inner()).await?))
    }

    async fn list_tasks(&self, request: Request<v1::ListTasksRequest>) -> Reply<v1::ListTasksResponse> {
        Ok(Response::new(task::list(&self.services, &request.into_inner())?))
    }

    async fn list_nodes(&self, request: Request<v1::ListNodesRequest>) -> Reply<v1::ListNodesResponse> {
        Ok(Response::new(node::list(&self.membership, &request.get_ref().constraints)))
    }
}
