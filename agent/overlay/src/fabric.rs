//! The cluster's networks on this host: from what the controller tells to routes, packet filter, published ports and names.
//! What was told last is kept in a file, so that an agent that is restarted while no controller is there goes on with it.
//!
//! Additions go from the kernel's routes up to the names, removals the other way: no name or port leads to a task that
//! cannot be reached.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_engine::dns::Directory;
use agent_engine::network::teams::Teams;
use agent_engine::network::tunnel::PrivateKey;
use agent_engine::network::tunnel::process::Launcher;
use agent_engine::network::{NetworkError, UnderlayRules};
use agent_engine::{Engine, problems};
use agent_identity::directory;
use agent_node::error::describe;
use tokio::sync::watch;
use tracing::{info, warn};

use crate::Options;
use crate::publish::Publisher;
use draining::Draining;
use known::{Known, Touched};
use saved::Record;

/// Digits of a task's id that make its host name.
pub const HOSTNAME_DIGITS: usize = 12;

mod demand;
mod draining;
mod known;
mod paths;
mod saved;

/// Where it is kept, in the agent's data directory.
const FILE: &str = "fabric";
/// Where the key for WireGuard is kept, in the directory of the node's identity.
const KEY: &str = "tunnel.key";
/// Where the process `agent tunnel` listens, in the run directory.
const TUNNEL_SOCKET: &str = "tunnel.sock";
const SUBJECT: &str = "networks";
/// Between two attempts to configure the host after the kernel refused, or lost its answer.
const RETRY: Duration = Duration::from_secs(5);
/// Longer than the leader takes to refuse a clone, and shorter than the supervisor waits before it resumes tasks.
const MOVED_DELAY: Duration = Duration::from_secs(8);

/// Cheap to clone.
#[derive(Debug, Clone)]
pub struct Fabric {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    engine: Engine,
    /// To which packets for containers go.
    port: u16,
    names: Directory,
    publisher: Publisher,
    file: PathBuf,
    /// The node's for WireGuard; made when it is first needed.
    key: PathBuf,
    /// Held while the host is changed.
    state: tokio::sync::Mutex<State>,
    /// See [`Known::asleep`].
    asleep: watch::Sender<BTreeMap<IpAddr, String>>,
    launcher: Launcher,
    /// By number.
    node_ids: parking_lot::Mutex<BTreeMap<u16, String>>,
    distances: watch::Sender<()>,
    /// Where this node last reached a controller.
    controller: parking_lot::Mutex<Option<IpAddr>>,
    /// Where its API listens.
    api: parking_lot::Mutex<SocketAddr>,
}

#[derive(Debug, Default)]
struct State {
    known: Known,
    draining: Draining,
    /// This node, as the controller calls it.
    own: String,
    /// The cluster's port for packets of containers; 0 if it leaves that to each agent.
    port: u32,
    /// Something was refused: the next message makes the host as everything says, not only as it says.
    is_behind: bool,
    is_retry_due: bool,
    /// Bytes of changes that may be appended to the file before it is written anew.
    file_room: usize,
    /// The numbers of the nodes to which no path works.
    unreachable: BTreeSet<u16>,
    /// As the packet filter has them; `None`: not known.
    teams: Option<Arc<Teams>>,
}

impl Fabric {
    /// Goes on with what the last agent in this data directory knew.
    pub async fn open(engine: Engine, publisher: Publisher, options: &Options) -> Self {
        let fabric = Self::new(engine, publisher, options);
        if fabric.inner.load().await {
            fabric.inner.renew(&mut *fabric.inner.state.lock().await).await;
        }
        fabric
    }

