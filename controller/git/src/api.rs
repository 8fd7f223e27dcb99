//! The Git service.

mod source;

use std::sync::Arc;

use controller_api::error::ApiError;
use controller_api::{access, convert};
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_core::access::{Action, Object};
use controller_core::command::recovery::RecoveryChange;
use controller_core::object::git::{Commit, Follow, Run, RunState, Step, Target};
use controller_core::{State, git, recovery};
use proto::v1::{git_run, git_server::Git};
use proto::{Reply, v1};
use tonic::{Request, Response, Status};

use crate::signals::Topic;
use crate::{Context, remote, webhook};

#[tonic::async_trait]
impl Git for Context {
    async fn follow_branch(
        &self,
        request: Request<v1::FollowBranchRequest>,
    ) -> Reply<v1::FollowBranchResponse> {
        let caller = Caller::of(request.extensions())?;
        let request = request.into_inner();
        let mut source = source::check(&self.store.state(), &caller, &request)?;
        end_pause(self, &caller, &request.stack, true).await?;
        let (head, _) = remote::resolve(self, &source, &source.branch).await?;
        source.branch.clone_from(&head.branch);
        let mut warnings = source::add_forge(self, &request, &mut source).await?;
        warnings.extend(source::shared_env_warning(&source));
        let step = Step::Follow { source: Box::new(source), webhook: webhook::create(&self.ca)? };
        change(self, &caller, &request.stack, step).await?;
        let state = self.store.state();
        let follow = find(&state, &request.stack)?;
        Ok(Response::new(v1::FollowBranchResponse {
            webhook_url: webhook::url(&state, &follow.webhook).unwrap_or_default(),
            webhook_secret: webhook::secret(&self.ca, &follow.webhook).unwrap_or_default(),
            run: wake(self, &request.stack, &head)?,
            branch: head.branch,
            warnings,
        }))
    }

    async fn unfollow_branch(
        &self,
        request: Request<v1::UnfollowBranchRequest>,
    ) -> Reply<v1::UnfollowBranchResponse> {
        let stack = &request.get_ref().stack;
        find(&self.store.state(), stack)?;
        change(self, &Caller::of(request.extensions())?, stack, Step::Unfollow).await?;
        Ok(Response::new(v1::UnfollowBranchResponse {}))
    }

    async fn sync_stack(&self, request: Request<v1::SyncStackRequest>) -> Reply<v1::SyncStackResponse> {
        let v1::SyncStackRequest { stack, force, leave_data, redeploy, of_previews } = request.get_ref();
        let source = &find(&self.store.state(), stack)?.source;
        end_pause(self, &Caller::of(request.extensions())?, stack, *force).await?;
        let (head, _) =
            remote::resolve(self, source, &source.branch).await.inspect_err(|_| self.signals.wake(stack))?;
        if *leave_data {
            let step = Step::LeaveData { commit: head.id.clone() };
            change(self, &Caller::of(request.extensions())?, stack, step).await?;
        }
        if *force {
            change(self, &Caller::of(request.extensions())?, stack, Step::Retry).await?;
        }
        if *redeploy {
            let step = Step::Redeploy { of_previews: *of_previews };
            change(self, &Caller::of(request.extensions())?, stack, step).await?;
        }
        Ok(Response::new(v1::SyncStackResponse { run: wake(self, stack, &head)? }))
    }

    async fn list_followed_stacks(
        &self,
        request: Request<v1::ListFollowedStacksRequest>,
    ) -> Reply<v1::ListFollowedStacksResponse> {
        let state = self.store.state();
        let wanted = &request.get_ref().stack;
        let stacks =
            state.follows().filter(|(name, _)| wanted.is_empty() || *name == wanted).map(|(name, follow)| {
                v1::FollowedStack {
                    name: name.clone(),
                    url: follow.source.url.clone(),
                    branch: follow.source.branch.clone(),
                    user: state.user_name(follow.source.user.as_str()).unwrap_or_default().to_owned(),
                    has_previews: follow.source.previews.is_some(),
                    runs: follow.runs.iter().map(|run| shown(&state, name, run)).collect(),
                    problems: self.signals.problems(name),
                    options: Some(source::options(&state, name, &follow.source)),
                }
            });
        Ok(Response::new(v1::ListFollowedStacksResponse { stacks: stacks.collect() }))
    }

