//! The commands `before` and `after` of a backup.
//!
//! `before` may put an application into maintenance, so `after` is owed from the moment that `before` begins. The debt is
//! a file, written first and deleted once `after` has run. The backup itself pays it; if that is cancelled, or no task
//! runs, or the agent is killed, a task that watches the file does.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use agent_base::{now_ms, problems};
use agent_engine::storage::Error;
use agent_engine::{Container, EngineError, ExecConfig};
use agent_node::error::describe;
use container_spec::task::STACK_LABEL;
use proto::v1::VolumeAssignment;
use proto::v1::volume_assignment::Role;
use serde::{Deserialize, Serialize};
use tokio::io::AsyncReadExt as _;

use crate::{ClusterVolumes, Fault};

/// In the agent's data directory. It has a file `VOLUME.json` for each debt.
const DIRECTORY: &str = "backup-hooks";
const TIMEOUT: Duration = Duration::from_secs(6 * 3600);
/// Between two attempts to run an `after` that is owed.
const RETRY: Duration = Duration::from_secs(5);
const MAX_OUTPUT_BYTES: usize = 400;

/// Why a hook did not succeed.
#[derive(Debug, thiserror::Error)]
pub(super) enum HookError {
    #[error("no task of the volume runs, for the backup's hook")]
    NoTask,
    #[error("cannot run the backup's hook: {}", describe(.0))]
    Engine(#[from] EngineError),
    #[error("the backup's hook timed out")]
    TimedOut,
    #[error("the backup's hook exited with code {code}: {output}")]
    Exited { code: i32, output: String },
    #[error(transparent)]
    Disk(#[from] Error),
}

impl From<HookError> for Fault {
    fn from(error: HookError) -> Self {
        Self::refused(error.to_string())
    }
}

/// An `after` that has yet to run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Debt {
    volume: String,
    volume_id: u64,
    /// Tells it from the debt of a later backup.
    since_ms: u64,
    command: String,
    /// Whose task may run it; empty: any that writes the volume.
    service: String,
    /// Empty: any stack.
    stack: String,
    /// Where `before` ran. `after` runs there too, unless that container has ended.
    container: String,
    /// The exec of `before`, which must not go on after `after`.
    before_exec: String,
}

impl Debt {
    fn may_run_in(&self, container: &Container) -> bool {
        let config = &container.config;
        let is_of_stack = self.stack.is_empty() || config.labels.get(STACK_LABEL) == Some(&self.stack);
        if config.task.is_none() || !is_of_stack {
            return false;
        }

        if self.service.is_empty() {
            return config.mounts.iter().any(|mount| mount.is_of_volume(&self.volume) && !mount.read_only);
        }
        container.name.split('.').next() == Some(&self.service)
    }
}

fn read(path: &Path) -> Result<Option<Debt>, Error> {
    match std::fs::read(path) {
        Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes).map_err(Error::host("read", path))?)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::host("read", path)(error)),
    }
}

fn write(path: &Path, debt: &Debt) -> io::Result<()> {
    let directory = path.parent().unwrap_or(path);
    if !directory.exists() {
        std::fs::create_dir_all(directory)?;
        std::fs::File::open(directory.parent().unwrap_or(directory))?.sync_all()?;
    }
    disk::replace_file(path, &serde_json::to_vec(debt)?)
}

fn subject(volume: &str) -> String {
    format!("backup hook {volume}")
}

impl ClusterVolumes {
    /// Runs `before`, having noted that `after` is owed. The caller holds the volume's lock for backups.
    pub(super) async fn run_before(&self, assigned: &VolumeAssignment) -> Result<(), HookError> {
        let Some(settings) = assigned.backup.as_ref().filter(|settings| !settings.is_idle) else {
            return Ok(());
        };
        if settings.before.is_empty() && settings.after.is_empty() {
            return Ok(());
        }

        // The new debt takes the place of an older one, which is paid first if it can be.
        let was_owed =
            self.run_after(&assigned.name).await.is_err() && self.debt_path(&assigned.name).exists();
        let mut debt = Debt {
            volume: assigned.name.clone(),
            volume_id: assigned.id,
            since_ms: now_ms(),
            command: settings.after.clone(),
            service: settings.service.clone(),
            stack: settings.hook_stack.clone(),
            ..Debt::default()
        };
        debt.container = self.hook_container(&debt).await?;
        if !debt.command.is_empty() {
            tokio::spawn(self.clone().watch_debt(debt.volume.clone(), debt.since_ms));
        }
        self.save_debt(&debt).await?;
        if settings.before.is_empty() {
            return Ok(());
        }

        let (exec, output) = match self.start_hook(&debt.container, &settings.before).await {
            Ok(started) => started,
            Err(error) if was_owed => return Err(error),
            // `before` has not begun, so there is nothing to undo.
            Err(error) => return self.delete_debt(&debt.volume).and(Err(error)),
        };
        debt.before_exec.clone_from(&exec);
        self.save_debt(&debt).await?;
        self.finish_hook(&exec, output).await
    }

    /// Runs `after` if it is owed. It stays owed unless it has run to its end, with whatever exit code.
    pub(super) async fn run_after(&self, volume: &str) -> Result<(), HookError> {
        let Some(debt) = read(&self.debt_path(volume))? else { return Ok(()) };
        if !debt.before_exec.is_empty() {
            self.0.engine.exec_end(&debt.before_exec).await;
        }

        let container = self.hook_container(&debt).await?;
        let (exec, output) = self.start_hook(&container, &debt.command).await?;
        let outcome = self.finish_hook(&exec, output).await;

        let running = self.0.engine.running_with(volume).await;
        let was_cut_short = outcome.is_err() && !running.iter().any(|running| running.id == container);
        if !was_cut_short {
            self.delete_debt(volume)?;
        }
        outcome
    }