    /// As [`Fabric::open`], but a host that has booted at another address first gives the controllers time to answer. It may
    /// be a clone, and its first packet would draw the original's tunnels to it.
    pub async fn open_unless_moved(engine: Engine, publisher: Publisher, options: &Options) -> Self {
        let has_running = engine
            .list()
            .iter()
            .any(|container| container.config.task.is_some() && container.state.is_alive());
        let fabric = Self::new(engine, publisher, options);
        if !fabric.inner.load().await {
            return fabric;
        }

        let mut state = fabric.inner.state.lock().await;
        let has_moved = state.known.data_address(&state.own).is_some_and(|address| !dial::is_local(address));
        if has_moved && !has_running {
            fabric.inner.renew_later(&mut state, MOVED_DELAY);
        } else {
            fabric.inner.renew(&mut state).await;
        }
        drop(state);
        fabric
    }

    fn new(engine: Engine, publisher: Publisher, options: &Options) -> Self {
        let file = options.data_dir.join(FILE);
        let port = options.data_port;
        let names = engine.names().clone();
        let key = options.data_dir.join("identity").join(KEY);
        let inner = Inner {
            engine,
            port,
            names,
            publisher,
            file,
            key,
            state: tokio::sync::Mutex::default(),
            asleep: watch::Sender::default(),
            launcher: Launcher {
                // Now: once the file has been replaced, the kernel names it differently.
                program: std::env::current_exe().unwrap_or_default(),
                socket: options.run_dir.join(TUNNEL_SOCKET),
            },
            node_ids: Default::default(),
            distances: watch::Sender::default(),
            controller: Default::default(),
            api: options.listen.into(),
        };
        let fabric = Self { inner: Arc::new(inner) };
        tokio::spawn(paths::avoid_broken(Arc::downgrade(&fabric.inner), fabric.connectivity()));
        fabric
    }

    /// Applies the controller's message for the node `own`: all networks, or their changes.
    pub async fn tell(&self, own: &str, message: Option<proto::v1::Fabric>, is_whole: bool) {
        let mut state = self.inner.state.lock().await;
        let Some(mut message) =
            message.or_else(|| (is_whole && state.known != Known::default()).then(Default::default))
        else {
            return;
        };
        if is_whole {
            own.clone_into(&mut state.own);
            state.draining = Draining::default();
            let before = std::mem::replace(&mut state.known, Known::new(message));
            state.known.keep_tombstones(before.tombstones());
            self.inner.forget(&before, &state.known);
            self.inner.save(&mut state).await;
            self.inner.renew(&mut state).await;
            return;
        }
        let state = &mut *state;
        if state.draining.rewrite(&state.known, &mut message, Instant::now()) {
            let inner = Arc::downgrade(&self.inner);
            tokio::spawn(async move {
                tokio::time::sleep(draining::TIMEOUT).await;
                if let Some(inner) = inner.upgrade() {
                    inner.remove_drained().await;
                }
            });
        }
        self.inner.apply(state, message).await;
    }

    /// Whether no other task of this task's service takes connections.
    pub async fn is_last_replica(&self, task_id: &str) -> bool {
        self.inner.state.lock().await.known.is_last_replica(task_id)
    }

    /// Who publishes the ports of services on this host.
    #[must_use]
    pub fn publisher(&self) -> &Publisher {
        &self.inner.publisher
    }

    /// Uses the cluster's own port from the next whole message on.
    pub async fn set_port(&self, port: u32) {
        self.inner.state.lock().await.port = port;
    }

    /// Where this node's API listens, from the next whole message on.
    pub fn set_api(&self, address: SocketAddr) {
        *self.inner.api.lock() = address;
    }

    /// Where this node reaches a controller, from the next whole message on.
    pub fn set_controller(&self, address: IpAddr) {
        *self.inner.controller.lock() = Some(address).filter(|address| !address.is_loopback());
    }

    /// Takes the cluster's networks off this host, with their interfaces.
    pub async fn close(&self) {
        self.tell("", None, true).await;
        let mut state = self.inner.state.lock().await;
        *state = State::default();
        problems::clear(SUBJECT);
        if let Err(error) = self.inner.engine.host_network().overlay().remove().await {
            warn!(error = describe(&error), "cannot remove the interfaces of the cluster's networks");
        }
        // There is none if no controller was ever heard.
        let _ = tokio::fs::remove_file(&self.inner.file).await;
    }