    async fn get_run_output(&self, request: Request<v1::GetRunOutputRequest>) -> Reply<v1::RunOutput> {
        let caller = Caller::of(request.extensions())?;
        let v1::GetRunOutputRequest { stack, run, offset } = request.into_inner();
        let state = self.store.state();
        let follow = find(&state, &stack)?;
        let missing = || {
            Status::not_found(format!("stack {stack} has no run {run}; list them:  ctl stack runs {stack}"))
        };
        let run = follow.runs.iter().find(|known| known.number == run).ok_or_else(missing)?;
        let stack = run.target.stack(&stack);
        caller
            .user(&state)
            .map_or(Ok(()), |user| access::require(user, Action::ReadLogs, &Object::stack(&stack)))?;
        let lost = |why: &str| {
            Status::failed_precondition(format!(
                "cannot read the output of run {} from its node: {why}",
                run.number
            ))
        };
        let node = state.node(&run.node).filter(|node| node.is_ready()).ok_or_else(|| lost("it is down"))?;
        let request = v1::ReadRunOutputRequest { stack, run_id: run.id.clone(), offset };
        self.agent(node)?.read_run_output(request).await.map_err(|status| lost(status.message()))
    }

    async fn report_webhook(
        &self,
        request: Request<v1::ReportWebhookRequest>,
    ) -> Reply<v1::ReportWebhookResponse> {
        webhook::take(self, request.get_ref());
        Ok(Response::new(v1::ReportWebhookResponse {}))
    }
}

fn find(state: &State, stack: &str) -> Result<Arc<Follow>, Status> {
    let missing = || {
        Status::not_found(format!(
            "stack {stack:.64} does not follow git; list those that do:  ctl stack runs"
        ))
    };
    state.follow(stack).cloned().ok_or_else(missing)
}

async fn change(context: &Context, caller: &Caller, stack: &str, step: Step) -> Result<(), ApiError> {
    context.store.propose_as(caller, git::command(stack, step, clock())).await?;
    Ok(())
}

/// Fails while a recovery keeps the stack from its commits. After a restore to an earlier state, `force` ends that.
async fn end_pause(context: &Context, caller: &Caller, stack: &str, force: bool) -> Result<(), ApiError> {
    let state = context.store.state();
    if recovery::is_rehearsal(&state) || recovery::full(&state).is_some_and(|full| !full.is_complete) {
        let why = "no commit is deployed during a recovery or a rehearsal; see `ctl status`";
        return Err(ApiError::Precondition(why.to_owned()));
    }
    if !recovery::is_stack_paused(&state, stack) {
        return Ok(());
    }
    if !force {
        return Err(ApiError::Precondition(format!(
            "the cluster was restored to an earlier state, and the newest commit may be the one that did the damage; \
             to deploy it: ctl stack sync {stack} --force"
        )));
    }

    let resume = RecoveryChange::ResumeStack { stack: stack.to_owned() };
    context.store.propose_as(caller, recovery::command(resume, clock())).await?;
    Ok(())
}

/// Has the workers poll, who find again whatever is still wrong. Returns the lowest number that the run of `head` can have.
fn wake(context: &Context, stack: &str, head: &Commit) -> Result<u64, Status> {
    let follow = find(&context.store.state(), stack)?;
    for topic in [Topic::Branch, Topic::CommitStatus, Topic::Webhook] {
        context.signals.set_problem(stack, topic, None);
    }
    context.signals.wake(stack);
    let known = follow.last_run(Target::Branch).filter(|last| last.commit.id == head.id && !last.is_stale);
    Ok(known.map_or(follow.last_number + 1, |last| last.number))
}

fn shown(state: &State, followed: &str, run: &Run) -> v1::GitRun {
    let run_state = match run.state {
        RunState::Running => git_run::State::Running,
        RunState::Deployed => git_run::State::Deployed,
        RunState::Failed => git_run::State::Failed,
        RunState::Interrupted => git_run::State::Interrupted,
    };
    v1::GitRun {
        number: run.number,
        stack: run.target.stack(followed),
        pull_request: run.target.pull_request().unwrap_or_default(),
        commit: Some(convert::commit(&run.commit)),
        state: run_state.into(),
        message: run.message.clone(),
        node: state.node(&run.node).map(|node| node.name.clone()).unwrap_or_default(),
        started_at_ms: run.started_at.0,
        ended_at_ms: run.ended_at.0,
        left_data: if git::left_data::waits(run) { run.left_data.clone() } else { Vec::new() },
    }
}
