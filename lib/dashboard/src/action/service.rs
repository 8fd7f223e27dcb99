//! Scaling, restarting, updating and rolling back a service, and ending its canary.

use maud::{Html, html};
use proto::v1::control_client::ControlClient;
use proto::v1::plan_service_request::Change;
use proto::v1::steer_client::SteerClient;
use proto::v1::{self, Service, UpdateServiceRequest};
use tonic::Status;

use super::{APPLY_TIMEOUT, Plan, Step};
use crate::objects::{has_canary, image, spec, stack};
use crate::ui::{Tone, list};
use crate::view::View;
use crate::{Result, format};

const MAX_MOVES: usize = 100;

/// The tasks that a change would start and stop.
pub(super) async fn moves(view: &View, change: Change) -> Result<Html> {
    let plan = view.steer().plan_service(v1::PlanServiceRequest { change: Some(change) }).await?.into_inner();
    let shown = &plan.moves[..plan.moves.len().min(MAX_MOVES)];
    let table =
        list::table(&html! { th { "Step" } th { "Task" } th { "Change" } th { "Node" } }, shown, |step| {
            html! {
                td.muted { (step.wave + 1) }
                td { (step.service) "." (step.slot) }
                td {
                    @if !step.starts { (Tone::Idle.badge("stops")) }
                    @else if step.node.is_empty() { (Tone::Warn.badge("waits")) }
                    @else { (Tone::Good.badge("starts")) }
                }
                td.prose { (step.node) " " (step.reason) }
            }
        });
    Ok(html! {
        @if shown.is_empty() { p.muted { "No task starts or stops." } } @else { .panel.steps tabindex="0" { (table) } }
        @if plan.is_cut || shown.len() < plan.moves.len() { p.muted { "Further steps are not shown." } }
    })
}

async fn read(view: &View, plan: &mut Plan) -> Result<Service> {
    let service = view.service(view.url.get("name")).await?;
    // Its version also grows without a change by anybody, as when a rollout completes.
    plan.basis = format!("{}-{}-{}", service.id, service.spec_version, spec(&service).replicas);
    Ok(service)
}

async fn describe(view: &View, plan: &mut Plan, service: &Service, change: Change) -> Result<()> {
    let moves = moves(view, change).await?;
    plan.details = html! {
        (moves)
        @if !stack(service).is_empty() {
            p.muted { "The next deploy of stack " (stack(service)) " applies its Compose file again." }
        }
    };
    Ok(())
}

async fn update(
    view: &View,
    plan: &mut Plan,
    service: &Service,
    request: UpdateServiceRequest,
) -> Result<Step> {
    let request = UpdateServiceRequest { service: service.id.clone(), version: service.version, ..request };
    describe(
        view,
        plan,
        service,
        Change::Update(UpdateServiceRequest { resolve_image: false, ..request.clone() }),
    )
    .await?;
    let mut client = ControlClient::new(view.cluster.clone().with_timeout(APPLY_TIMEOUT));
    Ok(Step::Call(Box::pin(async move { Ok(client.update_service(request).await?.into_inner().warnings) })))
}

pub(super) async fn scale(view: &View, plan: &mut Plan) -> Result<Step> {
    let service = read(view, plan).await?;
    let mut spec = spec(&service).clone();
    let before = spec.replicas;
    plan.input =
        html! { label { "Replicas" input type="number" name="value" min="0" value=(before) required; } };
    if let Some(value) = view.url.query.get("value") {
        spec.replicas =
            value.parse().map_err(|_| Status::invalid_argument("enter a whole number, 0 or more"))?;
    }
    plan.command = view.ctl(&["service", "scale", &format!("{}={}", spec.name, spec.replicas)]);
    let replicas = format::count(spec.replicas as usize, "replica");
    if spec.replicas == before {
        plan.summary = format!("The service has {replicas} now. Enter another number.");
        return Ok(Step::Nothing);
    }
    plan.summary = format!("Scales from {before} to {replicas}.");
    plan.is_destructive = spec.replicas == 0;
    update(view, plan, &service, UpdateServiceRequest { spec: Some(spec), ..Default::default() }).await
}

pub(super) async fn restart(view: &View, plan: &mut Plan) -> Result<Step> {
    let service = read(view, plan).await?;
    let mut spec = spec(&service).clone();
    spec.force = spec.force.wrapping_add(1);
    plan.summary = "Replaces all tasks in a rolling update, with the same image and settings.".to_owned();
    plan.command = view.ctl(&["service", "update", "--force", &spec.name]);
    update(view, plan, &service, UpdateServiceRequest { spec: Some(spec), ..Default::default() }).await
}

