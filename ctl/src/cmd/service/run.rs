//! `ctl service run`: creates a one-off job, attaches to its container, starts it, and removes it when it has ended.

pub(super) mod job;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use proto::v1::{
    ContainerLogsRequest, ContainerSpec, Logging, ServiceSpec, Task, TaskOptions, TaskState,
    WaitContainerRequest,
};

use self::job::Job;
use crate::client::Node;
use crate::cmd::container::attach;
use crate::cmd::container::options::notation;
use crate::cmd::container::session::{End, Input, Options, relay};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, rows::state_name};
use crate::signal::{Listener, Signal};
use crate::terminal::{self, RawMode};

/// After this time without a container, the user is told what the task is waiting for.
const QUIET_WAIT: Duration = Duration::from_secs(3);

const EXAMPLES: &str = "\
Examples:
  # Migrate the database with the web service's image and secrets
  ctl service run shop_web -- ./manage.py migrate
  # Dump the running database to a file on this machine
  ctl service run shop_db -- pg_dump -h db -U postgres shop > shop.sql";

/// Run a one-off command with a service's image, settings and data
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct Args {
    /// Keep standard input open
    #[arg(long, short = 'i', conflicts_with = "detach")]
    pub(in crate::cmd) interactive: bool,
    /// Allocate a pseudo-terminal (TTY)
    #[arg(long, short = 't')]
    pub(in crate::cmd) tty: bool,
    /// The user has not asked for those two, so one who may not attach gets the command's log instead.
    #[arg(skip)]
    pub(in crate::cmd) are_streams_optional: bool,
    /// Run the command in the background and print the name of its job, which stays until `ctl service rm`
    #[arg(long, short = 'd')]
    pub(in crate::cmd) detach: bool,
    /// Set an environment variable: NAME=VALUE
    #[arg(long, short = 'e', value_name = "VARIABLE", value_parser = notation::env)]
    pub(in crate::cmd) env: Vec<String>,
    /// Override the service's entrypoint
    #[arg(long)]
    pub(in crate::cmd) entrypoint: Option<String>,
    /// Run as this user: UID[:GID], or a user name defined in the image
    #[arg(long, short = 'u')]
    pub(in crate::cmd) user: Option<String>,
    /// Working directory inside the container
    #[arg(long, short = 'w')]
    pub(in crate::cmd) workdir: Option<String>,
    /// Run on the node with this name; if the service has data, it must have some there
    #[arg(long, value_name = "NODE")]
    pub(in crate::cmd) node: Option<String>,
    /// Accepted for compatibility with `docker compose run`; the container is always removed
    #[arg(long, hide = true, conflicts_with = "detach")]
    pub(in crate::cmd) rm: bool,
    /// Service name or ID
    pub(in crate::cmd) service: String,
    /// The command and its arguments (default: the service's command)
    #[arg(trailing_var_arg = true)]
    pub(in crate::cmd) command: Vec<String>,
}

impl Args {
    fn can_do_without_input(&self) -> bool {
        // What is piped in must not be dropped.
        !self.interactive && !self.tty || self.are_streams_optional && terminal::stdin_is_terminal()
    }

    fn request(&self, source: Source) -> ServiceSpec {
        // A reader that falls behind the rotation of the log would lose output.
        let unrotated = [("max-size", "100m"), ("max-file", "1000")];
        let options = unrotated.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let overrides = ContainerSpec {
            entrypoint: self.entrypoint.iter().cloned().collect(),
            command: self.command.clone(),
            env: self.env.clone(),
            user: self.user.clone().unwrap_or_default(),
            working_dir: self.workdir.clone().unwrap_or_default(),
            placement_constraints: self.node.iter().map(|node| format!("node.hostname=={node}")).collect(),
            logging: (source == Source::Log).then(|| Logging { driver: "local".to_owned(), options }),
            ..ContainerSpec::default()
        };
        let is_attached = source == Source::Attach;
        let options = TaskOptions {
            terminal: self.tty && is_attached,
            stdin: self.interactive && is_attached,
            ..TaskOptions::default()
        };
        job::request(&self.service, overrides, options)
    }
}

/// Where the command's output is read from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Source {
    Attach,
    /// For users who may change the service but not enter its containers.
    Log,
}

/// How following a job ended.
#[derive(Debug)]
enum Outcome {
    /// `ctl` exits with this code.
    Exited(u8),
    /// The command runs on, as the user asked.
    Detached,
    /// The command may run on, but its output no longer arrives.
    Disconnected,
    /// The user may not attach. The command was not started.
    AttachDenied,
}

/// Runs the command and returns its exit code.
pub(in crate::cmd) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    Box::pin(run_job(global, &args)).await.map(ExitCode::from)
}

async fn run_job(global: &Global, args: &Args) -> Result<u8, CommandError> {
    terminal::needed_for(args.tty && args.interactive)?;
    let control = crate::cmd::control(global).await?;
    // Before the job exists, so that no signal leaves it behind.
    let mut signals = Signals::install()?;
    let mut source = Source::Attach;
    loop {
        let mut job = Job::create(control.clone(), args.request(source)).await?;
        let name = job.name.clone();
        let outcome = tokio::select! {
            biased;
            code = signals.next() => {
                output::note(&format!("stopping {name}"));
                Ok(Outcome::Exited(code))
            }
            outcome = follow(global, &mut job, args, source) => outcome,
        };
        let next_steps =
            format!("see its output:  ctl service logs {name}; remove it:  ctl service rm {name}");
        let result = match outcome {
            Ok(Outcome::Detached) if args.detach => {
                output::line(&name);
                return Ok(0);
            }
            Ok(Outcome::Detached) => {
                output::note(&format!("\ndetached; reattach:  ctl container attach {name}.1; {next_steps}"));
                return Ok(0);
            }
            // Stopping a migration halfway would be worse than leaving its job behind.
            Ok(Outcome::Disconnected) => {
                let text = format!("lost the connection to {name}, which may still be running");
                return Err(CommandError::new(Kind::Run, text).hint(next_steps));
            }
            Ok(Outcome::AttachDenied) => None,
            Ok(Outcome::Exited(code)) => Some(Ok(code)),
            Err(error) => Some(Err(error)),
        };
        tokio::select! {
            removed = job.remove() => if let Err(error) = removed {
                output::note(&format!("{name} may be left ({error}); remove it:  ctl service rm {name}"));
            },
            code = signals.next() => {
                output::note(&format!("stopped waiting; if {name} is left, remove it:  ctl service rm {name}"));
                return result.unwrap_or(Ok(code));
            }
        }
        match result {
            Some(result) => return result,
            None => source = Source::Log,
        }
    }
}

