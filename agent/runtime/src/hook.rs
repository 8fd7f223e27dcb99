//! Hooks: programs of the caller's choice that are told the container's state on their standard input.

use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use oci_spec::runtime::Hook;
use serde::{Deserialize, Serialize};

/// Why a hook failed.
#[derive(Debug, thiserror::Error)]
#[error("the hook {path} failed: {reason}")]
pub struct HookError {
    path: PathBuf,
    reason: String,
}

/// What a hook is told, but for the status.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct HookState {
    pub oci_version: String,
    pub id: String,
    pub bundle: PathBuf,
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub annotations: std::collections::BTreeMap<String, String>,
}

impl HookState {
    /// As a hook in the runtime's namespaces is told.
    pub(crate) fn in_runtime(&self, status: &str, pid: i32) -> String {
        let mut state = serde_json::json!({
            "ociVersion": self.oci_version,
            "id": self.id,
            "status": status,
            "bundle": self.bundle,
        });
        if pid > 0 {
            state["pid"] = pid.into();
        }
        if !self.annotations.is_empty() {
            state["annotations"] = serde_json::json!(self.annotations);
        }
        state.to_string()
    }

    /// As a hook in the container's namespaces is told: the process id is that of this process, as seen there.
    pub(crate) fn in_container(&self, status: &str) -> String {
        self.in_runtime(status, rustix::process::getpid().as_raw_pid())
    }
}

/// Runs `hooks` in their order, up to the first that fails.
pub(crate) fn run_all(hooks: &[Hook], state: &str) -> Result<(), HookError> {
    hooks.iter().try_for_each(|hook| run(hook, state))
}

/// Runs `hooks` in their order, all of them, and returns what failed.
pub(crate) fn run_each(hooks: &[Hook], state: &str) -> Vec<HookError> {
    hooks.iter().filter_map(|hook| run(hook, state).err()).collect()
}

/// Refuses hooks that cannot be meant.
pub(crate) fn check(hooks: &[Hook]) -> Result<(), HookError> {
    for hook in hooks {
        let failed = |reason: &str| HookError { path: hook.path().clone(), reason: reason.to_owned() };
        if !hook.path().is_absolute() {
            return Err(failed("its path must be absolute"));
        }
        if hook.timeout().is_some_and(|timeout| timeout <= 0) {
            return Err(failed("its timeout must be greater than zero"));
        }
    }
    Ok(())
}

/// As [`run_all`], with `limit` for all of them together whatever their own timeouts are; what a hook that fails said
/// last is part of the reason.
pub(crate) fn run_within(hooks: &[Hook], state: &str, limit: Duration) -> Result<(), HookError> {
    let until = Instant::now() + limit;
    hooks.iter().try_for_each(|hook| {
        let failed = |reason: String| HookError { path: hook.path().clone(), reason };
        let mut said = Said::new().map_err(|error| failed(error.to_string()))?;
        let left = until.saturating_duration_since(Instant::now());
        let ended = attempt(hook, state, Some(left), Some(&mut said));
        match ended.map_err(|error| failed(error.to_string()))? {
            Some(reason) => Err(failed(said.with(reason))),
            None => Ok(()),
        }
    })
}

fn run(hook: &Hook, state: &str) -> Result<(), HookError> {
    let failed = |reason: String| HookError { path: hook.path().clone(), reason };
    attempt(hook, state, None, None)
        .map_err(|error| failed(error.to_string()))?
        .map_or(Ok(()), |reason| Err(failed(reason)))
}

/// `Some` says how it ended when that is not success. Without somebody to listen, what it prints goes to where this
/// process complains.
fn attempt(
    hook: &Hook,
    state: &str,
    limit: Option<Duration>,
    mut said: Option<&mut Said>,
) -> io::Result<Option<String>> {
    let mut command = Command::new(hook.path());
    let args = hook.args().as_deref().unwrap_or_default();
    if let Some((name, rest)) = args.split_first() {
        command.arg0(name).args(rest);
    }
    command.env_clear();
    for variable in hook.env().iter().flatten() {
        let (name, value) = variable.split_once('=').unwrap_or((variable, ""));
        command.env(name, value);
    }
    // What a hook prints belongs with the runtime's own complaints, not with what it answers.
    let errors = match &mut said {
        Some(said) => said.writer()?,
        None => rustix::io::fcntl_dupfd_cloexec(rustix::stdio::stderr(), 3)?,
    };
    command.stdin(Stdio::piped()).stdout(errors.try_clone()?).stderr(errors);
    let mut child = command.spawn()?;
    if let Some(mut stdin) = child.stdin.take() {
        // A hook need not read it.
        let _ = stdin.write_all(state.as_bytes());
    }
    let own = hook.timeout().and_then(|seconds| u64::try_from(seconds).ok()).map(Duration::from_secs);
    let timeout = own.into_iter().chain(limit).min();
    let since = Instant::now();
    loop {
        if let Some(said) = &mut said {
            said.listen();
        }
        if let Some(status) = child.try_wait()? {
            if let Some(said) = &mut said {
                said.listen();
            }
            return Ok((!status.success()).then(|| status.to_string()));
        }
        if timeout.is_some_and(|timeout| since.elapsed() >= timeout) {
            child.kill()?;
            child.wait()?;
            return Ok(Some("it took longer than its timeout".to_owned()));
        }
        if timeout.is_none() {
            let status = child.wait()?;
            return Ok((!status.success()).then(|| status.to_string()));
        }
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// The end of what a hook prints.
#[derive(Debug)]
struct Said {
    pipe: OwnedFd,
    writer: Option<OwnedFd>,
    last: Vec<u8>,
}

impl Said {
    /// Most bytes that are kept.
    const MAX_OUTPUT_BYTES: usize = 1024;

    fn new() -> io::Result<Said> {
        let (pipe, writer) = rustix::pipe::pipe_with(rustix::pipe::PipeFlags::CLOEXEC)?;
        rustix::io::ioctl_fionbio(&pipe, true)?;
        Ok(Said { pipe, writer: Some(writer), last: Vec::new() })
    }

    fn writer(&mut self) -> io::Result<OwnedFd> {
        self.writer.take().ok_or_else(|| io::ErrorKind::BrokenPipe.into())
    }

    /// Takes what there is: a hook never waits long for room.
    fn listen(&mut self) {
        let mut buffer = [0; 4096];
        for _ in 0..64 {
            let Ok(count @ 1..) = rustix::io::read(&self.pipe, &mut buffer) else { return };
            self.last.extend_from_slice(&buffer[..count]);
            let beyond = self.last.len().saturating_sub(Self::MAX_OUTPUT_BYTES);
            self.last.drain(..beyond);
        }
    }

    fn with(&self, reason: String) -> String {
        let text = String::from_utf8_lossy(&self.last);
        match text.trim() {
            "" => reason,
            text => format!("{reason}: {text}"),
        }
    }
}