    /// By which other nodes know this one in WireGuard; empty if it has none.
    pub fn tunnel_key(&self) -> Vec<u8> {
        self.inner.key().map(|key| key.public().0.to_vec()).unwrap_or_default()
    }
}

impl Inner {
    /// Takes in the file, if there is one, without changing the host.
    async fn load(&self) -> bool {
        let Some((Record { node_id, port, .. }, known)) = Record::read(&self.file).await else {
            return false;
        };

        let mut state = self.state.lock().await;
        state.own = node_id;
        state.known = known;
        state.port = port;
        true
    }

    fn key(&self) -> Option<PrivateKey> {
        let key = PrivateKey::kept(&self.key);
        problems::track("tunnel key", "this node cannot encrypt traffic", &key);
        key.ok()
    }

    /// Takes in what changes.
    async fn apply(self: &Arc<Self>, state: &mut State, message: proto::v1::Fabric) {
        let room = saved::append(&self.file, &message, state.file_room).await;
        let mut touched = state.known.apply(message);
        match room {
            Some(room) => state.file_room = room,
            None => self.save(state).await,
        }
        let names = std::mem::take(&mut touched.names);
        let removed = std::mem::take(&mut touched.removed_networks);
        if touched.nodes || state.is_behind {
            self.renew(state).await;
        } else if let Err(error) = self.isolate(state).await.and(self.change(&state.known, touched).await) {
            self.retry_later(state, &error);
        }
        for ((network, service), names) in names {
            self.names.set_names(&network, &service, names);
        }
        for network in removed {
            self.names.remove_network(&network);
        }
    }

    async fn remove_drained(self: &Arc<Self>) {
        let state = &mut *self.state.lock().await;
        let mut message = proto::v1::Fabric::default();
        state.draining.rewrite(&state.known, &mut message, Instant::now());
        if !message.removed_tasks.is_empty() {
            self.apply(state, message).await;
        }
    }

    /// Makes the host as everything says that is known.
    async fn renew(self: &Arc<Self>, state: &mut State) {
        match self.make(state).await {
            Ok(()) => state.is_behind = false,
            Err(error) => self.retry_later(state, &error),
        }
    }

    /// On an idle cluster no next message comes.
    fn retry_later(self: &Arc<Self>, state: &mut State, error: &NetworkError) {
        tracing::debug!(error = describe(error), "cannot configure the cluster's networks; retrying");
        self.renew_later(state, RETRY);
    }

