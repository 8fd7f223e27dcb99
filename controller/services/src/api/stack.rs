//! The Stacks service. A change is planned and checked as a whole here; `crate::deploy` carries it out.

mod compose;
mod content;
mod describe;
mod folders;
mod left_data;
mod network;
mod plan;
mod preview;
mod rights;
mod rollback;
mod snapshot;
mod start_check;
mod variables;

use std::sync::Arc;
use std::time::{Duration, Instant};

use controller_api::error::ApiError;
use controller_api::{convert, redact};
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_base::pace;
use controller_consensus::store::ProposeError;
use controller_core::access::{Action, Kind, Object};
use controller_core::rollout::first_start;
use controller_core::{Command, Refusal, Stack, StackRevision, StackState, StackStep, State};
use controller_volumes::api::cluster_volume;
use controller_volumes::record;
use proto::v1::stacks_server::Stacks;
use proto::{Reply, Responses, v1};
use tokio::sync::{Mutex, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use crate::Context;

pub(super) use self::plan::{plan_updates, user_name};
pub(crate) use self::start_check::Planned;

/// The shortest time between two snapshots of a watched stack.
const MERGE: Duration = Duration::from_millis(100);
/// The longest time between two snapshots of a large stack that keeps changing.
const MAX_MERGE: Duration = Duration::from_secs(1);
/// How often a change or cancellation is tried, while a deploy in progress keeps moving on.
const ATTEMPTS: usize = 10;

/// Serves the Stacks service.
#[derive(Clone, Debug)]
pub struct StacksApi {
    context: Context,
    /// Held from choosing subnets and ports until they are in the log.
    allocating: Arc<Mutex<()>>,
}

impl StacksApi {
    /// Serves from these parts.
    pub(crate) fn new(context: Context) -> Self {
        Self { context, allocating: Arc::default() }
    }
}

#[tonic::async_trait]
impl Stacks for StacksApi {
    async fn plan_stack(&self, request: Request<v1::PlanStackRequest>) -> Reply<v1::PlanStackResponse> {
        let caller = Caller::of(request.extensions())?;
        let mut plan =
            plan::plan(&self.context, &caller, request.into_inner().change.unwrap_or_default()).await?;
        let snapshot_volumes = snapshot::describe(&self.context, &mut plan).await;

        let state = self.context.store.state();
        let differences = plan.revision.differences.iter().map(|difference| v1::StackDifference {
            has_data: plan.removes_writer(&state, difference),
            ..convert::difference(difference)
        });
        let differences = differences.collect();
        Ok(Response::new(v1::PlanStackResponse {
            version: plan.version,
            differences,
            warnings: plan.warnings,
            volumes: plan.data.places,
            snapshot_volumes,
            knows_autoscale: true,
            knows_follow: true,
            generation: controller_core::GENERATION,
        }))
    }

    async fn change_stack(&self, request: Request<v1::ChangeStackRequest>) -> Reply<v1::ChangeStackResponse> {
        let caller = Caller::of(request.extensions())?;
        Ok(Response::new(change(&self.context, &self.allocating, &caller, request.get_ref()).await?))
    }

    async fn cancel_deploy(
        &self,
        request: Request<v1::CancelDeployRequest>,
    ) -> Reply<v1::CancelDeployResponse> {
        let caller = Caller::of(request.extensions())?;
        let revision = cancel(&self.context, &caller, request.get_ref()).await?;
        Ok(Response::new(v1::CancelDeployResponse { revision }))
    }

    async fn get_stack(&self, request: Request<v1::GetStackRequest>) -> Reply<v1::GetStackResponse> {
        let state = self.context.store.state();
        let caller = Caller::of(request.extensions())?;
        let stack = shown(&state, &caller, &*find(&state, &request.get_ref().stack)?);
        Ok(Response::new(v1::GetStackResponse { stack: Some(stack) }))
    }

    async fn list_stacks(&self, request: Request<v1::ListStacksRequest>) -> Reply<v1::ListStacksResponse> {
        let state = self.context.store.state();
        let caller = Caller::of(request.extensions())?;
        let stacks = state.stack_names().into_iter().flat_map(|name| find(&state, name));
        let stacks = stacks.map(|stack| shown(&state, &caller, &stack)).collect();
        Ok(Response::new(v1::ListStacksResponse { stacks }))
    }

    async fn list_stack_volumes(
        &self,
        request: Request<v1::ListStackVolumesRequest>,
    ) -> Reply<v1::ListStackVolumesResponse> {
        let state = self.context.store.state();
        let volumes = match request.get_ref().drain.as_str() {
            "" => state.locations().map(|volume| convert::stack_volume(&state, volume)).collect(),
            node => cluster_volume::drain_forecast(&state, node)?,
        };
        Ok(Response::new(v1::ListStackVolumesResponse { volumes }))
    }

    async fn forget_stack_volume(
        &self,
        request: Request<v1::ForgetStackVolumeRequest>,
    ) -> Reply<v1::ForgetStackVolumeResponse> {
        let caller = Caller::of(request.extensions())?;
        let v1::ForgetStackVolumeRequest { stack, name } = request.into_inner();
        let command = Command::ForgetVolume { stack, name };
        self.context.store.propose_as(&caller, command).await.map_err(ApiError::from)?;
        Ok(Response::new(v1::ForgetStackVolumeResponse {}))
    }

    async fn watch_stack(
        &self,
        request: Request<v1::WatchStackRequest>,
    ) -> Reply<Responses<v1::WatchStackResponse>> {
        let context = self.context.clone();
        let caller = Caller::of(request.extensions())?;
        let name = request.into_inner().stack;
        let state = context.store.state();
        if state.preview(&name).is_none() {
            find(&state, &name)?;
        }
        let (sender, answers) = mpsc::channel(1);
        tokio::spawn(async move {
            let end = tokio::select! {
                end = watch(&context, &caller, &name, &sender) => end,
                () = context.closing.closed() => ApiError::ShuttingDown,
                () = sender.closed() => return,
            };
            // An error means that the reader is gone too.
            let _ = sender.send(Err(end.into())).await;
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(answers))))
    }
}

