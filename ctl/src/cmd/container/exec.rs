//! `ctl container exec`: a further program in a running container, with a
//! terminal or pipes of its own. The exit code is the program's, as with
//! Docker; 126 and 127 mean that it could not be executed, 125 that Roadstead
//! failed. When the agent goes away the program lives on, and so does this side.

use std::process::ExitCode;

use proto::Streaming;
use proto::v1::exec_client::ExecClient;
use proto::v1::exec_session_request::Message as Request;
use proto::v1::exec_session_response::Message as Response;
use proto::v1::{
    ExecSessionRequest, ExecSessionResponse, ExecSpec, ExecStarted, KillExecRequest, StartExecRequest,
};
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;

use super::attach::{RETRY, TIMEOUT};
use super::detach::Keys;
use super::locate::{self, Located, Named};
use super::options::variables_of;
use super::session::{Down, End, Input, Line, Options, Up, relay};
use crate::cmd::program::{self, misplaced};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;
use crate::terminal::{self, RawMode};

type Client = ExecClient;

/// Run a command in a running container
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Keep standard input open
    #[arg(long, short = 'i')]
    interactive: bool,
    /// Allocate a pseudo-terminal (TTY)
    #[arg(long, short = 't')]
    tty: bool,
    /// Allocate no pseudo-terminal. For a service, -i and on a terminal also -t are the default
    #[arg(long, short = 'T', alias = "no-TTY", conflicts_with = "tty")]
    no_tty: bool,
    /// Use this replica of a service (default: the first that runs)
    #[arg(long, value_name = "SLOT")]
    index: Option<u32>,
    /// Run the command in the background and print its exec ID
    #[arg(long, short = 'd')]
    detach: bool,
    /// Set an environment variable: NAME=VALUE
    #[arg(long, short = 'e', value_name = "VARIABLE", value_parser = super::options::notation::env)]
    env: Vec<String>,
    /// Read environment variables from a file, one NAME=VALUE per line
    #[arg(long, value_name = "FILE")]
    env_file: Vec<std::path::PathBuf>,
    /// Run as this user: UID[:GID], or a user name defined in the container
    #[arg(long, short = 'u', default_value = "", hide_default_value = true)]
    user: String,
    /// Working directory inside the container
    #[arg(long, short = 'w', default_value = "", hide_default_value = true)]
    workdir: String,
    /// Give the command all capabilities inside the container and disable seccomp
    #[arg(long)]
    privileged: bool,
    /// Key sequence that detaches from the container's terminal
    #[arg(long, value_name = "KEYS", default_value = "ctrl-p,ctrl-q")]
    detach_keys: Keys,
    /// Name or ID of a container, or the name of a service, then the command and its arguments; options
    /// after the container go to the command
    #[arg(value_names = ["CONTAINER", "COMMAND"], num_args = 2.., required = true, trailing_var_arg = true)]
    container: Vec<String>,
}

/// Runs it.
pub(super) async fn run(global: &Global, mut args: Args) -> Result<ExitCode, CommandError> {
    let Some(name) = args.container.first_mut() else { return Err(crate::cmd::usage("name a container")) };
    let Located { global, named } = locate::task(global, name, args.index).await?;
    let global = &global;

    // Scripts that name a container keep Docker's defaults.
    let is_typed = terminal::is_interactive();
    if !args.detach && (named == Named::Service || named == Named::Both && is_typed) {
        args.interactive = true;
        args.tty = if args.tty { terminal::stdin_is_terminal() } else { is_typed && !args.no_tty };
    } else if named == Named::Both && !args.interactive && !args.detach && !terminal::stdin_is_terminal() {
        output::note("note: that is also a container's name, so standard input is sent only with -i");
    }

    let options = Options {
        stdin: args.interactive && !args.detach,
        terminal: args.tty,
        keys: args.detach_keys,
        ..Options::default()
    };
    terminal::needed_for(options.terminal && options.stdin)?;
    let detach = args.detach;
    let spec = spec_of(args)?;
    let command = spec.command.clone();
    let mut client = connect(global).await?;
    if detach {
        let request = StartExecRequest { spec: Some(spec) };
        let started = client.start(request).await.map_err(|status| misplaced(status.into(), &command))?;
        output::line(&started.into_inner().id);
        return Ok(ExitCode::SUCCESS);
    }
    let started = open(&mut client, Request::Start(spec)).await;
    let (line, started) = started.map_err(|error| misplaced(error, &command))?;
    be_terminal(global, client, line, started, options).await
}

/// Is the terminal of a process that was started before.
pub(super) async fn come_back(
    global: &Global,
    id: &str,
    mut options: Options,
) -> Result<ExitCode, CommandError> {
    let mut client = connect(global).await?;
    let (line, started) = open(&mut client, Request::Attach(id.to_owned())).await?;
    options.terminal = started.terminal;
    be_terminal(global, client, line, started, options).await
}

