//! What a page is rendered from: its address, the user, the cluster's health, and the calls that several pages make.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use http::HeaderValue;
use maud::Html;
use parking_lot::Mutex;
use proto::v1::cluster_status_client::ClusterStatusClient;
use proto::v1::cluster_volumes_client::ClusterVolumesClient;
use proto::v1::control_client::ControlClient;
use proto::v1::node_control_client::NodeControlClient;
use proto::v1::routes_client::RoutesClient;
use proto::v1::stacks_client::StacksClient;
use proto::v1::steer_client::SteerClient;
use proto::v1::usage_client::UsageClient;
use proto::v1::{self, UsageKind};
use tokio::time::Instant;
use tonic::{Code, Status};
use views::backup::Scope;

use crate::url::Url;
use crate::{Connection, Result, Transport, format};

/// A list of ten thousand tasks is larger than tonic's 4 MB.
const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// What an open page keeps from one rendering to the next.
#[derive(Default)]
pub(crate) struct Memory {
    /// The last usage of containers by ID, to compute their CPU from the next one.
    pub(crate) samples: Mutex<HashMap<String, v1::ContainerUsageResponse>>,
    cached: Mutex<Option<Cached>>,
}

struct Cached {
    version: u64,
    at: Instant,
    content: Result<Html>,
}

pub(crate) struct View {
    pub(crate) connection: Connection,
    pub(crate) url: Url,
    /// Allows stale reads while there is no leader.
    pub(crate) cluster: Transport,
    pub(crate) status: Result<v1::GetStatusResponse>,
    /// `None` without a cluster, and with a controller too old to say.
    pub(crate) user: Option<v1::User>,
    pub(crate) now_ms: u64,
    pub(crate) memory: Arc<Memory>,
}

/// The latest figures of objects, by name.
pub(crate) struct Usage(HashMap<String, v1::UsageFigures>);

impl Usage {
    pub(crate) fn of(&self, name: &str) -> v1::UsageFigures {
        self.0.get(name).copied().unwrap_or_default()
    }
}

/// Whether a failure says nothing about the object that was asked for, and may pass by itself.
pub(crate) fn is_outage(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::Unavailable | Code::DeadlineExceeded | Code::Unknown | Code::Cancelled | Code::Internal
    )
}

/// For a call that a page can do without: what the user may not see counts as empty.
pub(crate) fn if_allowed<T: Default>(result: Result<T>) -> Result<T> {
    result.or_else(
        |status| if status.code() == Code::PermissionDenied { Ok(T::default()) } else { Err(status) },
    )
}

/// Whether a service is among those that the user is restricted to, if to any.
pub(crate) fn has_service(user: &v1::User, name: &str) -> bool {
    user.services.is_empty()
        || user.services.iter().any(|service| container_spec::pattern::matches(service, name))
}

impl View {
    pub(crate) async fn load(connection: Connection, url: Url, memory: Arc<Memory>) -> Self {
        let absent = || Transport::failing(Status::not_found("this host is in no cluster that ctl knows"));
        let current = connection.cluster.clone().unwrap_or_else(absent);
        let stale = current.clone().with("roadstead-stale", HeaderValue::from_static("true"));
        let status = ClusterStatusClient::new(current.clone()).get_status(v1::GetStatusRequest {}).await;
        let status = status.map(tonic::Response::into_inner);
        let cluster = match &status {
            Ok(status) if status.is_stale => stale,
            // Each further call would wait for its own timeout.
            Err(status) if is_outage(status) => Transport::failing(status.clone()),
            _ => current,
        };
        let caller = ClusterStatusClient::new(cluster.clone()).get_caller(v1::GetCallerRequest {}).await;
        let user = caller.ok().and_then(|caller| caller.into_inner().user);
        let now_ms = status.as_ref().map_or_else(|_| wall_clock::now_ms(), |status| status.now_ms);
        Self { connection, url, cluster, status, user, now_ms, memory }
    }

    /// The one part of a page that costs too much to render after each change. An open page keeps it for `max_age`,
    /// while `version` stays the same.
    pub(crate) async fn cached(
        &self,
        version: u64,
        max_age: Duration,
        render: impl Future<Output = Result<Html>>,
    ) -> Result<Html> {
        if let Some(kept) = &*self.memory.cached.lock()
            && kept.version == version
            && kept.at.elapsed() < max_age
        {
            return kept.content.clone();
        }
        let content = render.await;
        *self.memory.cached.lock() = Some(Cached { version, at: Instant::now(), content: content.clone() });
        content
    }

    pub(crate) fn is_stale(&self) -> bool {
        self.status.as_ref().is_ok_and(|status| status.is_stale)
    }

    /// Whether the user is restricted to some stacks.
    pub(crate) fn is_of_team(&self) -> bool {
        self.user.as_ref().is_some_and(|user| views::user::stacks(user).is_some())
    }

    pub(crate) fn findings(&self) -> &[v1::Finding] {
        self.status.as_ref().map_or(&[], |status| &status.findings)
    }

    /// The command line of `ctl` with these arguments.
    pub(crate) fn ctl(&self, arguments: &[&str]) -> String {
        format!("{} {}", self.connection.ctl, format::shell(arguments))
    }

    /// The same for a command that acts on one host.
    pub(crate) fn ctl_on(&self, node: &str, command: &[&str], arguments: &[&str]) -> String {
        let flag: &[&str] = if node.is_empty() { &[] } else { &["--node", node] };
        self.ctl(&[command, flag, arguments].concat())
    }

