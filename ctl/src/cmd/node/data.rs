//! The data that tasks leave behind when a node is drained or removed, and the question before they do.

use std::collections::BTreeSet;

use container_spec::mount::{Kind as MountKind, Mount, Storage};
use proto::v1::service_spec::Mode;
use proto::v1::{
    ListLastCopiesRequest, ListLastCopiesResponse, ListServicesRequest, ListTasksRequest, Service,
    StackVolume, TaskState,
};

use crate::cmd::service::is_one_off;
use crate::cmd::volume::{cluster, records};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::{output, terminal};

/// What happens to the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Leaving {
    /// It keeps its disks, and may be activated again.
    Drain,
    /// It leaves the cluster.
    Removal,
}

/// One line for each volume or path of the node that matters to a service, with what becomes of the service.
pub(super) async fn left_behind(
    global: &Global,
    node: &str,
    leaving: Leaving,
) -> Result<Vec<String>, CommandError> {
    let mut control = crate::cmd::control(global).await?;
    let request = ListTasksRequest { node: node.to_owned(), ..ListTasksRequest::default() };
    let tasks = control.list_tasks(request).await?.into_inner().tasks;
    let nodes = control.list_nodes(proto::v1::ListNodesRequest::default()).await?.into_inner().nodes;
    let name = super::find(&nodes, node).map_or(node, |known| &known.name);
    let mut pinned = match leaving {
        Leaving::Drain => records::of_drain(global, node).await?,
        Leaving::Removal => records::list(global).await?,
    };
    pinned.retain(|record| {
        record.nodes == [name] && (leaving == Leaving::Removal || !record.services.is_empty())
    });
    let mut lines = Vec::new();
    let (here, elsewhere): (Vec<_>, Vec<_>) =
        cluster::list(global).await?.into_iter().partition(|volume| volume.node == name);
    for volume in here.into_iter().filter(|_| leaving == Leaving::Removal) {
        let has_copy = volume.copies.iter().any(|copy| copy.as_of_ms != 0);
        let rest =
            if has_copy { "only its copies stay; see `ctl volume failover`" } else { "it has no copy" };
        lines.push(format!("volume {} leaves the cluster, and {rest}", volume.name));
        pinned.retain(|record| record.name != volume.name);
        pinned.push(StackVolume {
            services: volume.services,
            drain_target: name.to_owned(),
            ..StackVolume::default()
        });
    }
    lines.extend(
        pinned.iter().filter(|record| record.drain_target.is_empty()).map(|record| of_stack(record, leaving)),
    );

    if leaving == Leaving::Removal {
        let last = last_copies(global, node).await?;
        let line = |image| {
            format!(
                "no other ready node has {} of its images, such as {image}; a drain copies them",
                last.count
            )
        };
        lines.extend(last.images.first().map(line));
    }
    let alive = tasks.iter().filter(|task| task.state() < TaskState::Complete);
    let running: BTreeSet<&str> = alive.map(|task| task.service_id.as_str()).collect();
    let services = control.list_services(ListServicesRequest {}).await?.into_inner().services;
    for service in services.iter().filter(|service| running.contains(service.id.as_str())) {
        let service_name = service.spec.as_ref().map_or("", |spec| &spec.name);
        if !pinned.iter().any(|record| record.services.iter().any(|user| user == service_name)) {
            let fate = match service.spec.as_ref().is_some_and(is_one_off) {
                true => "is stopped, and not started again",
                false => "goes on elsewhere without its data",
            };
            let line = |volume| format!("volume {volume} stays on the node; {service_name} {fate}");
            // The task is of before a failover, or has outlived its node.
            let has_left = |volume: &String| {
                elsewhere.iter().any(|known| {
                    known.name == *volume && known.services.iter().any(|user| user == service_name)
                })
            };
            lines.extend(local_volumes(service).into_iter().filter(|volume| !has_left(volume)).map(line));
        }
    }
    Ok(lines)
}

/// The pushed and distributed images that only this node has. Older controllers name none.
pub(super) async fn last_copies(global: &Global, node: &str) -> Result<ListLastCopiesResponse, CommandError> {
    let mut registry = crate::cmd::Target::from(global).registry().await?;
    match registry.list_last_copies(ListLastCopiesRequest { node: node.to_owned() }).await {
        Err(status) if status.code() == tonic::Code::Unimplemented => Ok(ListLastCopiesResponse::default()),
        listed => Ok(listed?.into_inner()),
    }
}

fn of_stack(record: &StackVolume, leaving: Leaving) -> String {
    let what = format!("{} {}", if records::is_path(record) { "path" } else { "volume" }, record.name);
    let services = record.services.join(", ");
    match leaving {
        Leaving::Drain => {
            let why = if record.drain_obstacle.is_empty() {
                String::new()
            } else {
                format!(" ({})", record.drain_obstacle)
            };
            format!("{what} stays on the node; {services} will stop until the node is activated{why}")
        }
        Leaving::Removal if services.is_empty() => {
            format!("{what} of stack {} leaves the cluster", record.stack)
        }
        Leaving::Removal => format!("{what} leaves the cluster; {services} cannot run without it"),
    }
}

/// The named volumes that a service writes on whichever node it runs, unless it says that each node has its own.
fn local_volumes(service: &Service) -> Vec<String> {
    let spec = service.spec.as_ref().filter(|spec| !matches!(spec.mode(), Mode::Global | Mode::GlobalJob));
    let mounts = spec.and_then(|spec| spec.options.as_ref()).into_iter().flat_map(|options| &options.mounts);
    let is_local = |mount: &Mount| {
        mount.kind == MountKind::Volume
            && !mount.source.is_empty()
            && mount.storage() == Storage::Local
            && !mount.read_only
            && !mount.volume.per_node
    };
    mounts
        .filter_map(|mount| Mount::try_from(mount.clone()).ok())
        .filter(is_local)
        .map(|mount| mount.source)
        .collect()
}

/// Names the data of a node, and asks unless the answer is already `yes`.
pub(super) async fn confirm(
    global: &Global,
    node: &str,
    leaving: Leaving,
    yes: bool,
) -> Result<(), CommandError> {
    let lines = left_behind(global, node, leaving).await?;
    if lines.is_empty() {
        return Ok(());
    }
    let done = if leaving == Leaving::Drain { "drained" } else { "removed" };
    if !yes && !terminal::stdin_is_terminal() {
        let error = CommandError::new(
            Kind::Usage,
            format!("node {node} was not {done}, because it has data of services"),
        );
        return Err(lines.into_iter().fold(error, CommandError::hint).hint("use --yes (-y) to go ahead"));
    }
    output::warnings(&lines);
    if yes || terminal::confirm("Continue?")? {
        return Ok(());
    }
    Err(CommandError::internal(format!("cancelled; node {node} was not {done}")))
}
