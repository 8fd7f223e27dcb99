//! Keeps the published ports of services on this host in step with the
//! containers. The whole wanted set is computed from the containers each time,
//! so there is nothing to lose: what is remembered beside them is which tasks are
//! about to be stopped, and whoever stops them after a crash says so again.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use agent_engine::network::{HostPorts, NetworkError, Protocol, PublishedPort};
use agent_engine::{ContainerEventKind, ContainerState, Engine, EngineError, PortMapping};
use agent_node::convert;
use agent_node::error::describe;
use parking_lot::MutexGuard;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{Mutex, watch};
use tokio_util::sync::CancellationToken;
use tracing::warn;

/// Between two attempts at a port that another program has.
const RETRY: std::time::Duration = std::time::Duration::from_secs(3);

/// Why a task cannot have a port.
#[derive(Debug, thiserror::Error)]
pub enum PortError {
    /// A container outside of services has it.
    #[error("port {ports} is already published by container {holder}")]
    Held {
        /// The host ports that were requested.
        ports: HostPorts,
        /// Name of the container.
        holder: String,
    },
    /// Another process has it, or the kernel refuses it.
    #[error(transparent)]
    Refused(#[from] NetworkError),
}

/// Cheap to clone.
#[derive(Debug, Clone)]
pub struct Publisher {
    engine: Engine,
    turn: Arc<Turn>,
    /// Tasks about to be stopped.
    leaving: Arc<parking_lot::Mutex<BTreeSet<String>>>,
    /// Ports that every node serves.
    mesh: Arc<parking_lot::Mutex<Vec<PublishedPort>>>,
    /// Tasks about to be scaled away.
    draining: Arc<parking_lot::Mutex<BTreeSet<String>>>,
    /// The router listens on these ports, and passes on what is for the services that publish them.
    shared: watch::Sender<SharedPorts>,
    /// The last refresh has left ports out.
    is_behind: watch::Sender<bool>,
}

/// The ports of the router, each with the tasks of the service that publishes it too.
pub type SharedPorts = BTreeMap<u16, BTreeSet<SocketAddr>>;

/// Requests that came while one was served are served together by the next.
#[derive(Debug, Default)]
struct Turn {
    asked: AtomicU64,
    served: Mutex<u64>,
}

impl Publisher {
    /// Publishes on the engine's host.
    pub fn new(engine: Engine) -> Self {
        Self {
            engine,
            turn: Arc::default(),
            leaving: Arc::default(),
            mesh: Arc::default(),
            draining: Arc::default(),
            shared: watch::Sender::default(),
            is_behind: watch::Sender::default(),
        }
    }

    /// Exactly these are to be served beside those of this host's own tasks, from the next refresh on.
    pub fn serve(&self, mesh: Vec<PublishedPort>, draining: BTreeSet<String>) {
        *self.mesh.lock() = mesh;
        *self.draining.lock() = draining;
    }

    /// Leaves exactly these ports to the router.
    pub async fn share(&self, ports: BTreeSet<u16>) {
        if !self.shared.borrow().keys().eq(&ports) {
            self.shared.send_replace(ports.into_iter().map(|port| (port, BTreeSet::new())).collect());
            if let Err(error) = self.refresh().await {
                warn!(error = describe(&error), "published ports are not up to date");
            }
        }
    }

    /// Follows the ports that services share with the router.
    pub fn shared(&self) -> watch::Receiver<SharedPorts> {
        self.shared.subscribe()
    }

    fn is_shared(&self, ports: HostPorts) -> bool {
        ports.protocol == Protocol::Tcp
            && ports.count == 1
            && ports.address.is_none()
            && self.shared.borrow().contains_key(&ports.first)
    }

    /// When this answers, ports lead to the containers that ran when it was called.
    ///
    /// # Errors
    /// The kernel refused the change; everything is as before.
    pub async fn refresh(&self) -> Result<(), EngineError> {
        let asked = self.turn.asked.fetch_add(1, Ordering::SeqCst) + 1;
        let mut served = self.turn.served.lock().await;
        if *served >= asked {
            return Ok(());
        }
        let serving = self.turn.asked.load(Ordering::SeqCst);
        // Whoever needs a refused port asks `check` for it; all others are published.
        let refused = self.engine.publish_service_ports(self.wanted()).await;
        self.is_behind.send_replace(!refused.as_ref().is_ok_and(Vec::is_empty));
        refused?;
        *served = serving;
        Ok(())
    }