pub(super) async fn set_image(view: &View, plan: &mut Plan) -> Result<Step> {
    let service = read(view, plan).await?;
    let before = container_spec::image::familiar(image(&service));
    plan.input = html! {
        label { "Image" input.mono name="value" value=(before) spellcheck="false" maxlength="1000" required; }
    };
    let after = view.url.query.get("value").map_or(before, |value| value.trim());
    container_spec::image::parse(after)
        .map_err(|rule| Status::invalid_argument(format!("this is not an image: {rule}")))?;
    let mut spec = spec(&service).clone();
    if after == before {
        plan.summary =
            "Looks the tag up again. If it names another image now, all tasks are replaced. Otherwise:"
                .to_owned();
    } else {
        plan.summary =
            format!("Replaces {} with {} in a rolling update.", format::image(before), format::image(after));
        spec.container.get_or_insert_default().image = after.to_owned();
    }
    plan.command = view.ctl(&["service", "update", "--image", after, &spec.name]);
    update(
        view,
        plan,
        &service,
        UpdateServiceRequest { spec: Some(spec), resolve_image: true, ..Default::default() },
    )
    .await
}

pub(super) async fn roll_back(view: &View, plan: &mut Plan) -> Result<Step> {
    let service = read(view, plan).await?;
    let mut revisions = view.revisions(&service.id).await?;
    revisions.retain(|revision| !revision.is_current);
    let last_good = revisions.iter().find(|revision| !revision.has_failed).or(revisions.first());
    let to = (view.url.number("value").or(last_good.map(|revision| revision.number)))
        .ok_or_else(|| Status::failed_precondition("the service has no earlier revision"))?;
    plan.input = html! {
        label {
            "Revision"
            select name="value" {
                @for revision in &revisions {
                    option value=(revision.number) selected[revision.number == to] {
                        (revision.number) " · " (format::image(revision.container.as_ref().map_or("", |it| &it.image)))
                        @if revision.has_failed { " (failed)" }
                    }
                }
            }
        }
    };
    plan.summary = format!("Returns from revision {} to revision {to}.", service.spec_version);
    plan.command = view.ctl(&["service", "rollback", "--to", &to.to_string(), &spec(&service).name]);
    let request = v1::RollBackServiceRequest {
        roll_back_volumes: false,
        service: service.id.clone(),
        to,
        restore_at_version: 0,
    };
    describe(view, plan, &service, Change::RollBack(request.clone())).await?;
    let mut client = SteerClient::new(view.cluster.clone().with_timeout(APPLY_TIMEOUT));
    Ok(Step::call(async move { client.roll_back_service(request).await }))
}

async fn read_canary(view: &View, plan: &mut Plan) -> Result<Service> {
    let service = read(view, plan).await?;
    if !has_canary(&service) {
        return Err(Status::failed_precondition(
            "the service has no canary now; its events say what became of it",
        ));
    }
    Ok(service)
}

pub(super) async fn promote(view: &View, plan: &mut Plan) -> Result<Step> {
    let service = read_canary(view, plan).await?;
    let name = &spec(&service).name;
    let mut client = view.steer();
    let explained = client.explain_service(v1::ExplainServiceRequest { service: name.clone() }).await?;
    plan.summary = format!(
        "Updates the other replicas to revision {}, with {}.",
        service.spec_version,
        format::image(image(&service))
    );
    plan.details = html! { @for line in &explained.get_ref().scaling { p.muted { (line) } } };
    plan.command = view.ctl(&["service", "promote", name]);
    Ok(Step::call(
        async move { client.promote_service(v1::PromoteServiceRequest { service: service.id }).await },
    ))
}

/// A canary that is part of a deploy ends with all of that.
pub(super) async fn abort(view: &View, plan: &mut Plan) -> Result<Step> {
    let service = read_canary(view, plan).await?;
    let mut client = view.stacks();
    let stacks = client.list_stacks(v1::ListStacksRequest {}).await?.into_inner().stacks;
    let stack = stack(&service).to_owned();
    let last = stacks.iter().find(|it| it.name == stack).and_then(|it| it.revisions.last());
    let Some(deploy) = last.filter(|last| last.state() == v1::stack_revision::State::Deploying) else {
        return roll_back(view, plan).await;
    };
    plan.basis = format!("{}-{}", plan.basis, deploy.number);
    plan.summary =
        format!("Cancels the deploy of stack {stack} by {}, and undoes all its changes:", deploy.user);
    plan.details = crate::objects::differences(&deploy.differences);
    plan.command = view.ctl(&["stack", "cancel", &stack]);
    Ok(Step::call(
        async move { client.cancel_deploy(v1::CancelDeployRequest { stack, to_replace: false }).await },
    ))
}