/// Starts the job's command and shows its output.
async fn follow(
    global: &Global,
    job: &mut Job,
    args: &Args,
    source: Source,
) -> Result<Outcome, CommandError> {
    let task = job.wait_for(TaskState::Ready, report_waiting()).await?;
    if task.state() > TaskState::Running {
        return job::exit_code(&task, None).map(Outcome::Exited);
    }
    let mut node = crate::cmd::agent(&global.on_node(&task.node_id)).await?;
    let end = if args.detach || source == Source::Log {
        job.start(&task).await?;
        let Ok(task) = job.wait_for(TaskState::Running, report_waiting()).await else {
            return Ok(Outcome::Disconnected);
        };
        if args.detach {
            if task.state() > TaskState::Running {
                exit_code(&mut node, &task).await?;
            }
            return Ok(Outcome::Detached);
        }
        show_log(&mut node, &task).await.unwrap_or(End::Agent)
    } else {
        let options = Options { stdin: args.interactive, terminal: args.tty, ..Options::default() };
        let mut session = match attach::open(&mut node, &task.id, options).await {
            Err(error) if error.kind == Kind::Denied && args.can_do_without_input() => {
                return Ok(Outcome::AttachDenied);
            }
            session => session?,
        };
        job.start(&task).await?;
        let _raw = if options.is_typed_to() { RawMode::enter().ok() } else { None };
        // Signals are not forwarded: the caller removes the job, which needs no rights on the node.
        relay(&mut session.line, &mut Input::new(options), options, async |_| {}).await.unwrap_or(End::Agent)
    };
    match end {
        End::Left => Ok(Outcome::Detached),
        End::Agent => Ok(Outcome::Disconnected),
        End::Reader => Ok(Outcome::Exited(output::READER_GONE)),
        End::Output | End::Exited(_) => {
            let task = job.wait_for(TaskState::Complete, |_| {}).await?;
            exit_code(&mut node, &task).await.map(Outcome::Exited)
        }
    }
}

/// Tells the user what a slow task is waiting for, whenever that changes.
fn report_waiting() -> impl FnMut(&Task) {
    let started = Instant::now();
    let mut last = String::new();
    move |task| {
        let status =
            if task.message.is_empty() { state_name(task.state).to_owned() } else { task.message.clone() };
        if started.elapsed() >= QUIET_WAIT && status != last {
            let node =
                if task.node_name.is_empty() { String::new() } else { format!(" on {}", task.node_name) };
            output::note(&format!("{}{node}: {status}", task.service_name));
            last = status;
        }
    }
}

/// Copies the log of a task that has started to standard output and standard error, until its container exits.
async fn show_log(node: &mut Node, task: &Task) -> Result<End, tonic::Status> {
    let follow = task.state() == TaskState::Running;
    let request =
        ContainerLogsRequest { container: task.id.clone(), follow, ..ContainerLogsRequest::default() };
    let mut lines = node.container_logs(request).await?.into_inner();
    while let Some(message) = lines.message().await? {
        let Some(mut line) = message.line else { continue };
        if !line.partial {
            line.data.push(b'\n');
        }
        if output::bytes(&line.data, line.stderr).is_err() {
            return Ok(End::Reader);
        }
    }
    Ok(End::Output)
}

/// The exit code of a finished task.
async fn exit_code(node: &mut Node, task: &Task) -> Result<u8, CommandError> {
    if task.state() != TaskState::Failed {
        return job::exit_code(task, None);
    }
    // A container that was never started has no exit to wait for, unless its start failed.
    let request = WaitContainerRequest { container: task.id.clone(), next_exit: false };
    let exit = tokio::time::timeout(QUIET_WAIT, node.wait_container(request)).await;
    let exit = exit.ok().and_then(Result::ok).map(tonic::Response::into_inner).unwrap_or_default();
    if exit.oom_killed {
        output::note("a process of the command was killed: it used more memory than the service's limit");
    }
    job::exit_code(task, (!exit.error.is_empty()).then(|| task.exit_code.unwrap_or(exit.exit_code)))
}

/// The signals that stop the command. SIGHUP is not one, so that a closed terminal does not stop a migration halfway.
struct Signals {
    interrupt: Listener,
    terminate: Listener,
}

impl Signals {
    fn install() -> Result<Self, CommandError> {
        Ok(Self { interrupt: Signal::Interrupt.listen()?, terminate: Signal::Terminate.listen()? })
    }

    /// Waits for one, and returns the exit code of a process that it has killed.
    async fn next(&mut self) -> u8 {
        tokio::select! {
            () = self.interrupt.recv() => Signal::Interrupt.exit_code(),
            () = self.terminate.recv() => Signal::Terminate.exit_code(),
        }
    }
}
