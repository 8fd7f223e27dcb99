//! The life of a router process: it starts or takes over, obeys the control socket, and drains.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io;
use std::net::TcpListener;
use std::os::fd::AsFd;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{LocalBoxFuture, pending};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::JoinSet;

use crate::connection::workers::Workers;
use crate::control::{self, MAX_LISTENERS, Reply, Request};
use crate::listener::{self, Listener, OpenSocket, Port};
use crate::stale::Check;
use crate::table::Table;
use crate::{Client, Config, Error, Requests, Status};

/// How long requests in progress may take once the router is told to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a router that was replaced tells the new one what it has still answered.
const PASS_TRAFFIC_EVERY: Duration = Duration::from_secs(1);

/// Runs the router until it is stopped (by [`Client::stop`](crate::Client::stop) or `SIGTERM`) or replaced. Call it
/// outside any tokio runtime. If a router already runs at `control_socket`, this one takes over its sockets and
/// configuration, and the other exits once its connections have ended.
///
/// # Errors
/// If the control socket cannot be created, or a running router does not hand over. That one then keeps serving.
pub fn run(control_socket: &Path) -> Result<(), Error> {
    run_with(control_socket, listener::open_here)
}

/// As [`run`], with listening sockets from `open_socket`: they may be of another network namespace than the backends.
///
/// # Errors
/// As [`run`].
pub fn run_with(control_socket: &Path, open_socket: OpenSocket) -> Result<(), Error> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(Error::io("start the router"))?;
    let (workers, _threads) = Workers::start().map_err(Error::io("start the router's threads"))?;
    let mut router = Router {
        workers,
        open_socket,
        config: None,
        listeners: BTreeMap::new(),
        passed_traffic: None,
        wake_up_reply: JoinSet::new(),
        is_stale: false,
        staleness_changes: pending().boxed_local(),
    };
    runtime.block_on(async {
        let mut terminate = signal(SignalKind::terminate()).map_err(Error::io("handle SIGTERM"))?;
        let control = router.start(control_socket).await?;
        let timeout = router.obey(control, control_socket, &mut terminate).await;
        let workers = router.workers.clone();
        let mut drain = pin!(tokio::time::timeout(timeout, async {
            terminate_or(&mut terminate, workers.drained()).await;
            let _ = tokio::time::timeout(STOP_TIMEOUT, workers.drained()).await;
        }));
        while tokio::time::timeout(PASS_TRAFFIC_EVERY, &mut drain).await.is_err() {
            router.pass_traffic(control_socket).await;
        }
        router.pass_traffic(control_socket).await;
        Ok(())
    })
}

/// The result of `work`, or `None` if `SIGTERM` comes first.
async fn terminate_or<T>(terminate: &mut Signal, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        result = work => Some(result),
        _ = terminate.recv() => None,
    }
}

struct Router {
    workers: Arc<Workers>,
    open_socket: OpenSocket,
    config: Option<Box<Config>>,
    listeners: BTreeMap<Port, Listener>,
    /// Once this router is replaced: the counts that the new one has.
    passed_traffic: Option<Vec<Requests>>,
    /// Answers the last [`Request::WakeUps`].
    wake_up_reply: JoinSet<io::Result<()>>,
    /// Whether the ports are closed because the table is stale.
    is_stale: bool,
    /// Returns when `is_stale` is no longer right.
    staleness_changes: LocalBoxFuture<'static, ()>,
}

enum End {
    /// With the connection that waits for the reply, unless it was a signal.
    Stopped(Option<UnixStream>),
    Replaced,
}

impl Router {
    async fn start(&mut self, path: &Path) -> Result<UnixListener, Error> {
        let failed = |what: &str| Error::io(format!("{what} {}", path.display()));
        // Without the lock, two routers that start at once would both find nobody, and both bind.
        let lock = path.with_added_extension("lock");
        let lock = File::options().create(true).append(true).mode(0o600).open(lock);
        let _lock = lock.and_then(|file| file.lock().map(|()| file)).map_err(failed("lock"))?;
        match UnixStream::connect(path).await {
            Ok(old) => control::in_time(self.take_over(old)).await.map_err(failed("replace the router at")),
            Err(error) if control::is_absent(&error) => bind_control(path).map_err(failed("listen on")),
            Err(error) => Err(failed("connect to")(error)),
        }
    }

