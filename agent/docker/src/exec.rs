//! `docker exec`: creates, starts, inspects and resizes exec instances.

use agent_engine::{Attachment, ContainerState, Engine, EngineError, ExecConfig, ExecInfo};
use axum::Json;
use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::{AsyncWrite, AsyncWriteExt};

use self::table::{Exec, Execs, Phase};
use crate::body;
use crate::error::ApiError;
use crate::model::{StringOrList, window};
use crate::query::{Params, window_size};
use crate::stream::{self, Options, Transport};

pub(crate) mod table;

/// For a process to exit after its output has ended.
const EXIT_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct CreateRequest {
    attach_stdin: bool,
    attach_stdout: bool,
    attach_stderr: bool,
    detach_keys: String,
    tty: bool,
    env: Vec<String>,
    cmd: StringOrList,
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
    let request: CreateRequest = body::read(&bytes)?;
    let container = engine.inspect(name.trim_start_matches('/'))?;
    let command = request.cmd.into_list();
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
    let options = Options {
        stdin: request.attach_stdin,
        stdout: request.attach_stdout,
        stderr: request.attach_stderr,
        ends_input: true,
        keys: stream::keys(&request.detach_keys)?,
        frames: true,
    };
    let config = ExecConfig {
        command,
        env: request.env,
        user: request.user,
        working_dir: request.working_dir,
        privileged: request.privileged,
        terminal: request.tty,
        open_stdin: request.attach_stdin,
        window: request.console_size.and_then(window),
        ..ExecConfig::default()
    };
    let id =
        new_id().map_err(|error| EngineError::File { action: "read", path: RANDOM.into(), source: error })?;
    let exec = Exec { id: id.clone(), container: container.id, config, options, phase: Phase::Created };
    execs.add(exec);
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
struct StartRequest {
    detach: bool,
    /// Whether the output is sent without frames, regardless of whether the process has a terminal.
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
    let transport = Transport::of(&mut request);
    let start: StartRequest = body::read(&body::whole(request).await?)?;
    let mut exec = execs.begin_start(&id)?;
    if let Some(size) = start.console_size.and_then(window) {
        exec.config.window = Some(size);
    }
    if start.detach {
        run(&engine, &execs, &exec).await?;
        return Ok((StatusCode::OK, Body::empty()).into_response());
    }
    exec.config.attach = true;
    exec.options.frames = !start.tty;
    let (response, opening) = transport.respond(start.tty);
    tokio::spawn(async move {
        let Some(mut client) = opening.open().await else { return execs.set(&id, Phase::Created) };
        match run(&engine, &execs, &exec).await {
            Ok((running, Some(attachment))) => {
                if stream::join(&mut client, attachment, exec.options).await {
                    wait_for_exit(&engine, &running.id).await;
                }
            }
            Ok((_, None)) => {}
            // The status has been sent, so the error goes into the stream.
            Err(error) => write_error(&mut client, start.tty, &ApiError::from(error).message()).await,
        }
        stream::close(client).await;
    });
    Ok(response)
}

/// Clients ask for the exit code as soon as their stream ends, and take a missing one for 0. A process exits a moment
/// after its output ends, or much later if it closed its output itself.
async fn wait_for_exit(engine: &Engine, id: &str) {
    let _ = tokio::time::timeout(EXIT_TIMEOUT, engine.exec_wait(id)).await;
}

async fn write_error(client: &mut (impl AsyncWrite + Unpin), terminal: bool, text: &str) {
    let text = format!("{text}\r\n");
    let data = if terminal { text.into_bytes() } else { stream::frame(true, text.as_bytes()) };
    // The client may have disconnected.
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
        Phase::Created | Phase::Starting => (false, None, 0),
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
        "OpenStdin": exec.options.stdin,
        "OpenStderr": exec.options.stderr,
        "OpenStdout": exec.options.stdout,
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
    engine.exec_resize(&running, window_size(&params)?).await?;
    Ok(StatusCode::OK)
}
