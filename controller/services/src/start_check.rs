//! The leader's loops for start checks: one begins those that are scheduled, and one carries out all that were begun.
//! `controller_core::start_check` decides.

use std::collections::BTreeSet;
use std::time::Duration;

use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_consensus::store::ProposeError;
use controller_core::ADMIN;
use controller_core::object::start_check::{CheckedService, Outcome, Phase, Step, Verdict};
use controller_core::start_check::{self, Next};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use proto::v1;
use tokio::time::{sleep, timeout};

use crate::Context;
use crate::api::log;
use crate::api::stack::{Planned, StacksApi};

/// Between two looks at the State.
const INTERVAL: Duration = Duration::from_millis(500);
/// For listing the backups of all volumes, and planning the preview.
const DEPLOY_TIMEOUT: Duration = Duration::from_secs(15 * 60);
const LOG_TIMEOUT: Duration = Duration::from_secs(15);
/// So many lines are kept of each failed service, for so many services.
const LOG_LINES: u32 = 10;
const MAX_LOGGED_SERVICES: usize = 5;

/// Begins the checks that are due, while this controller leads. Returns when the store has ended.
pub(crate) async fn schedule(context: Context) {
    let mut status = context.store.status_changes();
    while status.wait_for(|status| status.leading).await.is_ok() {
        let state = context.store.state();
        let due: Vec<String> = start_check::due(&state, clock()).cloned().collect();
        for stack in due {
            record(&context, &stack, Step::Begin).await;
        }
        sleep(INTERVAL).await;
    }
}

/// Carries out the checks that were begun, while this controller leads. Returns when the store has ended.
pub(crate) async fn run(context: Context, stacks: StacksApi) {
    let mut status = context.store.status_changes();
    while status.wait_for(|status| status.leading).await.is_ok() {
        tokio::select! {
            () = Box::pin(supervise(&context, &stacks)) => {}
            _ = status.wait_for(|status| !status.leading) => {}
        }
    }
}

/// Takes the steps of different checks side by side, so that a slow store holds up only its own.
async fn supervise(context: &Context, stacks: &StacksApi) {
    let mut busy = BTreeSet::new();
    let mut steps = FuturesUnordered::new();
    loop {
        let state = context.store.state();
        for (stack, check) in state.start_checks() {
            let has_work = check.phase.is_some() || state.stack(stack).is_none();
            let key = (stack.clone(), check.number);
            if has_work && busy.insert(key.clone()) {
                steps.push(async move {
                    Box::pin(step(context, stacks, &key.0, key.1)).await;
                    sleep(INTERVAL).await;
                    key
                });
            }
        }

        tokio::select! {
            Some(key) = steps.next() => drop(busy.remove(&key)),
            () = sleep(INTERVAL) => {}
        }
    }
}

async fn step(context: &Context, stacks: &StacksApi, stack: &str, number: u64) {
    let step = match start_check::next(&context.store.state(), stack, clock()) {
        None if context.store.state().stack(stack).is_none() => Step::Forget,
        None | Some(Next::Wait(_)) => return,
        Some(Next::Deploy) => match deploy(context, stacks, stack, number).await {
            Some(outcome) => Step::End(outcome),
            None => return,
        },
        Some(Next::End(mut outcome)) => {
            add_logs(context, stack, &mut outcome).await;
            Step::End(outcome)
        }
        Some(Next::Close) => Step::Close { number },
    };
    record(context, stack, step).await;
}

/// Returns the result of a check that gets no preview.
async fn deploy(context: &Context, stacks: &StacksApi, stack: &str, number: u64) -> Option<Outcome> {
    let mut outcome = Outcome { number, ..Outcome::default() };

    match timeout(DEPLOY_TIMEOUT, Box::pin(stacks.plan_start_check(stack, number))).await {
        Ok(Ok(Planned::Preview { command, allocating })) => {
            let proposed = context.store.propose_checked(*command).await;
            drop(allocating);
            // Any other failure says nothing about the backup, so the attempt is repeated.
            let Err(ProposeError::Refused(refusal)) = proposed else { return None };
            outcome.error = refusal.to_string();
        }
        Ok(Ok(Planned::NothingToRestore(started))) => {
            "no service that a preview can run has a volume with backups".clone_into(&mut outcome.error);
            for member in started.members {
                let detail =
                    if member.copy.is_none() { member.caveat } else { "it has no backups".to_owned() };
                let verdict = Verdict::NotChecked;
                outcome.services.push(CheckedService {
                    name: member.name,
                    verdict,
                    detail,
                    logs: Vec::new(),
                });
            }
        }
        Ok(Err(status)) => status.message().clone_into(&mut outcome.error),
        Err(_) => {
            let minutes = DEPLOY_TIMEOUT.as_secs() / 60;
            outcome.error = format!("its backups could not be listed within {minutes} minutes");
        }
    }
    Some(Outcome { ended_at: clock(), ..outcome })
}

/// Keeps the last lines of the failed services, whose logs are deleted with the preview.
async fn add_logs(context: &Context, stack: &str, outcome: &mut Outcome) {
    let state = context.store.state();
    let Some(Phase::Starting(started)) = state.start_check(stack).and_then(|check| check.phase.as_ref())
    else {
        return;
    };

    let failed = outcome.services.iter_mut().filter(|service| service.verdict == Verdict::Failed);
    let failed: Vec<&mut CheckedService> = failed.take(MAX_LOGGED_SERVICES).collect();
    for service in failed {
        let member = started.members.iter().find(|member| member.name == service.name);
        if let Some(copy) = member.and_then(|member| member.copy.clone()) {
            service.logs = timeout(LOG_TIMEOUT, last_lines(context, copy)).await.unwrap_or_default();
        }
    }
}

/// The last lines of the last task that has written any.
async fn last_lines(context: &Context, service: String) -> Vec<String> {
    let request =
        v1::ServiceLogsRequest { service, tail: Some(LOG_LINES), notices: true, ..Default::default() };
    let Ok(mut responses) = log::open(context, Caller::new(ADMIN), request).await else { return Vec::new() };

    let mut task = String::new();
    let mut lines = Vec::new();
    while let Some(Ok(response)) = responses.next().await {
        let Some(line) = response.line else { continue };
        if response.task_id != task {
            task = response.task_id;
            lines.clear();
        }
        lines.push(format!("{:.300}", String::from_utf8_lossy(&line.data)));
    }
    lines
}

async fn record(context: &Context, stack: &str, step: Step) {
    if let Err(error) = context.store.propose_checked(start_check::command(stack, step, clock())).await {
        tracing::debug!(stack, %error, "a step of a start check was not taken");
    }
}