    async fn take_over(&mut self, mut old: UnixStream) -> io::Result<UnixListener> {
        control::send(&mut old, &Request::TakeOver).await?;
        let (config, ports) = match control::receive(&mut old).await? {
            Reply::Handover { config, ports, traffic } => {
                self.workers.table.get().traffic.add(&traffic);
                (config, ports)
            }
            other => return Err(io::Error::other(crate::client::refusal(other))),
        };
        let mut sockets = control::receive_sockets(&old).await?.into_iter();
        let control = sockets.next().filter(|_| sockets.len() == ports.len());
        let control = control.ok_or_else(|| io::Error::other("it did not pass all its sockets"))?;
        let control = UnixListener::from_std(control.into())?;
        if let Some(config) = config {
            let inherited = ports.into_iter().zip(sockets.map(TcpListener::from)).collect();
            for problem in self.configure(config, inherited).await {
                tracing::warn!("{problem}");
            }
        }
        old.write_u8(0).await?;
        tracing::info!("took over from the previous router");
        Ok(control)
    }

    /// Answers the control socket until the end, closes all ports, and returns how long to drain.
    async fn obey(&mut self, control: UnixListener, path: &Path, terminate: &mut Signal) -> Duration {
        let end = loop {
            let accepted = tokio::select! {
                accepted = control.accept() => accepted,
                () = &mut self.staleness_changes => {
                    for problem in self.set_stale(!self.is_stale).await {
                        tracing::warn!("{problem}");
                    }
                    continue;
                }
                _ = terminate.recv() => break End::Stopped(None),
            };
            match async { control::in_time(self.answer(accepted?.0, &control)).await }.await {
                Ok(Some(end)) => break end,
                Ok(None) => {}
                Err(error) => {
                    tracing::warn!(%error, "a request on the control socket failed");
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            }
        };
        self.wake_up_reply.abort_all();
        self.close_ports().await;
        let End::Stopped(asker) = end else {
            return Duration::from_millis(self.workers.table.get().timeouts.drain_ms.into());
        };
        let _ = fs::remove_file(path);
        drop(control);
        if let Some(mut asker) = asker {
            let _ = control::send(&mut asker, &Reply::Done { problems: Vec::new() }).await;
        }
        STOP_TIMEOUT
    }

    async fn answer(&mut self, mut stream: UnixStream, control: &UnixListener) -> io::Result<Option<End>> {
        if ![0, rustix::process::geteuid().as_raw()].contains(&stream.peer_cred()?.uid()) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        let reply = match control::receive(&mut stream).await {
            Ok(Request::Status) => Reply::Status(self.status()),
            Ok(Request::Configure(config)) => {
                Reply::Done { problems: self.configure(config, BTreeMap::new()).await }
            }
            Ok(Request::Traffic) => Reply::Traffic(self.workers.table.get().traffic.report()),
            Ok(Request::Recent { service, route }) => {
                Reply::Recent(self.workers.table.get().traffic.recent(&service, &route))
            }
            Ok(Request::AddTraffic(traffic)) => {
                self.workers.table.get().traffic.add(&traffic);
                Reply::Done { problems: Vec::new() }
            }
            Ok(Request::Load) => Reply::Load(self.workers.table.get().meters.report()),
            Ok(Request::WakeUps) => {
                let meters = self.workers.table.get().meters.clone();
                self.wake_up_reply = JoinSet::new();
                self.wake_up_reply.spawn(async move {
                    control::send(&mut stream, &Reply::WakeUps(meters.wake_ups().await)).await
                });
                return Ok(None);
            }
            Ok(Request::Confirm) => Reply::Done { problems: self.set_stale(false).await },
            Ok(Request::Stop) => return Ok(Some(End::Stopped(Some(stream)))),
            Ok(Request::TakeOver) => return self.hand_over(stream, control).await.map(Some),
            Err(error) => Reply::Refused(error.to_string()),
        };
        control::send(&mut stream, &reply).await.map(|()| None)
    }

    /// Both routers accept from the same sockets for a moment, so no connection is refused. If the new one
    /// fails before it confirms, this one carries on.
    async fn hand_over(&mut self, mut new: UnixStream, control: &UnixListener) -> io::Result<End> {
        let ports = self.listeners.keys().copied().collect();
        let traffic = self.workers.table.get().traffic.report();
        let handover = Reply::Handover { config: self.config.clone(), ports, traffic: traffic.clone() };
        control::send(&mut new, &handover).await?;
        let mut sockets = vec![control.as_fd()];
        sockets.extend(self.listeners.values().map(|listener| listener.socket().as_fd()));
        control::send_sockets(&new, &sockets).await?;
        new.read_u8().await?;
        self.passed_traffic = Some(traffic);
        Ok(End::Replaced)
    }

    async fn pass_traffic(&mut self, control_socket: &Path) {
        let Some(passed) = &mut self.passed_traffic else { return };
        let traffic = self.workers.table.get().traffic.report();
        if traffic != *passed {
            let added =
                traffic.iter().filter(|requests| requests.count() > 0).map(|requests| requests.since(passed));
            // Not sent again, which might count them twice. The new router may be gone, or too old to count.
            let _ = Client::new(control_socket).call(&Request::AddTraffic(added.collect())).await;
            *passed = traffic;
        }
    }

    /// Applies as much of `config` as possible, and returns what is wrong with the rest.
    async fn configure(
        &mut self,
        config: Box<Config>,
        mut inherited: BTreeMap<Port, TcpListener>,
    ) -> Vec<String> {
        let mut problems = Vec::new();
        self.workers.table.set(Table::new(&config, &self.workers.table.get(), &mut problems));
        let http = config.http.iter().map(|&address| Port { address, tls: false });
        let https = config.https.iter().map(|&address| Port { address, tls: true });
        let mut wanted: Vec<Port> = http.chain(https).collect();
        if wanted.len() > MAX_LISTENERS {
            problems.push(format!("cannot listen on more than {MAX_LISTENERS} addresses"));
            wanted.truncate(MAX_LISTENERS);
        }
        let unwanted: Vec<_> = self.listeners.extract_if(.., |port, _| !wanted.contains(port)).collect();
        for (_, listener) in unwanted {
            listener.close().await;
        }
        for port in wanted {
            if self.listeners.contains_key(&port) {
                continue;
            }
            let socket =
                inherited.remove(&port).map_or_else(|| listener::bind(port.address, self.open_socket), Ok);
            match socket.and_then(|socket| Listener::start(socket, port.tls, &self.workers)) {
                Ok(listener) => drop(self.listeners.insert(port, listener)),
                Err(error) => problems.push(format!("cannot listen on {}: {error}", port.address)),
            }
        }
        self.config = Some(config);
        self.watch_staleness(false);
        problems
    }

    /// Closes the ports, or opens them again. Returns what is wrong then.
    async fn set_stale(&mut self, is_stale: bool) -> Vec<String> {
        if is_stale {
            tracing::warn!(
                "closing the ports: no task accepts connections, and the routes may be out of date"
            );
            self.close_ports().await;
        } else if let Some(config) = self.config.take_if(|_| self.is_stale) {
            return self.configure(config, BTreeMap::new()).await;
        }
        self.watch_staleness(is_stale);
        Vec::new()
    }

    fn watch_staleness(&mut self, is_stale: bool) {
        self.is_stale = is_stale;
        let check = self.config.as_ref().and_then(|config| Check::new(config, self.workers.table.get()));
        self.staleness_changes = match check {
            Some(check) if is_stale => check.until_usable().boxed_local(),
            Some(check) => check.until_stale().boxed_local(),
            None => pending().boxed_local(),
        };
    }

    async fn close_ports(&mut self) {
        while let Some((_, listener)) = self.listeners.pop_first() {
            listener.close().await;
        }
    }

    fn status(&self) -> Status {
        let addresses = |tls| {
            let listeners = self.listeners.iter().filter(|(port, _)| port.tls == tls);
            listeners.filter_map(|(_, listener)| listener.socket().local_addr().ok()).collect()
        };
        Status {
            pid: std::process::id(),
            executable: control::executable(),
            configured: self.config.is_some(),
            http: addresses(false),
            https: addresses(true),
            connections: self.workers.connections(),
        }
    }
}

/// Until the mode is set, the check of the peer's user in [`Router::answer`] keeps others out.
fn bind_control(path: &Path) -> io::Result<UnixListener> {
    let _ = fs::remove_file(path);
    let listener = UnixListener::bind(path)?;
    fs::set_permissions(path, Permissions::from_mode(0o600))?;
    Ok(listener)
}
