//! The verbs of further processes in running containers.

use agent_runtime::keeper::Exit;

use super::{Engine, to_its_end};
use crate::container::WindowSize;
use crate::container::exec::{ExecConfig, ExecInfo};
use crate::{Attachment, EngineError};

impl Engine {
    /// Runs a further process in a running container; answers when it runs, with
    /// its output and input from the first byte where the configuration asks for them.
    pub async fn exec(
        &self,
        container: &str,
        config: ExecConfig,
    ) -> Result<(ExecInfo, Option<Attachment>), EngineError> {
        self.context.registry.check_open()?;
        let engine = self.clone();
        let entry = self.context.registry.resolve(container)?;
        to_its_end(async move { engine.duties.execs.exec(&entry, config).await }).await
    }

    /// A further process, by the id that [`Engine::exec`] gave.
    pub fn exec_info(&self, exec: &str) -> Result<ExecInfo, EngineError> {
        self.duties.execs.exec_info(exec)
    }

    /// Its output from now on, and its input; at its end when it has ended.
    pub async fn exec_attach(&self, exec: &str) -> Result<Attachment, EngineError> {
        self.duties.execs.exec_attach(exec).await
    }

    /// Waits until it has ended; at once if it already has.
    pub async fn exec_wait(&self, exec: &str) -> Result<Exit, EngineError> {
        self.duties.execs.exec_wait(exec).await
    }

    /// Sets the size of its terminal.
    pub async fn exec_resize(&self, exec: &str, size: WindowSize) -> Result<(), EngineError> {
        self.duties.execs.exec_resize(exec, size).await
    }

    /// Kills a quiet exec with all its descendants, unless it has ended, and forgets it.
    pub async fn exec_end(&self, exec: &str) {
        self.duties.execs.exec_end(exec).await;
    }

    /// Sends it a signal, by number.
    pub async fn exec_kill(&self, exec: &str, signal: i32) -> Result<(), EngineError> {
        self.duties.execs.exec_kill(exec, signal).await
    }
}
