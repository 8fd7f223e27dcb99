//! The StartChecks service. `crate::start_check` carries the checks out.

use std::ops::RangeInclusive;
use std::time::Duration;

use controller_api::access;
use controller_api::error::ApiError;
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_consensus::store::ProposeError;
use controller_core::access::{Action, Object};
use controller_core::object::start_check::{Outcome, StartCheck, Step, Verdict};
use controller_core::start_check::{self, Next};
use controller_core::{Refusal, State};
use proto::v1::start_check_result;
use proto::v1::start_checks_server::StartChecks;
use proto::{Reply, v1};
use tonic::{Request, Response, Status};

use crate::Context;

/// From a minute to a year.
const INTERVAL_SECONDS: RangeInclusive<u64> = 60..=366 * 24 * 3600;

#[tonic::async_trait]
impl StartChecks for Context {
    async fn begin_start_check(
        &self,
        request: Request<v1::BeginStartCheckRequest>,
    ) -> Reply<v1::BeginStartCheckResponse> {
        let stack = &request.get_ref().stack;
        let caller = admit(self, &request, stack)?;
        check_possible(&self.store.state(), stack)?;

        let was_running = match propose(self, &caller, stack, Step::Begin).await {
            Ok(()) => false,
            Err(ProposeError::Refused(Refusal::Exists { .. })) => true,
            Err(error) => return Err(ApiError::from(error).into()),
        };
        let number = self.store.state().start_check(stack).map_or(0, |check| check.number);
        Ok(Response::new(v1::BeginStartCheckResponse { number, was_running }))
    }

    async fn cancel_start_check(
        &self,
        request: Request<v1::CancelStartCheckRequest>,
    ) -> Reply<v1::CancelStartCheckResponse> {
        let v1::CancelStartCheckRequest { stack, number } = request.get_ref();
        let caller = admit(self, &request, stack)?;

        propose(self, &caller, stack, Step::Cancel { number: *number }).await.map_err(ApiError::from)?;
        Ok(Response::new(v1::CancelStartCheckResponse {}))
    }

    async fn schedule_start_check(
        &self,
        request: Request<v1::ScheduleStartCheckRequest>,
    ) -> Reply<v1::ScheduleStartCheckResponse> {
        let v1::ScheduleStartCheckRequest { stack, every_seconds } = request.get_ref();
        let caller = admit(self, &request, stack)?;

        let step = if *every_seconds == 0 {
            Step::TurnOff
        } else if INTERVAL_SECONDS.contains(every_seconds) {
            check_possible(&self.store.state(), stack)?;
            Step::Schedule { every: Duration::from_secs(*every_seconds) }
        } else {
            return Err(Status::invalid_argument("the time between two checks must be from 1m to 366d"));
        };
        propose(self, &caller, stack, step).await.map_err(ApiError::from)?;
        Ok(Response::new(v1::ScheduleStartCheckResponse {}))
    }

    async fn list_start_checks(
        &self,
        request: Request<v1::ListStartChecksRequest>,
    ) -> Reply<v1::ListStartChecksResponse> {
        let state = self.store.state();
        let wanted = &request.get_ref().stack;

        let selected = state.start_checks().filter(|(stack, _)| wanted.is_empty() || *stack == wanted);
        let checks = selected.map(|(stack, check)| shown(&state, stack, check)).collect();
        Ok(Response::new(v1::ListStartChecksResponse { checks }))
    }
}

/// The caller, if the stack exists and that user may change it.
fn admit<T>(context: &Context, request: &Request<T>, stack: &str) -> Result<Caller, Status> {
    let caller = Caller::of(request.extensions())?;
    let state = context.store.state();

    if let Some(user) = caller.user(&state) {
        access::require(user, Action::Change, &Object::stack(stack))?;
    }
    if !state.stack_names().contains(stack) {
        return Err(ApiError::unknown(&state, "stack", stack).into());
    }
    Ok(caller)
}

fn check_possible(state: &State, stack: &str) -> Result<(), ApiError> {
    match start_check::obstacle(state, stack) {
        Some(obstacle) => Err(ApiError::Precondition(obstacle)),
        None => Ok(()),
    }
}

async fn propose(context: &Context, caller: &Caller, stack: &str, step: Step) -> Result<(), ProposeError> {
    context.store.propose_as(caller, start_check::command(stack, step, clock())).await?;
    Ok(())
}

fn shown(state: &State, stack: &str, check: &StartCheck) -> v1::StartCheck {
    let now = clock();
    let progress = match start_check::next(state, stack, now) {
        Some(Next::Wait(progress)) => progress,
        Some(Next::Deploy) => "choosing the backups".to_owned(),
        Some(Next::End(_) | Next::Close) | None => String::new(),
    };

    v1::StartCheck {
        stack: stack.to_owned(),
        every_seconds: check.schedule.map_or(0, |schedule| schedule.every.as_secs()),
        next_at_ms: start_check::next_at(check, now).map_or(0, |at| at.0),
        running: if check.phase.is_some() { check.number } else { 0 },
        progress,
        last: check.last.as_ref().map(result),
    }
}

fn result(outcome: &Outcome) -> v1::StartCheckResult {
    let services = outcome.services.iter().map(|service| v1::CheckedService {
        name: service.name.clone(),
        verdict: verdict(service.verdict).into(),
        detail: service.detail.clone(),
        logs: service.logs.clone(),
    });

    v1::StartCheckResult {
        number: outcome.number,
        ended_at_ms: outcome.ended_at.0,
        verdict: verdict(outcome.verdict()).into(),
        error: outcome.error.clone(),
        backup_at_ms: outcome.backup_at.0,
        services: services.collect(),
    }
}

fn verdict(verdict: Verdict) -> start_check_result::Verdict {
    match verdict {
        Verdict::Ok => start_check_result::Verdict::Ok,
        Verdict::Failed => start_check_result::Verdict::Failed,
        Verdict::NotChecked => start_check_result::Verdict::NotChecked,
    }
}
