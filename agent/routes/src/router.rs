//! This host's router: a process of its own (`agent router`), which runs while the cluster has routes for this node.
//!
//! Like the keeper it outlives the agent, and goes on with its last configuration. An agent of another version starts a
//! new one, which takes over its sockets. Certificates' keys are only in the memory of the two processes.

mod config;

use std::collections::BTreeSet;
use std::io::Write as _;
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};
use std::time::Duration;

use agent_engine::network::host_network;
use agent_engine::problems;
use agent_node::error::describe;
use agent_node::link::Link;
use agent_node::rootless;
use agent_node::shutdown::Shutdown;
use agent_overlay::fabric::Fabric;
use agent_overlay::publish::{Publisher, SharedPorts};
use agent_router::Client;
use rustix::process::{Pid, PidfdFlags, pidfd_open};
use tokio::net::unix::pipe;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{info, warn};

pub use self::config::Options;

/// The control socket, in the agent's run directory.
pub const SOCKET: &str = "router.sock";
/// The standard error of the last router that was started, in the agent's run directory.
const LOG: &str = "router.log";
const SUBJECT: &str = "router";
/// How often a router is checked for, and what it could not apply is tried again.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// How long a router may take to start.
const START_TIMEOUT: Duration = Duration::from_secs(20);

/// The program `agent router SOCKET`.
pub fn main() -> ExitCode {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .with_ansi(false)
        .with_max_level(tracing::Level::WARN)
        .init();
    let ran = match std::env::args_os().nth(2) {
        Some(socket) => run(Path::new(&socket)).map_err(|error| describe(&error)),
        None => Err("the agent starts this process itself".to_owned()),
    };
    let Err(error) = ran else { return ExitCode::SUCCESS };
    // Standard error may be closed; the exit code says it too.
    let _ = writeln!(std::io::stderr(), "agent router: {error}");
    ExitCode::FAILURE
}

/// It is started in the host's network, where it listens. The tasks of a rootless agent are in another.
fn run(socket: &Path) -> Result<(), Error> {
    if let Some(run_dir) = socket.parent().filter(|_| agent_engine::is_rootless()) {
        rootless::enter_network(run_dir)?;
    }
    Ok(agent_router::run_with(socket, host_network::socket)?)
}

/// A client for the router of the agent with this run directory.
pub fn client(run_dir: &Path) -> Client {
    Client::new(run_dir.join(SOCKET))
}

/// Stops the router of the agent with this run directory, if one runs.
pub async fn stop(run_dir: &Path) {
    problems::clear(SUBJECT);
    if let Err(error) = client(run_dir).stop().await {
        warn!(error = describe(&error), "cannot stop the router");
    }
}

/// Takes what the controller says that the router is to serve. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Router(watch::Sender<Option<proto::v1::Routing>>, Challenges);

/// The IDs of the ACME challenges that the router has taken.
type Challenges = watch::Sender<Vec<u64>>;

impl Router {
    /// The IDs of the ACME challenges that the router can answer.
    pub fn challenge_ids(&self) -> Vec<u64> {
        self.1.borrow().clone()
    }

    /// Returns once a route leads to a service that is asleep.
    pub async fn until_any_asleep(&self) {
        let has_sleeper = |routing: &Option<proto::v1::Routing>| {
            let routes = routing.iter().flat_map(|routing| &routing.routes);
            routes.flat_map(|route| &route.backends).any(|backend| backend.is_asleep)
        };
        // It cannot fail: this holds the sender.
        let _ = self.0.subscribe().wait_for(has_sleeper).await;
    }

    /// Applies the controller's routes. `None` in a complete assignment means no routes.
    pub fn tell(&self, routing: Option<proto::v1::Routing>, is_whole: bool) {
        if routing.is_some() || is_whole {
            self.0.send_replace(Some(routing.unwrap_or_default()));
        }
    }

    /// Keeps the router as it was told, until the agent ends. It is stopped then only if the containers are.
    pub async fn supervise(
        self,
        options: Options,
        run_dir: PathBuf,
        fabric: Fabric,
        link: watch::Receiver<Link>,
        shutdown: Shutdown,
    ) {
        let supervisor = Supervisor {
            client: Client::new(run_dir.join(SOCKET)),
            // Now: once the file has been replaced, the kernel names it differently.
            program: std::env::current_exe().unwrap_or_default(),
            options: &options,
            run_dir: &run_dir,
            publisher: fabric.publisher().clone(),
            fabric,
            link,
            started: false,
            configured: None,
            wanted_challenges: Vec::new(),
            challenges: self.1.clone(),
        };
        shutdown.token().run_until_cancelled(supervisor.run(self.0.subscribe())).await;
        if shutdown.stop_containers() {
            stop(&run_dir).await;
        }
    }
}

/// Why the router is not as it should be.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Router(#[from] agent_router::Error),
    #[error("cannot start the router")]
    Start(#[from] std::io::Error),
    #[error("the router did not start; see {}", .0.display())]
    Exited(PathBuf),
}

/// Returns when the process has ended; never without one, or if the kernel cannot tell.
async fn exit_of(pid: Option<u32>) {
    let open = |pid: u32| {
        let handle = pidfd_open(Pid::from_raw(pid.try_into().ok()?)?, PidfdFlags::empty()).ok()?;
        // It is no pipe, but is only polled like one.
        pipe::Receiver::from_owned_fd_unchecked(handle).ok()
    };
    match pid.and_then(open) {
        Some(handle) if handle.readable().await.is_ok() => {}
        _ => std::future::pending().await,
    }
}

