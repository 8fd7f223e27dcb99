//! The guards of calls about the containers and images of a node. A container belongs to its task's service.

use bytes::Bytes;
use container_spec::image;
use controller_api::access::require;
use controller_api::error::ApiError;
use controller_api::redact;
use controller_core::STACK_LABEL;
use controller_core::access::Action::{self, Exec, Read, ReadEnv, ReadLogs};
use controller_core::access::{Kind, Object, may};
use proto::rpc::Payload as _;
use proto::rules::Rpc;
use proto::v1;
use proto::v1::node_control_client::NodeControlClient;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::guard::{Checked, Guard, Scope, check, container, filter, retain};

pub(super) fn guard(call: &str) -> Option<Guard> {
    Some(match call {
        "Exec/Start" => container::<v1::StartExecRequest>(Exec, |it| Some(&mut it.spec.as_mut()?.container)),
        "Exec/Session" => container::<v1::ExecSessionRequest>(Exec, |it| match it.message.as_mut()? {
            v1::exec_session_request::Message::Start(spec) => Some(&mut spec.container),
            _ => None,
        }),
        // To signal or attach to an exec takes its whole random ID, which only those learn who may enter its container.
        "Exec/Kill" => Guard::default(),
        "NodeControl/AttachContainer" => {
            container::<v1::AttachContainerRequest>(Exec, |it| match it.message.as_mut()? {
                v1::attach_container_request::Message::Open(open) => Some(&mut open.container),
                _ => None,
            })
        }
        "ContainerFiles/WriteFiles" => {
            container::<v1::WriteFilesRequest>(Exec, |it| match it.message.as_mut()? {
                v1::write_files_request::Message::Open(open) => Some(&mut open.container),
                _ => None,
            })
        }
        "ContainerFiles/ReadFiles" => container::<v1::ReadFilesRequest>(Exec, |it| Some(&mut it.container)),
        "ContainerFiles/ExportContainer" => {
            container::<v1::ExportContainerRequest>(Exec, |it| Some(&mut it.container))
        }
        "ContainerFiles/StatFile" => container::<v1::StatFileRequest>(ReadLogs, |it| Some(&mut it.container)),
        "ContainerFiles/ListChanges" => {
            container::<v1::ListChangesRequest>(ReadLogs, |it| Some(&mut it.container))
        }
        "ContainerPorts/ListListeners" => {
            container::<v1::ListListenersRequest>(Read, |it| Some(&mut it.container))
        }
        "NodeControl/WaitContainer" => {
            container::<v1::WaitContainerRequest>(Read, |it| Some(&mut it.container))
        }
        "NodeControl/TopContainer" => {
            container::<v1::TopContainerRequest>(ReadLogs, |it| Some(&mut it.container))
        }
        "NodeControl/ContainerUsage" => {
            container::<v1::ContainerUsageRequest>(Read, |it| Some(&mut it.container))
        }
        "NodeControl/InspectContainer" => {
            container::<v1::InspectContainerRequest>(Read, |it| Some(&mut it.container))
                .filter(inspected)
                .hiding_values()
        }
        "NodeControl/ContainerLogs" => {
            container::<v1::ContainerLogsRequest>(ReadLogs, |it| Some(&mut it.container))
                .filter(log_line)
                .hiding_values()
        }
        "NodeControl/ListContainers" => filter::<v1::ListContainersResponse>(|scope, it| {
            it.containers.retain(|container| may(scope.user, Read, &owner(scope, container)));
        }),
        "NodeControl/ListContainerUsage" => filter::<v1::ListContainerUsageResponse>(|scope, it| {
            it.usages.retain(|usage| may_by_name(scope, Read, &usage.name));
        }),
        "Events/FollowEvents" => retain(event),
        "NodeControl/GetInfo" => {
            filter::<v1::GetInfoResponse>(|scope, it| it.problems.retain(|_| scope.sees_cluster()))
        }
        "Images/ListImageBlobs" => {
            check::<v1::ListImageBlobsRequest>(|scope, it| local_image(scope, &it.image))
        }
        "Images/ReadImageBlob" => {
            check::<v1::ReadImageBlobRequest>(|scope, it| local_image(scope, &it.image))
        }
        // An image is stored under its digest, so it replaces nobody's.
        "Images/ReceiveImage" | "NodeControl/GetNode" => Guard::default(),
        _ => return None,
    })
}

