//! Where Docker's socket of this host is.

use std::path::PathBuf;

use crate::error::{CommandError, Kind};
use crate::global::Global;

/// Where Docker's own clients look first.
const USUAL: &str = "/run/docker.sock";

/// The socket of the agent that `ctl` would ask, which has it beside its own, or the usual one.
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