fn spec_of(args: Args) -> Result<ExecSpec, CommandError> {
    let mut env = variables_of(&args.env_file)?;
    env.extend(args.env);
    let (rows, columns) = terminal::size().filter(|_| args.tty).unwrap_or((24, 80));
    let (container, mut command) = program::split(args.container);
    // People who come from kubectl write `exec NAME -- COMMAND`, and no program is called so.
    if command.first().is_some_and(|first| first == "--") {
        command.remove(0);
    }
    Ok(ExecSpec {
        container,
        command,
        env,
        user: args.user,
        working_dir: args.workdir,
        privileged: args.privileged,
        terminal: args.tty,
        stdin: args.interactive,
        rows: rows.into(),
        columns: columns.into(),
    })
}

async fn connect(global: &Global) -> Result<Client, CommandError> {
    crate::cmd::host(global).await.map(ExecClient::new)
}

async fn open(client: &mut Client, first: Request) -> Result<(Line, ExecStarted), CommandError> {
    let (up, requests) = mpsc::channel(16);
    let requests = tokio_stream::once(message(first)).chain(ReceiverStream::new(requests).map(upward));
    let mut down: Streaming<ExecSessionResponse> = client.session(requests).await?.into_inner();
    let started = match down.message().await?.and_then(|first| first.message) {
        Some(Response::Started(started)) => started,
        _ => return Err(CommandError::internal("the agent did not confirm that the process started")),
    };
    let down = Box::pin(down.map(|message| message.map(downward)));
    Ok((Line { up, down }, started))
}

fn message(message: Request) -> ExecSessionRequest {
    ExecSessionRequest { message: Some(message) }
}

fn upward(up: Up) -> ExecSessionRequest {
    message(match up {
        Up::Stdin(data) => Request::Stdin(data),
        Up::Resize(size) => Request::Resize(size),
        Up::StdinClosed => Request::StdinClosed(true),
    })
}

fn downward(message: ExecSessionResponse) -> Down {
    match message.message {
        Some(Response::Output(piece)) => Down::Output { data: piece.data, stderr: piece.stderr },
        Some(Response::Exited(exited)) => Down::Exited(exited.exit_code),
        Some(Response::Started(_)) | None => Down::Nothing,
    }
}

async fn be_terminal(
    global: &Global,
    client: Client,
    line: Line,
    started: ExecStarted,
    options: Options,
) -> Result<ExitCode, CommandError> {
    let raw = if options.is_typed_to() { RawMode::enter().ok() } else { None };
    let outcome = keep_attached(global, client, line, &started.id, options).await;
    drop(raw);
    if let Ok(None) = outcome {
        let id = &started.id;
        output::note(&format!(
            "\ndetached; the process keeps running. Reattach with:  ctl container attach --exec {id}"
        ));
    }
    Ok(ExitCode::from(outcome?.unwrap_or(0)))
}

/// Answers the exit code; `None` when the user left.
async fn keep_attached(
    global: &Global,
    mut client: Client,
    mut line: Line,
    id: &str,
    options: Options,
) -> Result<Option<u8>, CommandError> {
    let mut input = Input::new(options);
    loop {
        let signal = async |signal| kill(&client, id, signal).await;
        match relay(&mut line, &mut input, options, signal).await? {
            End::Reader => return Ok(Some(output::READER_GONE)),
            End::Left => return Ok(None),
            End::Exited(code) => return Ok(Some(u8::try_from(code).unwrap_or(255))),
            End::Agent | End::Output => {}
        }
        (client, line) = reconnect(global, id).await?;
    }
}

async fn kill(client: &Client, id: &str, signal: i32) {
    let request = KillExecRequest { id: id.to_owned(), signal };
    if let Err(status) = client.clone().kill(request).await {
        output::note(&format!("the signal did not reach the process: {}", status.message()));
    }
}

/// Attaches again, until the timeout.
async fn reconnect(global: &Global, id: &str) -> Result<(Client, Line), CommandError> {
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    loop {
        let attempt = async {
            let mut client = connect(global).await?;
            let (line, _) = open(&mut client, Request::Attach(id.to_owned())).await?;
            Ok::<_, CommandError>((client, line))
        };
        match attempt.await {
            Ok(again) => return Ok(again),
            Err(error) if error.kind == Kind::NotFound => {
                return Err(CommandError::new(
                    Kind::Run,
                    "the process is gone and its exit code is unknown",
                )
                .hint("its container or the agent's keeper process may have exited:  ctl container ls --all"));
            }
            Err(error) if tokio::time::Instant::now() > deadline => {
                return Err(error
                    .hint(format!("the process may still be running:  ctl container attach --exec {id}")));
            }
            Err(_) => tokio::time::sleep(RETRY).await,
        }
    }
}
