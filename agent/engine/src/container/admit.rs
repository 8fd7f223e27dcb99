//! Lets a further process into a running container: it is made up to its program, compared with what was asked for,
//! and only then executes it. One that differs is killed.

use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use agent_runtime::attest::AttestError;
use agent_runtime::container::{ContainerSpec, ExecSpec};
use agent_runtime::keeper::client::{Client, ClientError};
use agent_runtime::keeper::protocol::ErrorKind;

use super::ContainerEventKind;
use super::exec::Execs;
use super::life::SIGKILL;
use super::record::{Entry, short};
use crate::EngineError;
use crate::attestor::Attestor;

/// A process that is to be sent into a container.
pub(crate) struct ExecProcess {
    pub(crate) spec: ExecSpec,
    /// What the container was made from.
    pub(crate) container: ContainerSpec,
    /// Attached from its first byte.
    pub(crate) socket: Option<UnixStream>,
}

/// Why it does not run.
enum Failed {
    Keeper(ClientError),
    Attestation(AttestError),
}

impl From<ClientError> for Failed {
    fn from(error: ClientError) -> Self {
        Failed::Keeper(error)
    }
}

impl Execs {
    /// Runs it; answers its process id.
    pub(crate) async fn admit(&self, entry: &Arc<Entry>, further: ExecProcess) -> Result<i32, EngineError> {
        let attestor = Arc::clone(&self.attestor);
        let of = Arc::clone(entry);
        let exec = further.spec.id.clone();
        let trace = entry.live().record.config.traceparent.clone();
        let ask = move |client: &mut Client| send_in(client, &further, &of, &attestor);
        match self.keeper.run(trace, ask).await? {
            Ok(pid) => Ok(pid),
            Err(Failed::Keeper(error)) => Err(exec_failed(entry, &error)),
            Err(Failed::Attestation(error)) if error.has_ended() => Err(not_running(entry)),
            Err(Failed::Attestation(error)) => {
                tracing::error!(container = entry.id, exec, %error, "an exec failed the isolation check and was killed");
                let kind = ContainerEventKind::AttestFailed { exec: Some(exec), reason: error.to_string() };
                self.announcer.tell(entry, kind);
                let reason = format!("{error}; its program was not run, please report this as a bug");
                Err(EngineError::Exec { id: short(&entry.id), reason, exit_code: 125 })
            }
        }
    }
}

fn send_in(
    client: &mut Client,
    further: &ExecProcess,
    entry: &Entry,
    attestor: &Attestor,
) -> Result<i32, Failed> {
    let ExecProcess { spec, container, socket } = further;
    let (pid, held) = client.exec_held(&entry.id, spec, socket.as_ref().map(AsFd::as_fd))?;
    if !held {
        // It runs already, and may by now be what no specification said.
        tracing::warn!(
            keeper = client.pid(),
            "the keeper is older than the agent, so this exec's isolation was not verified"
        );
        return Ok(pid);
    }
    // Not before: the container may have been restarted since it was asked for.
    let first = entry.live().record.life.pid.unwrap_or_default();
    if let Err(error) = attestor.check_exec(container, spec, pid, first, client.pid()) {
        // It would end with this connection as well.
        let _ = client.kill(&spec.id, SIGKILL);
        return Err(Failed::Attestation(error));
    }
    client.let_in(&spec.id)?;
    Ok(pid)
}

fn not_running(entry: &Entry) -> EngineError {
    let needs = "exec needs a running container";
    EngineError::State { id: short(&entry.id), state: entry.state(), needs }
}

fn exec_failed(entry: &Entry, error: &ClientError) -> EngineError {
    let exit_code = match error {
        ClientError::Refused { kind: ErrorKind::NoProgram, .. } => 127,
        ClientError::Refused { kind: ErrorKind::NotExecutable, .. } => 126,
        ClientError::Refused { kind: ErrorKind::State | ErrorKind::NotFound, .. } => {
            return not_running(entry);
        }
        _ => 125,
    };
    EngineError::Exec { id: short(&entry.id), reason: error.to_string(), exit_code }
}