/// Asks a node which container a name means, and checks its owner. `scope` is `None` for a user who may reach all.
pub(super) async fn find(
    node: Channel,
    name: &str,
    scope: Option<&Scope<'_>>,
    action: Action,
) -> Result<v1::Container, Status> {
    let request = v1::InspectContainerRequest { container: name.to_owned(), size: false };
    let found = NodeControlClient::new(node).inspect_container(request).await;
    let found = found.map(|response| response.into_inner().container.unwrap_or_default());
    let Some(scope) = scope else {
        // The call itself will say what is wrong.
        return Ok(
            found.unwrap_or_else(|_| v1::Container { name: name.to_owned(), ..v1::Container::default() })
        );
    };
    // The node's own error may list containers that match.
    let container = found.map_err(|status| match status.code() {
        Code::NotFound | Code::InvalidArgument if !scope.sees_cluster() => {
            ApiError::not_found("container", name).into()
        }
        _ => status,
    })?;
    let object = owner(scope, &container);
    let is_known = may(scope.user, Read, &object);
    require(
        scope.user,
        action,
        &if is_known { object } else { Object { kind: Kind::Container, name, ..object } },
    )?;
    Ok(container)
}

/// `: sh -c date` for the request of an exec, and nothing for any other.
pub(super) fn command(rpc: &Rpc, request: &Bytes) -> String {
    let spec = || match rpc.path {
        "/roadstead.v1.Exec/Start" => v1::StartExecRequest::read(request.clone()).ok()?.spec,
        "/roadstead.v1.Exec/Session" => match v1::ExecSessionRequest::read(request.clone()).ok()?.message? {
            v1::exec_session_request::Message::Start(spec) => Some(spec),
            _ => None,
        },
        _ => None,
    };
    spec().map(|spec| format!(": {}", spec.command.join(" "))).unwrap_or_default()
}

/// The container of a task is called SERVICE.SLOT.TASK. It may outlive the cluster's record of the task.
fn owner<'a>(scope: &'a Scope<'_>, container: &'a v1::Container) -> Object<'a> {
    if container.task_id.is_empty() {
        return Object { kind: Kind::Container, name: &container.name, stack: "" };
    }
    let name = container.name.split('.').next().unwrap_or_default();
    let stack = container.labels.get(STACK_LABEL).map_or("", String::as_str);
    scope.find_task(&container.task_id).unwrap_or(Object { kind: Kind::Service, name, stack })
}

fn may_by_name(scope: &Scope<'_>, action: Action, container: &str) -> bool {
    let task = container.rsplit('.').next().and_then(|id| scope.find_task(id));
    may(scope.user, action, &task.unwrap_or(Object::stack("")))
}

fn may_for_container(scope: &Scope<'_>, action: Action) -> bool {
    scope.container.is_some_and(|container| may(scope.user, action, &owner(scope, container)))
}

fn inspected(scope: &Scope<'_>, response: &mut v1::InspectContainerResponse) {
    if !may_for_container(scope, ReadEnv) {
        redact::json(&mut response.json);
    }
    if !may_for_container(scope, ReadLogs) {
        redact::health_output(&mut response.json);
    }
}

fn log_line(scope: &Scope<'_>, response: &mut v1::ContainerLogsResponse) {
    response.line.iter_mut().filter(|_| !may_for_container(scope, ReadEnv)).for_each(redact::log_line);
}

fn event(scope: &Scope<'_>, response: &v1::FollowEventsResponse) -> bool {
    let Some(v1::follow_events_response::Message::Event(event)) = &response.message else { return true };
    let action = if event.action.starts_with("exec") { Exec } else { Read };
    let container = event.attributes.get("name").filter(|_| event.r#type == "container");
    may_by_name(scope, action, container.map_or("", String::as_str))
}

/// A node's images are all teams'. A user gets one by its whole digest, as a build returns it, or by a rule.
fn local_image(scope: &Scope<'_>, reference: &str) -> Checked {
    let is_digest = image::is_digest(reference.rsplit('@').next().unwrap_or_default());
    match is_digest || scope.may(Action::Use, Kind::Image, reference) {
        true => Ok(()),
        // A deploy asks for each image, and then takes it from its registry.
        false => Err(ApiError::not_found("image", reference)),
    }
}