    /// Configures the host after `delay`, unless a message of the controller has done so by then.
    fn renew_later(self: &Arc<Self>, state: &mut State, delay: Duration) {
        state.is_behind = true;
        if std::mem::replace(&mut state.is_retry_due, true) {
            return;
        }
        let inner = Arc::downgrade(self);
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            let Some(inner) = inner.upgrade() else { return };
            let mut state = inner.state.lock().await;
            state.is_retry_due = false;
            if state.is_behind {
                inner.renew(&mut state).await;
            }
        });
    }

    async fn make(&self, state: &mut State) -> Result<(), NetworkError> {
        let isolated = self.isolate(state).await;
        let known = &state.known;
        if let Err(error) = self.engine.set_cluster_networks(known.specs()).await {
            warn!(error = describe(&error), "cannot save the cluster's networks");
        }
        let port = u16::try_from(state.port).ok().filter(|port| *port > 0).unwrap_or(self.port);
        let mut routes = known.routes(&state.own, port);
        routes.own_key = routes.needs_wireguard().then(|| self.key()).flatten();
        routes.launcher = Some(self.launcher.clone());
        routes.underlay.controllers.extend(*self.controller.lock());
        *self.node_ids.lock() = known.node_ids();
        directory::set(known.ways());
        let underlay = UnderlayRules::new(&routes, *self.api.lock());
        let rules = known.rules();
        let marks = known.marks();
        let hosts = known.hosts();
        let leading = known.leading(&state.own);
        // Before the interfaces exist, which would accept packets from anybody.
        let filtered = self.engine.host_network().filter(move |filter| {
            filter.set_underlay(underlay)?;
            filter.set_overlays(&rules)?;
            filter.set_nodes(&marks, &hosts, &leading)
        });
        let filtered = filtered.await.and(isolated);
        let routed = self.engine.host_network().overlay().set(routes).await;
        let filtered =
            filtered.and(self.balance(state).await).and(self.set_asleep(state.known.asleep()).await);
        problems::track(SUBJECT, "services may be unreachable from this node", &filtered);
        for ((network, service), names) in state.known.names() {
            self.names.set_names(&network, &service, names);
        }
        let changed = routed?;
        info!(changed, "routes of the cluster's networks");
        filtered
    }

    /// Keeps the tasks of teams from those of others.
    async fn isolate(&self, state: &mut State) -> Result<(), NetworkError> {
        let teams = Arc::new(state.known.teams(&state.own));
        if state.teams.take().as_ref() != Some(&teams) {
            self.names.set_teams(Arc::clone(&teams));
            let teams = Arc::clone(&teams);
            self.engine.host_network().filter(move |filter| filter.set_teams(&teams)).await?;
        }
        state.teams = Some(teams);
        Ok(())
    }

    /// Leads virtual addresses, published ports and routes to the nearest tasks.
    async fn balance(&self, state: &mut State) -> Result<(), NetworkError> {
        if state.known.measure_distances(&state.own, &state.unreachable) {
            self.distances.send_replace(());
        }
        let balance: Vec<_> = state.known.balance().into_iter().collect();
        let balanced = self.engine.host_network().filter(move |filter| filter.set_services(&balance)).await;
        self.publish(&state.known).await;
        balanced
    }

    async fn change(&self, known: &Known, touched: Touched) -> Result<(), NetworkError> {
        if touched.networks
            && let Err(error) = self.engine.set_cluster_networks(known.specs()).await
        {
            warn!(error = describe(&error), "cannot save the cluster's networks");
        }
        self.engine.host_network().overlay().change(touched.routes).await?;
        let rules = touched.networks.then(|| known.rules());
        let balance: Vec<_> = touched.balance.into_iter().collect();
        if rules.is_some() || !balance.is_empty() {
            let change = self.engine.host_network().filter(move |filter| {
                rules.map_or(Ok(()), |rules| filter.set_overlays(&rules))?;
                filter.change_services(&balance)
            });
            change.await?;
            let asleep = known.asleep();
            if asleep != *self.asleep.borrow() {
                self.set_asleep(asleep).await?;
            }
        }
        if touched.ports {
            self.publish(known).await;
        }
        Ok(())
    }

    async fn publish(&self, known: &Known) {
        self.publisher.serve(known.ports(), known.draining());
        if let Err(error) = self.publisher.refresh().await {
            warn!(error = describe(&error), "published ports are not up to date");
        }
    }

    /// Names that only `before` has.
    fn forget(&self, before: &Known, now: &Known) {
        for network in before.networks().filter(|network| now.network(&network.id).is_none()) {
            self.names.remove_network(&network.id);
        }
        let names = now.names();
        for (network, service) in before.names().into_keys().filter(|place| !names.contains_key(place)) {
            self.names.set_names(&network, &service, Vec::new());
        }
    }

    /// Before the host is changed: what is kept is never older than what is there.
    async fn save(&self, state: &mut State) {
        let fabric = Some(state.known.to_message());
        let record = Record { node_id: state.own.clone(), fabric, port: state.port, changes: Vec::new() };
        state.file_room = 0;
        if let Err(error) = record.write(&self.file).await.map(|size| state.file_room = size) {
            warn!(%error, file = %self.file.display(), "cannot save the cluster's DNS names; after a restart they are unknown until a controller is reachable");
        }
    }
}
