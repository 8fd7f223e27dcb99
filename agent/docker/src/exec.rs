//! Further processes in containers. Docker's clients prepare one, then start it; the engine knows only those that run,
//! so what is prepared is kept here until then.

use std::collections::VecDeque;
use std::sync::Arc;

use agent_engine::{Attachment, ContainerState, Engine, EngineError, ExecConfig, ExecInfo};
use axum::Json;
use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use parking_lot::{Mutex, MutexGuard};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::{AsyncWrite, AsyncWriteExt};

use crate::body;
use crate::create::{Words, window};
use crate::error::ApiError;
use crate::lifecycle::size;
use crate::query::Params;
use crate::stream::{self, Line, Wanted};

/// How long a client waits for the exit code of a program that says nothing more.
const SETTLED: std::time::Duration = std::time::Duration::from_secs(10);
/// So many are remembered.
const MAX_EXECS: usize = 1024;

/// Those that clients have prepared, the oldest first. Clones are the same.
#[derive(Debug, Clone, Default)]
pub(crate) struct Execs(Arc<Mutex<VecDeque<Exec>>>);

#[derive(Debug, Clone)]
struct Exec {
    id: String,
    container: String,
    config: ExecConfig,
    wanted: Wanted,
    phase: Phase,
}

#[derive(Debug, Clone)]
enum Phase {
    Prepared,
    Starting,
    /// With the engine's id.
    Started(String),
    /// With the exit code that shells have for it.
    Failed(i32),
}