    /// Leads no new connection to this task, which is about to be stopped, so
    /// that none is refused while it ends.
    pub async fn leave(&self, task_id: &str) {
        self.leaving().insert(task_id.to_owned());
        if let Err(error) = self.refresh().await {
            warn!(
                error = describe(&error),
                task = task_id,
                "stopping a task whose published ports still forward to it"
            );
        }
    }

    fn wanted(&self) -> Vec<PublishedPort> {
        let containers = self.engine.list_where(|config| !config.ports.is_empty());
        let mut leaving = self.leaving();
        let live = containers.iter().filter(|container| container.state != ContainerState::Exited);
        let live: BTreeSet<_> = live.filter_map(|container| container.config.task.as_deref()).collect();
        leaving.retain(|task| live.contains(task.as_str()));
        let mut ports = convert::service_ports(&containers, &(&*leaving | &self.draining.lock()));
        for port in self.mesh.lock().iter() {
            // Tasks of this host are among those of all.
            match ports.iter_mut().find(|own| own.host_ports() == port.host_ports()) {
                Some(own) => own.targets.extend(&port.targets),
                None => ports.push(port.clone()),
            }
        }
        let of_router: Vec<_> = ports.extract_if(.., |port| self.is_shared(port.host_ports())).collect();
        let tasks = |number: u16| {
            of_router
                .iter()
                .filter(|port| port.port == number)
                .flat_map(|port| &port.targets)
                .map(|target| SocketAddr::from(*target))
                .collect()
        };
        self.shared.send_if_modified(|shared| {
            let now: SharedPorts = shared.keys().map(|port| (*port, tasks(*port))).collect();
            std::mem::replace(shared, now) != *shared
        });
        ports
    }

    fn leaving(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.leaving.lock()
    }

    /// Whether a task may have these ports: free, or held for tasks already.
    ///
    /// # Errors
    /// Who has the first one that it may not have.
    pub fn check(&self, ports: &[PortMapping]) -> Result<(), PortError> {
        for port in ports {
            if let Some(holder) = self.engine.port_holder(port) {
                return Err(PortError::Held { ports: port.host_ports(), holder });
            }
        }
        for port in ports.iter().filter(|port| !self.is_shared(port.host_ports())) {
            self.engine.host_network().check_port(port.host_ports())?;
        }
        Ok(())
    }

    /// Refreshes after each end of a task's container, and when its health changes, until `stop`; starts are
    /// refreshed by whoever starts.
    pub async fn follow(self, stop: CancellationToken) {
        tokio::join!(self.follow_events(&stop), stop.run_until_cancelled(self.retry()));
    }

    async fn retry(&self) {
        let mut is_behind = self.is_behind.subscribe();
        while is_behind.wait_for(|is_behind| *is_behind).await.is_ok() {
            tokio::time::sleep(RETRY).await;
            // The engine reports a failure.
            let _ = self.refresh().await;
        }
    }

    async fn follow_events(&self, stop: &CancellationToken) {
        let mut events = self.engine.events();
        loop {
            let event = tokio::select! {
                event = events.recv() => event,
                () = stop.cancelled() => return,
            };
            let matters = match event {
                Ok(event) => {
                    event.task.is_some()
                        && matches!(
                            event.kind,
                            ContainerEventKind::Exited(_)
                                | ContainerEventKind::Removed
                                | ContainerEventKind::Health(_)
                        )
                }
                Err(RecvError::Lagged(_)) => true,
                Err(RecvError::Closed) => return,
            };
            if !matters {
                continue;
            }
            // The refresh covers those that have queued up too.
            events = events.resubscribe();
            if let Err(error) = self.refresh().await {
                warn!(%error, "published ports are not up to date");
            }
        }
    }
}