    /// The agent of a node; for an empty name, the one that is reached directly.
    pub(crate) fn agent(&self, node: &str) -> Transport {
        match (&self.connection.engine, HeaderValue::from_str(node)) {
            (Some(engine), _) if node.is_empty() => engine.transport.clone(),
            (_, Ok(node)) if !node.is_empty() => self.cluster.clone().with("roadstead-node", node),
            _ => Transport::failing(Status::not_found(format!("there is no node {node:?}"))),
        }
    }

    pub(crate) fn node_control(&self, node: &str) -> NodeControlClient {
        NodeControlClient::new(self.agent(node)).max_decoding_message_size(MAX_RESPONSE_BYTES)
    }

    pub(crate) fn control(&self) -> ControlClient {
        ControlClient::new(self.cluster.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES)
    }

    pub(crate) fn steer(&self) -> SteerClient {
        SteerClient::new(self.cluster.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES)
    }

    pub(crate) fn stacks(&self) -> StacksClient {
        StacksClient::new(self.cluster.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES)
    }

    pub(crate) fn git(&self) -> v1::git_client::GitClient {
        v1::git_client::GitClient::new(self.cluster.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES)
    }

    pub(crate) async fn services(&self) -> Result<Vec<v1::Service>> {
        Ok(self.control().list_services(v1::ListServicesRequest {}).await?.into_inner().services)
    }

    pub(crate) async fn service(&self, name: &str) -> Result<v1::Service> {
        let request = v1::GetServiceRequest { service: name.to_owned() };
        Ok(self.control().get_service(request).await?.into_inner().service.unwrap_or_default())
    }

    pub(crate) async fn revisions(&self, service: &str) -> Result<Vec<v1::Revision>> {
        let request = v1::ListRevisionsRequest { service: service.to_owned() };
        Ok(self.steer().list_revisions(request).await?.into_inner().revisions)
    }

    pub(crate) async fn nodes(&self) -> Result<Vec<v1::Node>> {
        let mut nodes = self.control().list_nodes(v1::ListNodesRequest::default()).await?.into_inner().nodes;
        nodes.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(nodes)
    }

    pub(crate) async fn node(&self, name: &str) -> Result<v1::Node> {
        let node = self.nodes().await?.into_iter().find(|node| node.name == name || node.id == name);
        node.ok_or_else(|| Status::not_found(format!("there is no node {name}")))
    }

    pub(crate) async fn tasks(&self, request: v1::ListTasksRequest) -> Result<Vec<v1::Task>> {
        Ok(self.control().list_tasks(request).await?.into_inner().tasks)
    }

    pub(crate) async fn routes(&self) -> Result<Vec<v1::RouteStatus>> {
        let mut client =
            RoutesClient::new(self.cluster.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES);
        Ok(client.list_routes(v1::ListRoutesRequest::default()).await?.into_inner().routes)
    }

    /// The volumes that the cluster manages.
    pub(crate) async fn volumes(&self) -> Result<Vec<v1::ClusterVolume>> {
        let mut client =
            ClusterVolumesClient::new(self.cluster.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES);
        Ok(client
            .list_cluster_volumes(v1::ListClusterVolumesRequest { with_plain: true })
            .await?
            .into_inner()
            .volumes)
    }

    /// The volumes of the cluster, of a stack, or one volume.
    pub(crate) async fn volumes_in(&self, scope: &Scope) -> Result<Vec<v1::ClusterVolume>> {
        let mut records = Vec::new();
        if matches!(scope, Scope::Stack(_)) {
            let request = v1::ListStackVolumesRequest::default();
            records = self.stacks().list_stack_volumes(request).await?.into_inner().volumes;
        }

        let mut volumes = self.volumes().await?;
        volumes.retain(|volume| scope.contains(volume, &records));
        Ok(volumes)
    }

    pub(crate) async fn volume(&self, name: &str) -> Result<v1::ClusterVolume> {
        let volume = self.volumes().await?.into_iter().find(|volume| volume.name == name);
        volume.ok_or_else(|| Status::not_found(format!("the cluster has no volume {name}")))
    }

    pub(crate) async fn container(&self, node: &str, name: &str) -> Result<v1::InspectContainerResponse> {
        let request = v1::InspectContainerRequest { container: name.to_owned(), size: false };
        Ok(self.node_control(node).inspect_container(request).await?.into_inner())
    }

    /// If the call fails no figure is known, which tables show as such.
    pub(crate) async fn usage(&self, kind: UsageKind) -> Usage {
        let request = v1::ListUsageRequest { kind: kind.into(), service: String::new() };
        let response = UsageClient::new(self.cluster.clone()).list_usage(request).await;
        let usages = response.map(|response| response.into_inner().usages).unwrap_or_default();
        Usage(usages.into_iter().map(|usage| (usage.name, usage.figures.unwrap_or_default())).collect())
    }

    pub(crate) async fn history(
        &self,
        request: v1::GetUsageHistoryRequest,
    ) -> Result<v1::GetUsageHistoryResponse> {
        if request.names.is_empty() {
            // The controller would answer with all objects.
            return Ok(v1::GetUsageHistoryResponse::default());
        }
        let mut client = UsageClient::new(self.cluster.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES);
        Ok(client.get_usage_history(request).await?.into_inner())
    }

    /// Past events, the newest first.
    pub(crate) async fn events(
        &self,
        request: v1::FollowClusterEventsRequest,
    ) -> Result<Vec<v1::ClusterEvent>> {
        let mut client = ClusterStatusClient::new(self.cluster.clone());
        let mut stream = client.follow_cluster_events(request).await?.into_inner();
        let mut events = Vec::new();
        while let Some(response) = stream.message().await? {
            events.extend(response.events);
        }
        events.reverse();
        Ok(events)
    }
}
