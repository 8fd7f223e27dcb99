//! The service ClusterStatus: how the cluster is, who is asking, and when to look again.

mod addresses;
mod alert;
mod event;
pub mod journal;
pub(crate) mod usage;

use std::collections::{BTreeMap, BTreeSet};

use controller_api::{convert, find};
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_consensus::store::settled;
use controller_core::access::{Action, Object};
use controller_core::health::Replicas;
use controller_core::{ADMIN, ServiceId, State, UserRole, recovery};
use controller_overlay::node_health;
use futures::StreamExt as _;
use proto::v1::cluster_status_server::ClusterStatus;
use proto::{Reply, Responses, v1};
use tonic::{Request, Response};

use crate::{Context, status};

#[tonic::async_trait]
impl ClusterStatus for Context {
    async fn get_status(&self, request: Request<v1::GetStatusRequest>) -> Reply<v1::GetStatusResponse> {
        let state = self.store.state();
        let caller = Caller::of(request.extensions())?;
        let visible = || {
            state
                .services()
                .filter(|service| caller.may(&state, Action::Read, &Object::service(&service.spec)))
        };
        let findings = status::findings(self);
        let of_type = |kind: &'static str| findings.iter().filter(move |finding| finding.object_type == kind);
        let troubled = of_type("service").filter(|finding| finding.severity() > v1::Severity::Info);
        let troubled: BTreeSet<&str> = troubled.map(|finding| finding.object.as_str()).collect();
        let standing = visible().filter(|service| !service.spec.mode.is_job());
        let unheard = Unheard::of(&state);
        let mut running = 0;
        let mut wanted = 0;
        for service in standing {
            let replicas = Replicas::of(&state, service);
            running += replicas.running().saturating_sub(unheard.tasks_of(&service.id));
            wanted += replicas.wanted();
        }

        let is_stale = self.store.status().leader.is_none();
        let controllers = state.controllers().count();
        let reachable = if is_stale { 1 } else { controllers.saturating_sub(of_type("controller").count()) };
        let healthy = visible()
            .filter(|service| {
                !troubled.contains(service.spec.name.as_str()) && unheard.tasks_of(&service.id) == 0
            })
            .count();
        let ready = state.nodes().filter(|node| node.is_ready()).count() - unheard.nodes;

        Ok(Response::new(v1::GetStatusResponse {
            now_ms: clock().0,
            controllers: Some(tally(reachable, controllers)),
            nodes: Some(tally(ready, state.nodes().count())),
            services: Some(tally(healthy, visible().count())),
            tasks: Some(tally(running, wanted)),
            is_stale,
            findings,
        }))
    }

    async fn get_node_health(
        &self,
        request: Request<v1::GetNodeHealthRequest>,
    ) -> Reply<v1::GetNodeHealthResponse> {
        let v1::GetNodeHealthRequest { node, wait } = request.into_inner();
        let id = find::node(&self.store.state(), &node)?.id;
        Ok(Response::new(node_health::describe(&self.store, &self.observations, id, wait).await))
    }

    async fn explain_addresses(
        &self,
        request: Request<v1::ExplainAddressesRequest>,
    ) -> Reply<v1::ExplainAddressesResponse> {
        let services = request.into_inner().services.into_iter().collect();
        Ok(Response::new(addresses::explain(self, &services).await))
    }

    async fn get_caller(&self, request: Request<v1::GetCallerRequest>) -> Reply<v1::GetCallerResponse> {
        let caller = Caller::of(request.extensions())?;
        let state = self.store.state();
        let built_in = v1::User {
            id: ADMIN.to_owned(),
            name: ADMIN.to_owned(),
            role: UserRole::Admin.to_string(),
            tenancy: Some(v1::Tenancy::default()),
            ..v1::User::default()
        };
        let user = caller.user(&state).map_or(built_in, |user| convert::user::to_wire(&state, user));
        Ok(Response::new(v1::GetCallerResponse { user: Some(user) }))
    }

    async fn watch_changes(
        &self,
        _: Request<v1::WatchChangesRequest>,
    ) -> Reply<Responses<v1::WatchChangesResponse>> {
        let Context { store, closing, .. } = self.clone();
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
    ) -> Reply<Responses<v1::FollowClusterEventsResponse>> {
        let caller = Caller::of(request.extensions())?;
        Ok(Response::new(event::follow(self, caller, request.into_inner())?))
    }
}

/// What is up only according to a restored State, because its node has not answered since.
#[derive(Default)]
struct Unheard {
    nodes: usize,
    tasks: BTreeMap<ServiceId, usize>,
}

impl Unheard {
    fn of(state: &State) -> Self {
        let mut unheard = Self::default();
        for node in recovery::awaited(state).filter(|node| node.is_ready()) {
            unheard.nodes += 1;
            for task in state.tasks_on_node(&node.id).filter(|task| task.takes_connections()) {
                *unheard.tasks.entry(task.service).or_default() += 1;
            }
        }
        unheard
    }

    fn tasks_of(&self, service: &ServiceId) -> usize {
        self.tasks.get(service).copied().unwrap_or_default()
    }
}

fn tally(healthy: usize, total: usize) -> v1::Tally {
    v1::Tally { healthy: healthy.try_into().unwrap_or(u32::MAX), total: total.try_into().unwrap_or(u32::MAX) }
}
