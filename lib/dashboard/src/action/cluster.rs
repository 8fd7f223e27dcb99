//! Rolling back a stack, and draining and activating a node.

use container_spec::mount::{Mount, Storage};
use maud::html;
use proto::v1;
use proto::v1::node::Availability;
use proto::v1::plan_service_request::Change;
use proto::v1::service_spec::Mode;
use proto::v1::stacks_client::StacksClient;
use proto::v1::steer_client::SteerClient;

use super::{APPLY_TIMEOUT, Plan, Step, service};
use crate::Result;
use crate::objects::{differences, is_alive, spec};
use crate::view::View;

pub(super) async fn roll_back_stack(view: &View, plan: &mut Plan) -> Result<Step> {
    let name = view.url.get("name");
    let to = view.url.number("value").unwrap_or(0);
    let change = Some(v1::StackChange {
        stack: name.to_owned(),
        to: Some(v1::stack_change::To::RollBack(to)),
        ..Default::default()
    });
    let planned =
        view.stacks().plan_stack(v1::PlanStackRequest { change: change.clone() }).await?.into_inner();
    if to == 0 {
        plan.summary = "Returns to the last good revision, with its secrets and configs.".to_owned();
        plan.command = view.ctl(&["stack", "rollback", name]);
    } else {
        plan.summary = format!("Returns to revision {to}, with its secrets and configs.");
        plan.command = view.ctl(&["stack", "rollback", "--to", &to.to_string(), name]);
    }
    if planned.differences.is_empty() {
        plan.summary = "The stack is already as that revision describes it.".to_owned();
        return Ok(Step::Nothing);
    }
    plan.basis = planned.version.to_string();
    plan.details = html! {
        (differences(&planned.differences))
        @for volume in &planned.volumes { p.muted { (volume) } }
        @for warning in &planned.warnings { p.notice.warn { (warning) } }
    };
    let request = v1::ChangeStackRequest { change, version: Some(planned.version) };
    let mut client = StacksClient::new(view.cluster.clone().with_timeout(APPLY_TIMEOUT));
    Ok(Step::Call(Box::pin(async move { Ok(client.change_stack(request).await?.into_inner().warnings) })))
}

pub(super) async fn drain(view: &View, plan: &mut Plan) -> Result<Step> {
    let node = view.node(view.url.get("name")).await?;
    let moves = service::moves(view, Change::Drain(node.id.clone())).await?;
    let request = v1::ListStackVolumesRequest { drain: node.name.clone() };
    let mut volumes = view.stacks().list_stack_volumes(request).await?.into_inner().volumes;
    volumes.retain(|volume| volume.nodes.contains(&node.name));
    let (staying, moving): (Vec<_>, Vec<_>) =
        volumes.iter().partition(|volume| volume.drain_target.is_empty());
    let tasks = view.tasks(v1::ListTasksRequest { node: node.id.clone(), ..Default::default() }).await?;
    let mut unpinned = view.services().await?;
    unpinned.retain(|service| {
        !matches!(spec(service).mode(), Mode::Global | Mode::GlobalJob)
            && tasks.iter().any(|task| task.service_id == service.id && is_alive(task))
            && !volumes.iter().any(|volume| volume.services.contains(&spec(service).name))
    });
    plan.summary =
        "Moves all tasks to other nodes. The node gets no new ones until it is activated.".to_owned();
    plan.command = view.ctl(&["node", "drain", &node.name]);
    plan.basis = format!("{}-{}", node.id, staying.len());
    plan.is_destructive = true;
    plan.details = html! {
        (moves)
        @for spec in unpinned.iter().map(spec) {
            @for mount in spec.options.iter().flat_map(|it| &it.mounts).filter(|mount| is_local_volume(mount)) {
                p.notice.warn {
                    "Volume " (mount.source) " stays on this node, and " (spec.name) " continues elsewhere without its data."
                }
            }
        }
        @for volume in moving {
            p { "Volume " (volume.name) " moves to node " (volume.drain_target) ", with its tasks." }
        }
        @for volume in staying.iter().filter(|volume| !volume.services.is_empty()) {
            p.notice.warn {
                "Volume " (volume.name) " stays on this node"
                @if !volume.drain_obstacle.is_empty() { ": " (volume.drain_obstacle) }
                ". The tasks of " (volume.services.join(", ")) " that need it stop until the node is activated."
            }
        }
    };
    Ok(set_availability(view, node.id, Availability::Drain))
}

fn is_local_volume(mount: &v1::Mount) -> bool {
    mount.kind() == v1::MountKind::Volume
        && !mount.source.is_empty()
        && !mount.per_node
        && !mount.read_only
        && Mount::try_from(mount.clone()).is_ok_and(|mount| mount.storage() == Storage::Local)
}

pub(super) async fn activate(view: &View, plan: &mut Plan) -> Result<Step> {
    let node = view.node(view.url.get("name")).await?;
    plan.summary = "The node gets new tasks again. Tasks that run on other nodes stay there.".to_owned();
    plan.command = view.ctl(&["node", "activate", &node.name]);
    Ok(set_availability(view, node.id, Availability::Active))
}

fn set_availability(view: &View, node: String, availability: Availability) -> Step {
    let request =
        v1::UpdateNodeRequest { node, availability: Some(availability.into()), ..Default::default() };
    let mut client = SteerClient::new(view.cluster.clone().with_timeout(APPLY_TIMEOUT));
    Step::call(async move { client.update_node(request).await })
}
