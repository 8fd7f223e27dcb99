//! The calls for a node whose answers some users may see only in part. The controller applies their restrictions itself,
//! so that these hold with an agent of any version.

use controller_api::redact;
use controller_base::caller::Caller;
use controller_core::{State, User};
use futures::TryStreamExt as _;
use proto::v1;
use proto::v1::node_control_client::NodeControlClient;
use tonic::body::Body;
use tonic::server::Grpc;
use tonic::transport::Channel;
use tonic::{Request, Status};
use tonic_prost::ProstCodec;
use tower::service_fn;

/// A call that cannot be passed on as it is.
pub(super) enum Restricted {
    Inspect,
    Logs { user: User, sees_env: bool },
}

impl Restricted {
    pub(super) fn of(path: &str, caller: &Caller, state: &State) -> Option<Self> {
        let user = caller.user(state)?;
        let sees_env = caller.sees_env(state);
        match path {
            "/roadstead.v1.NodeControl/InspectContainer" if !sees_env => Some(Self::Inspect),
            "/roadstead.v1.NodeControl/ContainerLogs" if !sees_env || !user.services.is_empty() => {
                Some(Self::Logs { user: user.clone(), sees_env })
            }
            _ => None,
        }
    }

    pub(super) async fn serve(self, channel: Channel, request: http::Request<Body>) -> http::Response<Body> {
        let node = NodeControlClient::new(channel);
        match self {
            Self::Inspect => {
                let call = service_fn(move |request| inspect(node.clone(), request));
                Grpc::new(ProstCodec::default()).unary(call, request).await
            }
            Self::Logs { user, sees_env } => {
                let call = service_fn(move |request| logs(node.clone(), user.clone(), sees_env, request));
                Grpc::new(ProstCodec::default()).server_streaming(call, request).await
            }
        }
    }
}

async fn inspect(
    mut node: NodeControlClient,
    request: Request<v1::InspectContainerRequest>,
) -> Result<tonic::Response<v1::InspectContainerResponse>, Status> {
    let mut answer = node.inspect_container(request.into_inner()).await?.into_inner();
    redact::json(&mut answer.json);
    Ok(answer.into())
}

async fn logs(
    mut node: NodeControlClient,
    user: User,
    sees_env: bool,
    request: Request<v1::ContainerLogsRequest>,
) -> Result<tonic::Response<tonic::codegen::BoxStream<v1::ContainerLogsResponse>>, Status> {
    let mut request = request.into_inner();
    if !user.services.is_empty() {
        let asked = v1::InspectContainerRequest { container: request.container, size: false };
        let found = node.inspect_container(asked).await?.into_inner().container.unwrap_or_default();
        // The container of a task is called SERVICE.SLOT.TASK.
        let service = found.name.split('.').next().filter(|_| !found.task_id.is_empty());
        if !service.is_some_and(|service| user.may_change(service)) {
            return Err(redact::logs_denied(&user).into());
        }
        request.container = found.id;
    }
    let lines = node.container_logs(request).await?.into_inner().map_ok(move |mut message| {
        message.line.iter_mut().filter(|_| !sees_env).for_each(redact::log_line);
        message
    });
    Ok(tonic::Response::new(Box::pin(lines)))
}