/// The ports that the router has on all addresses of the host.
fn open_ports(listeners: &[SocketAddr]) -> impl Iterator<Item = u16> {
    listeners.iter().filter(|address| address.ip().is_unspecified()).map(SocketAddr::port)
}

/// The tasks of the service that publishes one of them.
fn fallback(shared: &SharedPorts, listeners: &[SocketAddr]) -> Vec<SocketAddr> {
    open_ports(listeners)
        .filter_map(|port| shared.get(&port))
        .find(|tasks| !tasks.is_empty())
        .into_iter()
        .flatten()
        .copied()
        .collect()
}

struct Supervisor<'a> {
    client: Client,
    program: PathBuf,
    options: &'a Options,
    run_dir: &'a Path,
    link: watch::Receiver<Link>,
    /// Whether this agent has started a router. That one is not replaced, even if the program's file has changed.
    started: bool,
    /// The process that has all of the wanted configuration.
    configured: Option<u32>,
    /// The IDs of the ACME challenges in the wanted configuration.
    wanted_challenges: Vec<u64>,
    challenges: Challenges,
    publisher: Publisher,
    fabric: Fabric,
}

impl Supervisor<'_> {
    async fn run(mut self, mut told: watch::Receiver<Option<proto::v1::Routing>>) {
        let mut reported = None;
        // Until a controller has spoken, a router goes on with what it has.
        let mut wanted = None;
        let mut restarted_at: Option<Instant> = None;
        let mut shared = self.publisher.shared();
        let mut distances = self.fabric.distances();
        told.mark_changed();
        loop {
            let is_idle = reported.is_none() && self.configured.is_none();
            tokio::select! {
                _ = told.changed() => {
                    let mut routing = told.borrow_and_update().clone();
                    if let Some(routing) = &mut routing {
                        self.fabric.keep_nearest(routing).await;
                    }
                    self.wanted_challenges = routing.iter().flat_map(|routing| routing.challenge_ids.clone()).collect();
                    wanted = routing.map(|routing| self.options.config(routing));
                    self.configured = None;
                }
                _ = distances.changed() => told.mark_changed(),
                _ = shared.changed() => self.configured = None,
                () = tokio::time::sleep(CHECK_EVERY), if !is_idle => {}
                // One that does not stay up is started again only by the next check.
                () = exit_of(self.configured), if restarted_at.is_none_or(|at| at.elapsed() >= CHECK_EVERY) => {
                    restarted_at = Some(Instant::now());
                }
            }
            if let Some(wanted) = wanted.as_mut().filter(|wanted| !wanted.routes.is_empty()) {
                self.publisher
                    .share(open_ports(&wanted.http).chain(open_ports(&wanted.https)).collect())
                    .await;
                let tasks = shared.borrow_and_update();
                if tasks.has_changed() {
                    self.configured = None;
                }
                wanted.http_fallback = fallback(&tasks, &wanted.http);
                wanted.https_fallback = fallback(&tasks, &wanted.https);
            }
            let problem = self.reconcile(wanted.as_ref()).await.err().map(|error| describe(&error));
            problems::set(
                SUBJECT,
                problem.iter().map(|error| format!("not all routes are served on this node: {error}")),
            );
            if problem.is_none() && reported.is_some() {
                info!("the router has recovered");
            }
            reported = problem;
        }
    }

    async fn reconcile(&mut self, wanted: Option<&agent_router::Config>) -> Result<(), Error> {
        if wanted.is_some_and(|wanted| wanted.routes.is_empty()) {
            self.client.stop().await?;
            self.publisher.share(BTreeSet::new()).await;
            return Ok(());
        }
        let pid = match self.client.status().await? {
            Some(status) if self.started || status.is_current() => status.pid,
            None if wanted.is_none() => return Ok(()),
            _ => self.start().await?,
        };
        if let Some(wanted) = wanted.filter(|_| self.configured != Some(pid)) {
            let configured = self.client.configure(wanted).await;
            // A port that is in use, or one bad route, must not hold up the certificates of the whole cluster.
            if matches!(configured, Ok(()) | Err(agent_router::Error::Partial(_))) {
                self.challenges.send_replace(self.wanted_challenges.clone());
            }
            configured?;
            self.configured = Some(pid);
        } else if wanted.is_some() && self.link.borrow().connected {
            self.client.confirm().await?;
        }
        Ok(())
    }

    /// Starts a router and waits until it answers. Returns its process ID.
    async fn start(&mut self) -> Result<u32, Error> {
        let log = self.run_dir.join(LOG);
        let stderr =
            std::fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(&log)?;
        let mut command = tokio::process::Command::new(&self.program);
        command.arg("router").arg(std::path::absolute(self.run_dir.join(SOCKET))?).current_dir("/");
        // In a group of its own, Ctrl-C for the agent does not reach it. While the agent lives, tokio reaps it.
        command.process_group(0).stdin(Stdio::null()).stdout(Stdio::null()).stderr(stderr);
        let runtime = tokio::runtime::Handle::current();
        let mut child = host_network::run(move || {
            let _entered = runtime.enter();
            command.spawn()
        })?;
        let pid = child.id();
        let begun = Instant::now();
        while child.try_wait()?.is_none() && begun.elapsed() < START_TIMEOUT {
            if let Ok(Some(status)) = self.client.status().await
                && Some(status.pid) == pid
            {
                info!(pid = status.pid, "started the router");
                self.started = true;
                return Ok(status.pid);
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        // An error means that it has exited already.
        let _ = child.kill().await;
        Err(Error::Exited(log))
    }
}
