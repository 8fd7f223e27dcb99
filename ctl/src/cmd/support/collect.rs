//! Asks the controllers and the agents. Each part fails by itself, and none needs a leader.

use std::time::Duration;

use ctl_client::Target;
use ctl_client::connect::{Control, Controllers, MAX_MESSAGE_BYTES, Node, Stacks};
use ctl_client::events::ClusterEvents;
use futures::future::{LocalBoxFuture, join_all};
use futures::{FutureExt, StreamExt};
use proto::v1;
use proto::v1::cluster_volumes_client::ClusterVolumesClient;
use proto::v1::events_client::EventsClient;
use proto::v1::follow_events_response::Message;
use proto::v1::routes_client::RoutesClient;
use proto::v1::volumes_client::VolumesClient;
use serde_json::Value;

use super::{Content, Parts, fields};
use crate::error::{CommandError, Kind};
use crate::output::time;

/// Longer than a call is retried for, so that the controller's own reason is the one reported.
const TIMEOUT: Duration = Duration::from_secs(20);
const MAX_EVENTS: u32 = 10_000;
const MAX_CONCURRENT_NODES: usize = 32;

pub(super) async fn in_time<T>(
    call: impl Future<Output = Result<T, CommandError>>,
) -> Result<T, CommandError> {
    let late =
        |_| CommandError::new(Kind::Unavailable, format!("no answer within {} seconds", TIMEOUT.as_secs()));
    tokio::time::timeout(TIMEOUT, Box::pin(call)).await.map_err(late)?
}

/// A file of objects that is being collected.
type Pending<'a> = LocalBoxFuture<'a, (String, Result<Content, CommandError>)>;

fn part<'a>(path: &str, call: impl Future<Output = Result<Value, CommandError>> + 'a) -> Pending<'a> {
    let path = format!("{path}.json");
    async { (path, in_time(call).await.map(Content::Objects)) }.boxed_local()
}

/// The objects of the cluster, and of each node's agent.
pub(super) async fn cluster(target: &Target) -> Parts {
    let target = &Target { stale: true, ..target.clone() };
    let channel = match in_time(target.cluster()).await {
        Ok(channel) => channel,
        Err(error) => return [("cluster".to_owned(), Err(error))].into(),
    };
    let control = || Control::new(channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES);
    let stacks = || Stacks::new(channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES);
    let mut nodes = Vec::new();
    let pending = [
        part("cluster/info", async {
            Ok(fields::cluster(control().get_cluster(v1::GetClusterRequest {}).await?.get_ref()))
        }),
        part("cluster/status", async {
            Ok(fields::status(target.status().await?.get_status(v1::GetStatusRequest {}).await?.get_ref()))
        }),
        part("cluster/events", cluster_events(target)),
        part("cluster/controllers", async {
            let answer =
                Controllers::new(channel.clone()).list_controllers(v1::ListControllersRequest {}).await?;
            Ok(answer.get_ref().controllers.iter().map(fields::controller).collect())
        }),
        part("cluster/nodes", async {
            nodes = control().list_nodes(v1::ListNodesRequest::default()).await?.into_inner().nodes;
            Ok(nodes.iter().map(fields::node).collect())
        }),
        part("cluster/services", async {
            let answer = control().list_services(v1::ListServicesRequest {}).await?;
            Ok(answer.get_ref().services.iter().map(fields::service).collect())
        }),
        part("cluster/tasks", async {
            let answer = control().list_tasks(v1::ListTasksRequest::default()).await?;
            Ok(answer.get_ref().tasks.iter().map(fields::task).collect())
        }),
        part("cluster/stacks", async {
            let answer = stacks().list_stacks(v1::ListStacksRequest {}).await?;
            Ok(answer.get_ref().stacks.iter().map(fields::stack).collect())
        }),
        part("cluster/routes", async {
            let answer =
                RoutesClient::new(channel.clone()).list_routes(v1::ListRoutesRequest::default()).await?;
            Ok(answer.get_ref().routes.iter().map(fields::route).collect())
        }),
        part("cluster/volumes", async {
            let mut client = ClusterVolumesClient::new(channel.clone());
            let answer =
                client.list_cluster_volumes(v1::ListClusterVolumesRequest { with_plain: true }).await?;
            Ok(answer.get_ref().volumes.iter().map(fields::cluster_volume).collect())
        }),
    ];
    let mut parts: Parts = join_all(pending).await.into_iter().collect();
    let hosts = futures::stream::iter(nodes).map(|node| async move {
        let name = node.name.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
        host(&target.on_node(&node.id), &format!("nodes/{}-{name}", node.number)).await
    });
    parts.extend(hosts.buffer_unordered(MAX_CONCURRENT_NODES).concat().await);
    parts
}

async fn cluster_events(target: &Target) -> Result<Value, CommandError> {
    let request = v1::FollowClusterEventsRequest { tail: Some(MAX_EVENTS), ..Default::default() };
    let mut stream = ClusterEvents::new(target.clone(), request);
    let mut events = Vec::new();
    while let Some(batch) = stream.next_batch().await? {
        events.extend(batch.iter().map(fields::cluster_event));
    }
    Ok(events.into())
}

/// What one agent knows, as files in `directory`.
pub(super) async fn host(target: &Target, directory: &str) -> Parts {
    let reached = in_time(async {
        let channel = target.host().await?;
        let info = Node::new(channel.clone()).get_info(v1::GetInfoRequest {}).await?.into_inner();
        Ok((channel, info))
    });
    let (channel, info) = match reached.await {
        Ok(reached) => reached,
        Err(error) => return [(directory.to_owned(), Err(error))].into(),
    };
    let pending = [
        part(&format!("{directory}/containers"), async {
            let mut client = Node::new(channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES);
            let answer =
                client.list_containers(v1::ListContainersRequest { all: true, ..Default::default() }).await?;
            Ok(answer.get_ref().containers.iter().map(fields::container).collect())
        }),
        part(&format!("{directory}/volumes"), async {
            let answer = VolumesClient::new(channel.clone()).list_volumes(v1::ListVolumesRequest {}).await?;
            Ok(answer.get_ref().volumes.iter().map(fields::volume).collect())
        }),
        part(&format!("{directory}/events"), async {
            let until_ns = Some(time::now_ms().saturating_mul(1_000_000));
            let request = v1::FollowEventsRequest { since_ns: Some(1), until_ns, filters: Vec::new() };
            let mut stream = EventsClient::new(channel.clone()).follow_events(request).await?.into_inner();
            let mut events = Vec::new();
            while let Some(response) = stream.message().await? {
                if let Some(Message::Event(event)) = response.message {
                    events.push(fields::host_event(&event));
                }
            }
            Ok(events.into())
        }),
    ];
    let mut parts: Parts = join_all(pending).await.into_iter().collect();
    // These errors quote from files.
    let info = v1::GetInfoResponse {
        cdi_failures: vec![super::redact::HIDDEN.to_owned(); info.cdi_failures.len()],
        ..info
    };
    parts.insert(format!("{directory}/info.json"), Ok(Content::HostInfo(crate::cmd::info::json(info))));
    parts
}
