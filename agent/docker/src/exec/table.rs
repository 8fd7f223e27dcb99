//! The exec instances of one socket. Docker's clients create an instance and start it with a second request. The engine
//! knows only processes that have started, so instances are kept here.

use std::collections::VecDeque;
use std::sync::Arc;

use agent_engine::ExecConfig;
use parking_lot::Mutex;

use crate::error::ApiError;
use crate::stream::Options;

/// Beyond this number the oldest instance is forgotten.
const MAX_EXECS: usize = 1024;

/// Exec instances, oldest first. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Execs(Arc<Mutex<VecDeque<Exec>>>);

#[derive(Debug, Clone)]
pub(super) struct Exec {
    pub(super) id: String,
    pub(super) container: String,
    pub(super) config: ExecConfig,
    pub(super) options: Options,
    pub(super) phase: Phase,
}

#[derive(Debug, Clone)]
pub(super) enum Phase {
    Created,
    Starting,
    /// With the engine's id of the process.
    Started(String),
    /// The process could not be started; with the exit code that a shell would give.
    Failed(i32),
}

impl Execs {
    pub(super) fn add(&self, exec: Exec) {
        let mut all = self.0.lock();
        if all.len() >= MAX_EXECS {
            all.pop_front();
        }
        all.push_back(exec);
    }

    pub(super) fn get(&self, id: &str) -> Result<Exec, ApiError> {
        let found = self.0.lock().iter().find(|exec| exec.id == id).cloned();
        found.ok_or_else(|| ApiError::NoSuchExec(id.to_owned()))
    }

    pub(super) fn set(&self, id: &str, phase: Phase) {
        if let Some(exec) = self.0.lock().iter_mut().find(|exec| exec.id == id) {
            exec.phase = phase;
        }
    }

    /// Marks an instance as starting, which succeeds only once.
    pub(super) fn begin_start(&self, id: &str) -> Result<Exec, ApiError> {
        let mut all = self.0.lock();
        let exec =
            all.iter_mut().find(|exec| exec.id == id).ok_or_else(|| ApiError::NoSuchExec(id.to_owned()))?;
        if !matches!(exec.phase, Phase::Created) {
            return Err(ApiError::Conflict(format!("exec {id} has already been started")));
        }
        exec.phase = Phase::Starting;
        Ok(exec.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exec(id: usize) -> Exec {
        let options = Options {
            stdin: false,
            stdout: true,
            stderr: true,
            ends_input: true,
            keys: Vec::new(),
            frames: true,
        };
        Exec {
            id: id.to_string(),
            container: "web".to_owned(),
            config: ExecConfig::default(),
            options,
            phase: Phase::Created,
        }
    }

    #[test]
    fn an_instance_starts_once_and_the_oldest_is_forgotten() {
        let execs = Execs::default();
        (0..=MAX_EXECS).for_each(|id| execs.add(exec(id)));
        assert!(matches!(execs.begin_start("0"), Err(ApiError::NoSuchExec(_))));
        assert!(execs.begin_start("1").is_ok());
        assert!(matches!(execs.begin_start("1"), Err(ApiError::Conflict(_))));
    }
}
