//! The gRPC service `Exec`: further processes in running containers. A session is the process' terminal or pipes
//! until it has ended or the client hangs up. The process goes on then; it sees the end of its input, as with Docker, where the
//! client was one of this host and so has ended.

use agent_engine::{Attachment, Engine, ExecConfig};
use agent_node::{convert, error};
use proto::v1::exec_server::Exec;
use proto::v1::exec_session_request::Message as Up;
use proto::v1::exec_session_response::Message as Down;
use proto::{Reply, Responses, Streaming, v1};
use tokio::io::{AsyncWriteExt, WriteHalf};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status};
use tracing::{Instrument, debug};

use super::attach::{self, Output, output_down};
use super::reach::Reach;
use super::{Api, STREAM_QUEUE, traced};

/// Signals have numbers from 1 to this.
const SIGNAL_MAX: i32 = 64;

#[tonic::async_trait]
impl Exec for Api {
    async fn session(
        &self,
        request: Request<Streaming<v1::ExecSessionRequest>>,
    ) -> Reply<Responses<v1::ExecSessionResponse>> {
        let is_local = attach::is_local(&request);
        let reach = Reach::of(&request);
        traced("ExecSession", request, async |requests| session(self, requests, is_local, reach).await).await
    }

    async fn start(&self, request: Request<v1::StartExecRequest>) -> Reply<v1::StartExecResponse> {
        let reach = Reach::of(&request);
        traced("StartExec", request, async |request| start(self, request, reach).await).await
    }

    async fn kill(&self, request: Request<v1::KillExecRequest>) -> Reply<v1::KillExecResponse> {
        traced("KillExec", request, async |request| kill(self, &request).await).await
    }
}

async fn start(
    api: &Api,
    request: v1::StartExecRequest,
    reach: Reach,
) -> Result<v1::StartExecResponse, Status> {
    let spec = request.spec.ok_or_else(|| error::invalid_field("spec", "it is missing"))?;
    reach.check(&api.engine, &spec.container, spec.privileged)?;
    let container = spec.container.clone();
    let started = api.engine.exec(&container, config(spec, false)).await;
    let (exec, _) = started.map_err(|fault| error::engine(&fault))?;
    Ok(v1::StartExecResponse { id: exec.id })
}

async fn kill(api: &Api, request: &v1::KillExecRequest) -> Result<v1::KillExecResponse, Status> {
    if !(1..=SIGNAL_MAX).contains(&request.signal) {
        let rule = format!("{} is not a signal from 1 to {SIGNAL_MAX}", request.signal);
        return Err(error::invalid_field("signal", rule));
    }
    api.engine.exec_kill(&request.id, request.signal).await.map_err(|fault| error::engine(&fault))?;
    Ok(v1::KillExecResponse {})
}

fn config(spec: v1::ExecSpec, attach: bool) -> ExecConfig {
    ExecConfig {
        command: spec.command,
        env: spec.env,
        user: spec.user,
        working_dir: spec.working_dir,
        privileged: spec.privileged,
        terminal: spec.terminal,
        open_stdin: spec.stdin,
        window: convert::window(spec.rows, spec.columns),
        attach,
        quiet: false,
    }
}

async fn session(
    api: &Api,
    mut requests: Streaming<v1::ExecSessionRequest>,
    is_local: bool,
    reach: Reach,
) -> Result<Responses<v1::ExecSessionResponse>, Status> {
    let (id, attachment) = match requests.message().await?.and_then(|first| first.message) {
        Some(Up::Start(spec)) => {
            reach.check(&api.engine, &spec.container, spec.privileged)?;
            let container = spec.container.clone();
            let started = api.engine.exec(&container, config(spec, true)).await;
            let (exec, attachment) = started.map_err(|fault| error::engine(&fault))?;
            (exec.id, attachment.ok_or_else(|| Status::internal("the process has no streams"))?)
        }
        Some(Up::Attach(id)) => {
            let exec = api.engine.exec_info(&id).map_err(|fault| error::engine(&fault))?;
            reach.check(&api.engine, &exec.container, false)?;
            let attachment = api.engine.exec_attach(&id).await.map_err(|fault| error::engine(&fault))?;
            (id, attachment)
        }
        _ => {
            return Err(error::invalid_field("start", "the first message must say what to run or attach to"));
        }
    };
    let (to, stream) = mpsc::channel(STREAM_QUEUE);
    let started = v1::ExecStarted { id: id.clone(), terminal: attachment.raw };
    // The channel is new and has room.
    let _ = to.try_send(Ok(message(Down::Started(started))));
    let engine = api.engine.clone();
    let work = async move {
        let raw = attachment.raw;
        let (from, input) = tokio::io::split(attachment);
        let output = Output { to: to.clone(), say: said };
        let gone = to;
        let input = async {
            let left = input_up(&engine, &id, requests, input).await;
            gone.closed().await;
            attach::leave(left.filter(|_| is_local && !raw)).await;
        };
        tokio::select! {
            () = output_down(from, raw, &output) => tell_exit(&engine, &id, &gone).await,
            // Both halves are dropped, and with them the attachment.
            () = input => {}
        }
    };
    tokio::spawn(work.in_current_span());
    Ok(Box::pin(ReceiverStream::new(stream)))
}

fn message(message: Down) -> v1::ExecSessionResponse {
    v1::ExecSessionResponse { message: Some(message) }
}

fn said(data: Vec<u8>, stderr: bool) -> v1::ExecSessionResponse {
    message(Down::Output(v1::ExecOutput { data, stderr }))
}

/// Follows all of the output.
async fn tell_exit(engine: &Engine, id: &str, to: &mpsc::Sender<Result<v1::ExecSessionResponse, Status>>) {
    let exit = tokio::select! {
        exit = engine.exec_wait(id) => exit,
        () = to.closed() => return,
    };
    let answer = match exit {
        Ok(exit) => Ok(message(Down::Exited(v1::ExecExited { exit_code: exit.code }))),
        Err(fault) => Err(error::engine(&fault)),
    };
    let _ = to.send(answer).await;
}

/// Ends when the client has nothing more to say or is gone; answers the input, if nobody has ended it.
async fn input_up(
    engine: &Engine,
    id: &str,
    mut requests: Streaming<v1::ExecSessionRequest>,
    to: WriteHalf<Attachment>,
) -> Option<WriteHalf<Attachment>> {
    let mut to = Some(to);
    while let Ok(Some(request)) = requests.message().await {
        match request.message {
            Some(Up::Stdin(data)) => {
                if let Some(stdin) = &mut to
                    && let Err(fault) = stdin.write_all(&data).await
                {
                    debug!(exec = id, %fault, "its input is closed");
                    to = None;
                }
            }
            Some(Up::Resize(size)) => {
                if let Some(size) = convert::window(size.rows, size.columns)
                    && let Err(fault) = engine.exec_resize(id, size).await
                {
                    debug!(exec = id, %fault, "not resized");
                }
            }
            Some(Up::StdinClosed(true)) => {
                if let Some(mut stdin) = to.take() {
                    let _ = stdin.shutdown().await;
                }
            }
            Some(Up::StdinClosed(false) | Up::Start(_) | Up::Attach(_)) | None => {}
        }
    }
    to
}
