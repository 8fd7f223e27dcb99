//! From the agent: heartbeats, reports and usage. What does not parse ends the session
//! of this agent and touches no other; what comes too fast waits in the agent.
//! Nothing here waits for the leader loop or the log, so no heartbeat does.

use std::time::Duration;

use controller_api::convert;
use controller_api::error::ApiError;
use controller_base::clock::clock;
use controller_base::pace::RateLimit;
use controller_core::{Command, NodeDescription, NodeId, State, TaskStatus};
use controller_overlay::node_health::Observation;
use parking_lot::Mutex;
use proto::v1::session_request::Message as Up;
use proto::{Streaming, v1};
use tokio::task::JoinSet;
use tonic::Status;

use crate::Context;

/// The shortest average time between two messages of one agent.
const PACE: Duration = Duration::from_millis(10);

pub(crate) async fn run(
    context: &Context,
    node: NodeId,
    requests: &mut Streaming<v1::SessionRequest>,
    observation: &Mutex<Observation>,
) -> Result<(), Status> {
    let mut clock_write = JoinSet::new();
    let mut limit = RateLimit::default();
    while let Some(request) = requests.message().await? {
        match request.message {
            Some(Up::Heartbeat(v1::Heartbeat { clock_ms, challenge_ids })) => {
                context.challenges.set(node, &challenge_ids);
                context.clones.heard(node);
                context.leader.heard(node);
                clock_write.try_join_next();
                if clock_write.is_empty()
                    && let Some(command) = clock_change(&context.store.state(), node, clock_ms)
                {
                    let store = context.store.clone();
                    // If this fails, the next heartbeat tries again.
                    clock_write.spawn(async move { store.propose_checked(command).await });
                }
            }
            Some(Up::Report(report)) => {
                let statuses = convert::statuses(report).map_err(ApiError::from)?;
                let statuses = own(&context.store.state(), node, statuses);
                // A heartbeat may be behind many reports.
                context.leader.heard(node);
                context.leader.report(node, statuses);
            }
            Some(Up::Usage(sample)) => context.usage.receive(&context.store.state(), node, sample),
            Some(Up::Health(report)) => observation.lock().report = Some(convert::underlay::bounded(report)),
            Some(Up::Register(_) | Up::CloneNotice(_)) => {
                return Err(ApiError::Protocol("a session has one Register, its first message").into());
            }
            None => return Err(ApiError::Protocol("a message of a session must not be empty").into()),
        }
        limit.pause(PACE).await;
    }
    Ok(())
}

/// The command that records a node's clock offset, if that has changed since it registered.
fn clock_change(state: &State, id: NodeId, clock_ms: u64) -> Option<Command> {
    let at = clock();
    let known = &state.node(&id).filter(|_| clock_ms != 0)?.description;
    let clock_ahead_minutes = convert::clock_set(known.clock_ahead_minutes, clock_ms, at)?;
    let description = NodeDescription { clock_ahead_minutes, ..known.clone() };
    state.behind(description.generation()).is_none().then_some(Command::RegisterNode { id, description, at })
}

/// A node may write the status of its own tasks only. What it says of others,
/// or of tasks that were forgotten meanwhile, is left out.
fn own(state: &State, node: NodeId, statuses: Vec<TaskStatus>) -> Vec<TaskStatus> {
    let count = statuses.len();
    let is_own = |status: &TaskStatus| state.task(&status.task).is_some_and(|task| task.node == Some(node));
    let statuses: Vec<_> = statuses.into_iter().filter(is_own).collect();
    if statuses.len() < count {
        tracing::debug!(
            left_out = count - statuses.len(),
            "ignored statuses of tasks that are not assigned to this node"
        );
    }
    statuses
}
