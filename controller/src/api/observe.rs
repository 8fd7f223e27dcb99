//! The service ClusterStatus: how the cluster is, who is asking, and when to look again.

mod addresses;
mod alert;
mod event;

use std::collections::BTreeSet;

use controller_core::health::Replicas;
use controller_core::{ADMIN, UserRole};
use futures::StreamExt as _;
use futures::stream::BoxStream;
use proto::v1;
use proto::v1::alerts_server::AlertsServer;
use proto::v1::cluster_status_server::{ClusterStatus, ClusterStatusServer};
use proto::v1::event_feed_server::EventFeedServer;
use tonic::service::Routes;
use tonic::{Request, Response, Status};

use super::Answers;
use crate::caller::Caller;
use crate::clock::clock;
use crate::context::Context;
use crate::status;
use crate::store::settled;

/// Serves ClusterStatus, EventFeed and Alerts.
#[derive(Clone, Debug)]
struct ObserveApi(Context);

/// Adds the three services to `routes`.
pub(crate) fn add_to(routes: Routes, context: &Context) -> Routes {
    let api = ObserveApi(context.clone());
    routes
        .add_service(ClusterStatusServer::new(api.clone()))
        .add_service(EventFeedServer::new(api.clone()))
        .add_service(AlertsServer::new(api))
}

#[tonic::async_trait]
impl ClusterStatus for ObserveApi {
    type WatchChangesStream = BoxStream<'static, Result<v1::WatchChangesResponse, Status>>;
    type FollowClusterEventsStream = Answers<v1::FollowClusterEventsResponse>;

    async fn get_status(
        &self,
        _: Request<v1::GetStatusRequest>,
    ) -> Result<Response<v1::GetStatusResponse>, Status> {
        let state = self.0.store.state();
        let findings = status::findings(&self.0);
        let of_type = |kind: &'static str| findings.iter().filter(move |finding| finding.object_type == kind);
        let troubled = of_type("service").filter(|finding| finding.severity() > v1::Severity::Info);
        let troubled: BTreeSet<&str> = troubled.map(|finding| finding.object.as_str()).collect();
        let standing = state.services().filter(|service| !service.spec.mode.is_job());
        let replicas: Vec<Replicas<'_>> = standing.map(|service| Replicas::of(&state, service)).collect();
        let is_stale = self.0.store.status().leader.is_none();
        let controllers = state.controllers().count();
        let reachable = if is_stale { 1 } else { controllers.saturating_sub(of_type("controller").count()) };
        let services = state.services().count();
        Ok(Response::new(v1::GetStatusResponse {
            now_ms: clock().0,
            controllers: Some(tally(reachable, controllers)),
            nodes: Some(tally(state.nodes().filter(|node| node.is_ready()).count(), state.nodes().count())),
            services: Some(tally(services.saturating_sub(troubled.len()), services)),
            tasks: Some(tally(
                replicas.iter().map(Replicas::running).sum(),
                replicas.iter().map(Replicas::wanted).sum(),
            )),
            is_stale,
            findings,
        }))
    }

    async fn get_node_health(
        &self,
        request: Request<v1::GetNodeHealthRequest>,
    ) -> Result<Response<v1::GetNodeHealthResponse>, Status> {
        let v1::GetNodeHealthRequest { node, wait } = request.into_inner();
        let id = super::node::find(&self.0.store.state(), &node)?.id;
        Ok(Response::new(crate::node_health::describe(&self.0, id, wait).await))
    }

    async fn explain_addresses(
        &self,
        request: Request<v1::ExplainAddressesRequest>,
    ) -> Result<Response<v1::ExplainAddressesResponse>, Status> {
        let warnings =
            addresses::explain(&self.0, &request.into_inner().services.into_iter().collect()).await;
        Ok(Response::new(v1::ExplainAddressesResponse { warnings }))
    }

    async fn get_caller(
        &self,
        request: Request<v1::GetCallerRequest>,
    ) -> Result<Response<v1::GetCallerResponse>, Status> {
        let caller = Caller::of(request.extensions())?;
        let state = self.0.store.state();
        let known = caller.user(&state);
        let user = v1::User {
            id: caller.id().to_owned(),
            name: known.map_or(ADMIN, |user| &user.name).to_owned(),
            role: known.map_or(UserRole::Admin, |user| user.role).to_string(),
            services: known.map(|user| user.services.clone()).unwrap_or_default(),
            allowed: known.map(|user| user.allowed.clone()).unwrap_or_default(),
            ..v1::User::default()
        };
        Ok(Response::new(v1::GetCallerResponse { user: Some(user) }))
    }

    async fn watch_changes(
        &self,
        _: Request<v1::WatchChangesRequest>,
    ) -> Result<Response<Self::WatchChangesStream>, Status> {
        let Context { store, closing, .. } = self.0.clone();
        let later = futures::stream::unfold(store.changes(), |mut changes| async {
            settled(&mut changes).await.ok()?;
            changes.mark_unchanged();
            Some(((), changes))
        });
        let changes =
            futures::stream::iter([()]).chain(later).take_until(async move { closing.closed().await });
        let versions =
            changes.map(move |()| Ok(v1::WatchChangesResponse { version: store.state().version() }));
        Ok(Response::new(versions.boxed()))
    }

    async fn follow_cluster_events(
        &self,
        request: Request<v1::FollowClusterEventsRequest>,
    ) -> Result<Response<Self::FollowClusterEventsStream>, Status> {
        let caller = Caller::of(request.extensions())?;
        Ok(Response::new(event::follow(&self.0, caller, request.into_inner())?))
    }
}

fn tally(healthy: usize, total: usize) -> v1::Tally {
    v1::Tally { healthy: healthy.try_into().unwrap_or(u32::MAX), total: total.try_into().unwrap_or(u32::MAX) }
}
