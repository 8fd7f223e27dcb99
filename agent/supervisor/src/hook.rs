//! Compose's `post_start` and `pre_stop`: commands in the running container of a task.

use std::time::Duration;

use agent_engine::{Engine, ExecConfig};
use agent_node::error::describe;
use proto::v1::Hook;

/// For each command. One that takes longer ends with its container.
const TIMEOUT: Duration = Duration::from_secs(300);

/// Runs the hooks in order, until one fails.
pub(crate) async fn run(engine: &Engine, task_id: &str, hooks: &[Hook]) -> Result<(), String> {
    for Hook { command, env, user, working_dir, privileged } in hooks.iter().cloned() {
        let program = command.first().cloned().unwrap_or_default();
        let config = ExecConfig { command, env, user, working_dir, privileged, ..ExecConfig::default() };
        let running = async { engine.exec_wait(&engine.exec(task_id, config).await?.0.id).await };
        match tokio::time::timeout(TIMEOUT, Box::pin(running)).await {
            Ok(Ok(exit)) if exit.code == 0 => {}
            Ok(Ok(exit)) => return Err(format!("{program} exited with code {}", exit.code)),
            Ok(Err(error)) => return Err(describe(&error)),
            Err(_) => return Err(format!("{program} did not end within {} s", TIMEOUT.as_secs())),
        }
    }
    Ok(())
}
