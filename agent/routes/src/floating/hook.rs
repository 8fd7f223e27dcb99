//! Has a cloud send the traffic of floating addresses to this host, through the administrator's program:
//! `HOOK acquire ADDRESS`. There is no call to release one: a host that has lost power could not make it.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_engine::problems;
use parking_lot::Mutex;
use tokio::io::AsyncReadExt as _;
use tokio_util::task::AbortOnDropHandle;

/// How long one call may take.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The pause after a failure, at first and at most. It doubles, because clouds limit the rate of calls.
const MIN_PAUSE: Duration = Duration::from_secs(2);
const MAX_PAUSE: Duration = Duration::from_secs(60);
/// How long after a failure other routers are preferred.
const PENALTY: Duration = Duration::from_secs(120);
/// How much of its standard error is reported, in bytes.
const MAX_OUTPUT: usize = 512;

pub(super) struct Hook {
    program: Option<PathBuf>,
    /// Ends when all calls have succeeded.
    calls: Option<AbortOnDropHandle<()>>,
    failure: Arc<Mutex<Option<(Instant, String)>>>,
}

impl Hook {
    pub(super) fn new(program: Option<PathBuf>) -> Self {
        Self { program, calls: None, failure: Arc::default() }
    }

    /// Calls the program for each address in the background, until it succeeds.
    pub(super) fn acquire(&mut self, addresses: Vec<IpAddr>) {
        let Some(program) = self.program.clone() else { return };
        let failure = Arc::clone(&self.failure);
        self.calls = Some(AbortOnDropHandle::new(tokio::spawn(async move {
            let mut pause = MIN_PAUSE;
            for address in addresses {
                while let Err(why) = call(&program, address).await {
                    let problem = format!("the hook {} failed for {address}: {why}", program.display());
                    problems::incident("floating hook", problem.clone());
                    *failure.lock() = Some((Instant::now(), problem));
                    tokio::time::sleep(pause).await;
                    pause = (pause * 2).min(MAX_PAUSE);
                }
            }
            *failure.lock() = None;
        })));
    }

    /// Kills a call that is under way: it would take the addresses from their new holder.
    pub(super) fn cancel(&mut self) {
        self.calls = None;
    }

    /// Whether the cloud has been told, or need not be.
    pub(super) fn has_succeeded(&self) -> bool {
        self.program.is_none() || self.calls.as_ref().is_some_and(AbortOnDropHandle::is_finished)
    }

    /// The hook's recent failure, if any.
    pub(super) fn failure(&self) -> Option<String> {
        self.failure.lock().clone().filter(|(at, _)| at.elapsed() < PENALTY).map(|(_, problem)| problem)
    }
}

async fn call(program: &Path, address: IpAddr) -> Result<(), String> {
    let mut command = tokio::process::Command::new(program);
    command.args(["acquire", &address.to_string()]).env_remove("ROADSTEAD_JOIN_TOKEN");
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().map_err(|error| error.to_string())?;
    let stderr = child.stderr.take();
    let mut output = Vec::new();
    let read = async {
        let Some(mut stderr) = stderr else { return };
        let mut piece = [0; MAX_OUTPUT];
        while let Ok(length @ 1..) = stderr.read(&mut piece).await {
            output.extend(piece.iter().take(length.min(MAX_OUTPUT - output.len())));
        }
    };
    let exited = async {
        // A process that it leaves behind may keep the pipe open, so the pipe's end is not waited for.
        tokio::select! {
            biased;
            () = read => {}
            _ = child.wait() => {}
        }
        child.wait().await
    };
    let ended = tokio::time::timeout(TIMEOUT, exited).await;
    match ended {
        Ok(Ok(status)) if status.success() => Ok(()),
        Ok(Ok(status)) => Err(format!("{status}: {}", String::from_utf8_lossy(&output).trim())),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!("it did not exit within {} s", TIMEOUT.as_secs())),
    }
}