    /// Pays the debts that an earlier agent has left.
    pub(crate) async fn resume_backup_hooks(&self) {
        let Ok(files) = std::fs::read_dir(self.0.engine.config().data_dir.join(DIRECTORY)) else { return };

        let mut watchers = Vec::new();
        for path in files.flatten().map(|file| file.path()) {
            if path.extension().is_none_or(|extension| extension != "json") {
                continue;
            }
            match read(&path) {
                Ok(Some(debt)) => watchers.push(self.clone().watch_debt(debt.volume, debt.since_ms)),
                Ok(None) => {}
                Err(error) => {
                    problems::failed("backup hooks", "the `after` of a backup may not have run", &error);
                }
            }
        }
        futures::future::join_all(watchers).await;
    }

    /// Waits for the end of the volume's backup, and then tries `after` for as long as this debt is there.
    async fn watch_debt(self, volume: String, since_ms: u64) {
        let lock = self.remember(&volume, |memory| Arc::clone(&memory.backup));
        loop {
            let alone = lock.lock().await;
            let debt = read(&self.debt_path(&volume)).ok().flatten();
            let Some(debt) = debt.filter(|debt| debt.since_ms == since_ms) else { return };

            let Err(error) = Box::pin(self.run_after(&volume)).await else { return };
            let summary =
                format!("volume {volume}: the `after` of its last backup has not succeeded: {error}");
            if !self.debt_path(&volume).exists() || !self.can_still_pay(&debt) {
                drop(self.delete_debt(&volume));
                problems::incident(&subject(&volume), format!("{summary}; run it yourself with `ctl exec`"));
                return;
            }

            let is_idle =
                self.assignment(&volume).is_some_and(|it| it.backup.as_ref().is_some_and(|it| it.is_idle));
            let waiting = format!("{summary}; it runs as soon as it can");
            problems::set(&subject(&volume), if is_idle { None } else { Some(waiting) });
            drop(alone);
            tokio::time::sleep(RETRY).await;
        }
    }

    /// False once the controllers have said that the volume is not here any more, or has no `after`.
    fn can_still_pay(&self, debt: &Debt) -> bool {
        if self.0.assigned.borrow().is_none() {
            return true;
        }

        let Some(assigned) = self.assignment(&debt.volume) else { return false };
        let has_after = assigned.backup.as_ref().is_some_and(|settings| !settings.after.is_empty());
        assigned.id == debt.volume_id && assigned.role() == Role::Holder && has_after
    }

    fn debt_path(&self, volume: &str) -> PathBuf {
        self.0.engine.config().data_dir.join(DIRECTORY).join(format!("{volume}.json"))
    }

    /// Does nothing for a backup without `after`.
    async fn save_debt(&self, debt: &Debt) -> Result<(), Error> {
        if debt.command.is_empty() {
            return Ok(());
        }

        let path = self.debt_path(&debt.volume);
        let failed = Error::host("write", &path);
        let debt = debt.clone();
        let written = tokio::task::spawn_blocking(move || write(&path, &debt)).await;
        written.unwrap_or_else(|error| Err(error.into())).map_err(failed)
    }

    fn delete_debt(&self, volume: &str) -> Result<(), HookError> {
        let path = self.debt_path(volume);
        match std::fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(Error::host("delete", &path)(error).into())
            }
            _ => {
                problems::clear(&subject(volume));
                Ok(())
            }
        }
    }

    /// The ID of a running container for the hooks.
    async fn hook_container(&self, debt: &Debt) -> Result<String, HookError> {
        let mark = self.store().stored(&debt.volume).and_then(|stored| stored.mark);
        if mark.is_none_or(|mark| mark.id != debt.volume_id) {
            return Err(HookError::NoTask);
        }

        let mut running = self.0.engine.running_with(&debt.volume).await;
        running.retain(|container| debt.may_run_in(container));
        let chosen = running.iter().find(|container| container.id == debt.container).or(running.first());
        chosen.map(|container| container.id.clone()).ok_or(HookError::NoTask)
    }

    /// Returns the ID of its exec, and its output.
    async fn start_hook(
        &self,
        container: &str,
        command: &str,
    ) -> Result<(String, Option<agent_engine::Attachment>), HookError> {
        let command = ["sh", "-c", command].map(str::to_owned).to_vec();
        let config = ExecConfig { command, attach: true, quiet: true, ..ExecConfig::default() };
        let (exec, output) = self.0.engine.exec(container, config).await?;
        Ok((exec.id, output))
    }

    async fn finish_hook(
        &self,
        exec: &str,
        output: Option<agent_engine::Attachment>,
    ) -> Result<(), HookError> {
        let engine = &self.0.engine;
        let mut tail = Vec::new();
        let ended = async {
            if let Some(mut output) = output {
                while output.read_buf(&mut tail).await.is_ok_and(|count| count > 0) {
                    tail.drain(..tail.len().saturating_sub(MAX_OUTPUT_BYTES));
                }
            }
            engine.exec_wait(exec).await
        };

        let Ok(exit) = tokio::time::timeout(TIMEOUT, ended).await else {
            engine.exec_end(exec).await;
            return Err(HookError::TimedOut);
        };
        match exit?.code {
            0 => Ok(()),
            code => {
                let output = String::from_utf8_lossy(&tail).replace(char::is_control, " ");
                Err(HookError::Exited { code, output: output.trim().to_owned() })
            }
        }
    }
}