/// A stack as this user may see it.
fn shown(state: &State, caller: &Caller, stack: &Stack) -> v1::Stack {
    let mut shown = convert::stack(state, stack, clock());
    let in_progress =
        stack.revisions.last().filter(|last| stack.rollout.is_some() && last.state != StackState::Removing);
    shown.is_callers_deploy = in_progress.is_some_and(|revision| revision.user == user_name(state, caller));
    for service in &mut shown.services {
        let name = service.spec.as_ref().map_or("", |spec| &spec.name);
        if !caller.may(state, Action::ReadEnv, &Object::named(state, Kind::Service, name)) {
            redact::service(service);
        }
    }
    shown
}

/// A stack that only `docker stack deploy` has deployed has no revisions.
fn find(state: &State, name: &str) -> Result<Arc<Stack>, ApiError> {
    let unrevised = |_| Arc::new(Stack { name: name.to_owned(), ..Stack::default() });
    let stack = state.stack(name).cloned().or_else(|| state.services_of_stack(name).next().map(unrevised));
    stack.ok_or_else(|| ApiError::unknown(state, "stack", name))
}

/// Starts a revision. A step of the deploy that a removal interrupts, or a volume that the scheduler places, can make the
/// plan stale before it is stored; then it is made again.
async fn change(
    context: &Context,
    allocating: &Mutex<()>,
    caller: &Caller,
    request: &v1::ChangeStackRequest,
) -> Result<v1::ChangeStackResponse, Status> {
    let change = request.change.clone().unwrap_or_default();
    let name = &change.stack;
    for _ in 0..ATTEMPTS {
        let mut plan = plan::plan(context, caller, change.clone()).await?;
        if request.version.is_some_and(|planned| planned != plan.version) {
            let why = format!("stack {name} was changed by somebody else meanwhile; look at the new plan");
            return Err(Status::aborted(why));
        }
        left_data::check(context, caller, &plan).await?;
        snapshot::take(context, &mut plan).await;
        plan.stage_restore(context).await?;

        let _allocating = allocating.lock().await;
        if !plan.refresh(context)? {
            continue;
        }
        match begin(context, caller, plan).await {
            Err(ApiError::Propose(ProposeError::Refused(Refusal::Stale { .. }))) => {}
            outcome => return Ok(outcome?),
        }
    }
    Err(Status::aborted(format!("stack {name} keeps changing; try again")))
}