impl Execs {
    /// The data behind this lock is valid between any two statements.
    fn all(&self) -> MutexGuard<'_, VecDeque<Exec>> {
        self.0.lock()
    }

    fn get(&self, id: &str) -> Result<Exec, ApiError> {
        let found = self.all().iter().find(|exec| exec.id == id).cloned();
        found.ok_or_else(|| ApiError::NoSuchExec(id.to_owned()))
    }

    fn set(&self, id: &str, phase: Phase) {
        if let Some(exec) = self.all().iter_mut().find(|exec| exec.id == id) {
            exec.phase = phase;
        }
    }

    /// Each is started once.
    fn take(&self, id: &str) -> Result<Exec, ApiError> {
        let mut all = self.all();
        let exec =
            all.iter_mut().find(|exec| exec.id == id).ok_or_else(|| ApiError::NoSuchExec(id.to_owned()))?;
        if !matches!(exec.phase, Phase::Prepared) {
            return Err(ApiError::Conflict(format!("exec {id} has already been started")));
        }
        exec.phase = Phase::Starting;
        Ok(exec.clone())
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Asked {
    attach_stdin: bool,
    attach_stdout: bool,
    attach_stderr: bool,
    detach_keys: String,
    tty: bool,
    env: Vec<String>,
    cmd: Words,
    privileged: bool,
    user: String,
    working_dir: String,
    console_size: Option<[u16; 2]>,
}

/// `POST /containers/{name}/exec`.
pub(crate) async fn create(
    State(engine): State<Engine>,
    State(execs): State<Execs>,
    Path(name): Path<String>,
    bytes: axum::body::Bytes,
) -> Result<(StatusCode, Json<Value>), ApiError> {
    let asked: Asked = body::read(&bytes)?;
    let container = engine.inspect(name.trim_start_matches('/'))?;
    let command = asked.cmd.into_list();
    if command.is_empty() {
        return Err(ApiError::BadRequest("No exec command specified".to_owned()));
    }
    match container.state {
        ContainerState::Running => {}
        ContainerState::Paused => {
            return Err(ApiError::Conflict(format!(
                "container {name} is paused, unpause the container before exec"
            )));
        }
        _ => return Err(ApiError::Conflict(format!("container {} is not running", container.id))),
    }
    let wanted = Wanted {
        stdin: asked.attach_stdin,
        stdout: asked.attach_stdout,
        stderr: asked.attach_stderr,
        ends_input: true,
        keys: stream::keys(&asked.detach_keys)?,
        frames: true,
    };
    let config = ExecConfig {
        command,
        env: asked.env,
        user: asked.user,
        working_dir: asked.working_dir,
        privileged: asked.privileged,
        terminal: asked.tty,
        open_stdin: asked.attach_stdin,
        window: asked.console_size.and_then(window),
        ..ExecConfig::default()
    };
    let id =
        new_id().map_err(|error| EngineError::File { action: "read", path: RANDOM.into(), source: error })?;
    let exec = Exec { id: id.clone(), container: container.id, config, wanted, phase: Phase::Prepared };
    let mut all = execs.all();
    if all.len() >= MAX_EXECS {
        all.pop_front();
    }
    all.push_back(exec);
    Ok((StatusCode::CREATED, Json(json!({ "Id": id }))))
}

const RANDOM: &str = "/dev/urandom";

fn new_id() -> std::io::Result<String> {
    let mut bytes = [0; 32];
    std::io::Read::read_exact(&mut std::fs::File::open(RANDOM)?, &mut bytes)?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Start {
    detach: bool,
    /// Decides about frames, whether the program has a terminal or not.
    tty: bool,
    console_size: Option<[u16; 2]>,
}

/// `POST /exec/{id}/start`.
pub(crate) async fn start(
    State(engine): State<Engine>,
    State(execs): State<Execs>,
    Path(id): Path<String>,
    mut request: Request,
) -> Result<Response, ApiError> {
    let line = Line::of(&mut request);
    let start: Start = body::read(&body::whole(request).await?)?;
    let mut exec = execs.take(&id)?;
    if let Some(size) = start.console_size.and_then(window) {
        exec.config.window = Some(size);
    }
    if start.detach {
        run(&engine, &execs, &exec).await?;
        return Ok((StatusCode::OK, Body::empty()).into_response());
    }
    exec.config.attach = true;
    exec.wanted.frames = !start.tty;
    let (answer, opening) = line.answer(start.tty);
    tokio::spawn(async move {
        let Some(mut client) = opening.open().await else { return execs.set(&id, Phase::Prepared) };
        match run(&engine, &execs, &exec).await {
            Ok((running, Some(attachment))) => {
                if stream::join(&mut client, attachment, exec.wanted).await {
                    settle(&engine, &running.id).await;
                }
            }
            Ok((_, None)) => {}
            // The answer has gone out, so the client is told in the stream, as a program would say it.
            Err(error) => tell(&mut client, start.tty, &ApiError::from(error).message()).await,
        }
        stream::close(client).await;
    });
    Ok(answer)
}

/// Clients ask for the exit code when their stream has ended, and take none for 0. Between the end of a program's output and its own
/// lies a moment, on a busy host a longer one; a program that closed its output goes on.
async fn settle(engine: &Engine, id: &str) {
    let _ = tokio::time::timeout(SETTLED, engine.exec_wait(id)).await;
}

async fn tell(client: &mut (impl AsyncWrite + Unpin), terminal: bool, text: &str) {
    let text = format!("{text}\r\n");
    let data = if terminal { text.into_bytes() } else { stream::frame(true, text.as_bytes()) };
    // It may have left.
    let _ = client.write_all(&data).await;
}

async fn run(
    engine: &Engine,
    execs: &Execs,
    exec: &Exec,
) -> Result<(ExecInfo, Option<Attachment>), EngineError> {
    let started = engine.exec(&exec.container, exec.config.clone()).await;
    execs.set(
        &exec.id,
        match &started {
            Ok((running, _)) => Phase::Started(running.id.clone()),
            Err(EngineError::Exec { exit_code, .. }) => Phase::Failed(*exit_code),
            Err(_) => Phase::Failed(126),
        },
    );
    started
}

/// `GET /exec/{id}/json`.
pub(crate) async fn inspect(
    State(engine): State<Engine>,
    State(execs): State<Execs>,
    Path(id): Path<String>,
) -> Result<Json<Value>, ApiError> {
    let exec = execs.get(&id)?;
    let (running, code, pid) = match &exec.phase {
        Phase::Prepared | Phase::Starting => (false, None, 0),
        Phase::Failed(code) => (false, Some(*code), 0),
        Phase::Started(id) => {
            let info = engine.exec_info(id)?;
            (info.exit.is_none(), info.exit.map(|exit| exit.code), info.pid)
        }
    };
    let config = &exec.config;
    let (program, arguments) = config.command.split_first().map_or(("", &[][..]), |(one, rest)| (one, rest));
    Ok(Json(json!({
        "ID": exec.id,
        "Running": running,
        "ExitCode": code,
        "ProcessConfig": {
            "tty": config.terminal,
            "entrypoint": program,
            "arguments": arguments,
            "privileged": config.privileged,
            "user": config.user,
        },
        "OpenStdin": exec.wanted.stdin,
        "OpenStderr": exec.wanted.stderr,
        "OpenStdout": exec.wanted.stdout,
        "CanRemove": !running,
        "ContainerID": exec.container,
        "DetachKeys": "",
        "Pid": pid,
    })))
}

/// `POST /exec/{id}/resize`.
pub(crate) async fn resize(
    State(engine): State<Engine>,
    State(execs): State<Execs>,
    Path(id): Path<String>,
    params: Params,
) -> Result<StatusCode, ApiError> {
    let Phase::Started(running) = execs.get(&id)?.phase else {
        return Err(ApiError::Conflict(format!("exec {id} is not running")));
    };
    engine.exec_resize(&running, size(&params)?).await?;
    Ok(StatusCode::OK)
}
