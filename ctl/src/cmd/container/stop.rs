//! `ctl container stop` and `restart`: how a container is asked to end.

use std::process::ExitCode;

use proto::v1::{RestartContainerRequest, StopContainerRequest};

use super::several::{Containers, each};
use crate::error::CommandError;
use crate::global::Global;

/// Stop containers: send the stop signal, then SIGKILL after a timeout
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Time to wait before sending SIGKILL, such as 30 or 2m; -1 waits indefinitely (default: the container's
    /// --stop-timeout, or 10s)
    #[arg(
        long = "timeout",
        short = 't',
        alias = "time",
        value_name = "DURATION",
        value_parser = seconds,
        allow_negative_numbers = true
    )]
    timeout: Option<i64>,
    /// Signal to send first (default: the container's stop signal, or TERM)
    #[arg(long, short = 's', default_value = "", hide_default_value = true)]
    signal: String,
    /// Which containers.
    #[command(flatten)]
    pub(super) containers: Containers,
}

impl Args {
    /// Seconds, and whether it is never killed.
    fn grace(&self) -> (Option<u32>, bool) {
        match self.timeout {
            Some(seconds) if seconds < 0 => (None, true),
            seconds => (seconds.map(|seconds| u32::try_from(seconds).unwrap_or(u32::MAX)), false),
        }
    }
}

fn seconds(text: &str) -> Result<i64, String> {
    text.parse().or_else(|_| container_spec::notation::seconds(text)).map_err(|_| {
        format!("{text:?} is not a number of seconds or a duration such as 2m; -1 waits indefinitely")
    })
}

/// Stops each container; one that does not run is stopped already.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let agent = crate::cmd::agent(global).await?;
    let (grace_seconds, wait_forever) = args.grace();
    let signal = args.signal;
    each(args.containers.containers, async |container| {
        let signal = signal.clone();
        let request = StopContainerRequest { container, grace_seconds, signal, wait_forever };
        agent.clone().stop_container(request).await.map(drop)
    })
    .await
}

/// Stops each container that runs, and starts all of them.
pub(super) async fn restart(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let agent = crate::cmd::agent(global).await?;
    let (grace_seconds, wait_forever) = args.grace();
    let signal = args.signal;
    each(args.containers.containers, async |container| {
        let signal = signal.clone();
        let request = RestartContainerRequest { container, grace_seconds, signal, wait_forever };
        agent.clone().restart_container(request).await.map(drop)
    })
    .await
}