async fn begin(
    context: &Context,
    caller: &Caller,
    mut plan: plan::Plan,
) -> Result<v1::ChangeStackResponse, ApiError> {
    let revision = plan.revision.number;
    let warnings = plan.warnings.clone();
    let without_snapshot = plan.without_snapshot.clone().into_iter().collect();
    // Where data is stays true, whatever becomes of the deploy.
    record::record_volumes(&context.volumes, std::mem::take(&mut plan.data)).await?;
    let extension = plan.extension();
    let redeploy = plan.redeploy(&context.store.state());
    let Some(command) = plan.into_command() else {
        for command in redeploy.into_iter().chain(extension) {
            context.store.propose_as(caller, command).await?;
        }
        return Ok(v1::ChangeStackResponse { revision: 0, warnings, without_snapshot });
    };
    context.store.propose_as(caller, command).await?;
    Ok(v1::ChangeStackResponse { revision, warnings, without_snapshot })
}

/// Answers the number of the revision that is undone.
async fn cancel(
    context: &Context,
    caller: &Caller,
    request: &v1::CancelDeployRequest,
) -> Result<u64, Status> {
    let name = &request.stack;
    for _ in 0..ATTEMPTS {
        let state = context.store.state();
        let stack = find(&state, name)?;
        let Some(revision) = stack.revisions.last().filter(|last| last.state == StackState::Deploying) else {
            return Err(Status::failed_precondition(format!("stack {name} has no deploy in progress")));
        };

        let user = user_name(&state, caller);
        if request.to_replace && revision.user != user {
            return Err(ApiError::from(Refusal::StackBusy {
                stack: name.clone(),
                user: revision.user.clone(),
            })
            .into());
        }
        let reason = format!("{} {user}", StackRevision::CANCELLED_BY);
        // An undo would kill a database that is initialising its data.
        let step = if request.to_replace && first_start::is_first_deploy(&state, &stack) {
            StackStep::Fail { reason }
        } else {
            StackStep::Undo { reason }
        };

        let name = name.clone();
        let version = stack.version;
        let command = Command::ChangeStack { name, version, step, commands: Vec::new(), at: clock() };
        match context.store.propose_as(caller, command).await {
            Err(ProposeError::Refused(Refusal::Stale { .. })) => {}
            outcome => return Ok(outcome.map(|_| revision.number).map_err(ApiError::from)?),
        }
    }
    Err(Status::aborted(format!("the deploy of stack {name} keeps changing; try again")))
}

/// Sends the stack whenever it looks different, and returns why that ended.
async fn watch(
    context: &Context,
    caller: &Caller,
    name: &str,
    sender: &mpsc::Sender<Result<v1::WatchStackResponse, Status>>,
) -> ApiError {
    let mut changes = context.store.changes();
    let mut sent = None;
    loop {
        changes.borrow_and_update();
        let state = context.store.state();
        if controller_core::preview::is_being_cleaned_up(&state, name, clock()) {
            tokio::time::sleep(MERGE).await;
            continue;
        }
        let Some(stack) = state.stack(name) else { return ApiError::not_found("stack", name) };
        let began = Instant::now();
        let stack = Some(shown(&state, caller, stack));
        let pause = pace::pause(began.elapsed(), MERGE, MAX_MERGE);
        if stack != sent {
            sent.clone_from(&stack);
            // A reader that is gone ends this from outside.
            let _ = sender.send(Ok(v1::WatchStackResponse { stack })).await;
        }
        tokio::time::sleep(pause).await;
        if changes.changed().await.is_err() {
            return ApiError::ShuttingDown;
        }
    }
}
