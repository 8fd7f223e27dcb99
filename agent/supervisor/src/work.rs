//! One piece of work on a task's container, with the hooks that go before and after it.

use std::sync::Arc;
use std::time::Duration;

use agent_base::now_ms;
use agent_node::telemetry;
use agent_task::machine::Action;
use proto::v1::{TaskAssignment, TaskState};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::admission::Admission;
use super::world::{Failure, World};

/// A task that has not come to run may be a script that initialises a database, and keeps its grace period.
fn may_stop_promptly(task: &TaskAssignment) -> bool {
    task.stack.is_some() && task.state() >= TaskState::Running
}

/// Does one piece of work, in a span that tells whether it failed.
pub(crate) async fn perform<W: World>(
    world: Arc<W>,
    admission: Admission,
    task: Arc<TaskAssignment>,
    action: Action,
    cancel: CancellationToken,
) -> Result<(), Failure> {
    if action == Action::Stop {
        // Boxed, so that queued work takes little memory.
        Box::pin(world.drain(&task)).await;
        let hooks = task.options.as_ref().map_or(&[][..], |options| &options.pre_stop);
        if let Err(error) = Box::pin(world.run_hooks(&task.task_id, hooks)).await {
            warn!(task = task.task_id, error, "a pre_stop hook failed; stopping the task all the same");
        }
    }
    let work = || async {
        match action {
            Action::Prepare => world.prepare(Arc::clone(&task), cancel.clone()).await.map_err(Failure::from),
            Action::Start => world.start(Arc::clone(&task)).await,
            Action::Stop if may_stop_promptly(&task) => {
                world.stop_promptly(&task.task_id).await.map_err(Failure::from)
            }
            Action::Stop => world.stop(&task.task_id).await.map_err(Failure::from),
            Action::Remove => world.remove(&task.task_id).await.map_err(Failure::from),
            Action::WaitUntil(at_ms) => {
                tokio::time::sleep(Duration::from_millis(at_ms.saturating_sub(now_ms()))).await;
                Ok(())
            }
            Action::Advance(_) | Action::Forget | Action::Wait => Ok(()),
        }
    };
    // Work that is not wanted any more when its turn comes is left undone; the task's next step follows from that.
    let mut result = admission.run(&action, &cancel, || world.is_congested(), work).await.unwrap_or(Ok(()));
    if action == Action::Start
        && result.is_ok()
        && let Some(options) = &task.options
    {
        let ran =
            cancel.run_until_cancelled(Box::pin(world.run_hooks(&task.task_id, &options.post_start))).await;
        result = ran.unwrap_or(Ok(())).map_err(|why| format!("post_start failed: {why}").into());
    }
    result.inspect_err(|failure| telemetry::record_failure(&tracing::Span::current(), &failure.reason))
}
