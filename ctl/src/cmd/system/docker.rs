//! Docker's socket of this host, for Docker's clients elsewhere: `docker -H ssh://HOST` runs `docker system dial-stdio` there and
//! speaks through it.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use tokio::io::{AsyncWriteExt, copy, stdin, stdout};
use tokio::net::UnixStream;

use crate::error::{CommandError, Kind};
use crate::global::Global;

/// Where Docker's own clients look first.
const USUAL: &str = "/run/docker.sock";

/// The socket of the agent that `ctl` would ask, which has it beside its own, or the usual one.
///
/// # Errors
/// When there is none.
pub(crate) fn socket(global: &Global) -> Result<PathBuf, CommandError> {
    let agent = crate::cmd::agent_socket(global)?;
    let beside = agent.parent().map(|folder| folder.join("docker.sock"));
    let found = beside.into_iter().chain([PathBuf::from(USUAL)]).find(|path| path.exists());
    found.ok_or_else(|| {
        CommandError::new(
            Kind::Environment,
            format!("there is no Docker API socket next to {}", agent.display()),
        )
        .hint("is the agent running?  systemctl status roadstead-agent")
    })
}

/// Passes standard input on to the socket, and its answers to standard output, until both have ended.
///
/// # Errors
/// When nobody answers there.
pub(super) async fn dial(global: &Global) -> Result<ExitCode, CommandError> {
    let path = socket(global)?;
    let failed = |error: std::io::Error| {
        CommandError::new(Kind::Environment, format!("cannot reach {}: {error}", Path::display(&path)))
    };
    let (mut answers, mut requests) = UnixStream::connect(&path).await.map_err(failed)?.into_split();
    let sent = async {
        copy(&mut stdin(), &mut requests).await?;
        requests.shutdown().await
    };
    let received = async {
        let mut output = stdout();
        copy(&mut answers, &mut output).await?;
        output.flush().await
    };
    // Who hears the last answer needs no further requests.
    tokio::pin!(sent, received);
    tokio::select! {
        done = &mut received => done.map_err(failed)?,
        done = &mut sent => {
            done.map_err(failed)?;
            received.await.map_err(failed)?;
        }
    }
    #[expect(clippy::exit, reason = "a terminal that is still being read would keep the process")]
    std::process::exit(0)
}
