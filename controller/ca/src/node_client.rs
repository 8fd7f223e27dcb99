//! Dialling agents and other controllers: one lazily opened HTTP/2 connection to
//! each, over TLS with the controller's own certificate, to the address it told.
//!
//! A connection is only used when the certificate at the other end names the
//! very node that was meant: an address alone proves nothing, and every node
//! holds a certificate for the same DNS name. After a failure the node is left
//! alone for a while that doubles from 100 ms to 8 s (for a controller: stays at
//! 100 ms, since the cluster waits for it), and callers meanwhile get the reason
//! at once.
//!
//! A node behind a NAT is also tried at its public address, and through the agents of the cluster's relays.

mod relay;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use controller_api::error::ApiError;
use controller_consensus::store::Store;
use controller_core::NodeDescription;
use controller_core::network::underlay;
use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use parking_lot::{Mutex, MutexGuard};
use proto::v1::node_control_client::NodeControlClient;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint};

use crate::Role;
use crate::tls::VerifiedPeer;

const FIRST_BACK_OFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(8);
/// TCP and TLS together.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for finding out whether a node can be reached at all.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);
const KEEP_ALIVE: Duration = Duration::from_secs(10);
/// Far above the 2 MiB of one stream, so that logs which nobody reads on do not hold up the other calls to a node.
const CONNECTION_WINDOW: u32 = 256 << 20;

/// Why a node could not be dialled.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// The node told no usable address.
    #[error("node {node} has no usable address: {address:?} is not host:port")]
    Address {
        /// Its name.
        node: String,
        /// The address that it has registered.
        address: String,
    },
}

/// There was no connection, so nothing of the call can have arrived.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct NotConnected(pub String);

impl NotConnected {
    /// Finds it among the causes of a failed call.
    pub fn among<'e>(error: &'e (dyn std::error::Error + 'static)) -> Option<&'e Self> {
        std::iter::successors(Some(error), |cause| cause.source()).find_map(|cause| {
            // An `io::Error` hides what it was made of from the chain of causes.
            let inner = cause.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
            inner.and_then(|inner| inner.downcast_ref()).or_else(|| cause.downcast_ref())
        })
    }
}

/// Where a node or a controller is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Destination {
    /// The role that its certificate must name.
    pub role: Role,
    /// Node id, as its certificate says it.
    pub id: String,
    /// Its name, for messages.
    pub name: String,
    /// host:port of its Node API.
    pub address: String,
}

impl Destination {
    /// Where this node is.
    #[must_use]
    pub fn of(node: &controller_core::Node) -> Self {
        let address = node.description.address.clone();
        Self { role: Role::Node, id: node.id.to_string(), name: node.name.clone(), address }
    }

    /// Where this controller is.
    #[must_use]
    pub fn of_controller(controller: &controller_core::Controller) -> Self {
        let name = controller.name.clone();
        let address = controller.address.clone();
        Self { role: Role::Controller, id: controller.number.to_string(), name, address }
    }
}

/// How a node may be reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ways {
    /// At its own or its public address.
    Direct,
    /// Also through another node.
    All,
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}
type Connection = TlsStream<Box<dyn Stream>>;

#[derive(Debug)]
struct Pooled {
    address: String,
    channel: Channel,
}

#[derive(Debug)]
struct Shared {
    tls: Arc<ClientConfig>,
    cluster_id: String,

    /// Knows the other ways to nodes.
    store: Option<Store>,
    pool: Mutex<BTreeMap<String, Pooled>>,
}

/// The pool of connections; clones share it.
#[derive(Clone, Debug)]
pub struct NodeClients(Arc<Shared>);

impl NodeClients {
    /// An empty pool.
    #[must_use]
    pub fn new(tls: Arc<ClientConfig>, cluster_id: &str) -> Self {
        Self(Arc::new(Shared { tls, cluster_id: cluster_id.to_owned(), store: None, pool: Mutex::default() }))
    }

    /// Another empty pool with the same certificate.
    pub fn another(&self, store: Option<Store>) -> Self {
        let Shared { tls, cluster_id, .. } = &*self.0;
        Self(Arc::new(Shared {
            tls: Arc::clone(tls),
            cluster_id: cluster_id.clone(),
            store,
            pool: Mutex::default(),
        }))
    }

    /// Another empty pool that knows the same ways to nodes, with other TLS settings.
    #[must_use]
    pub fn with_tls(&self, tls: Arc<ClientConfig>) -> Self {
        Self::new(tls, &self.0.cluster_id).another(self.0.store.clone())
    }

    /// Whether a new connection to the node can be made.
    pub async fn check(&self, node: &Destination, ways: Ways) -> io::Result<()> {
        timeout(CHECK_TIMEOUT, self.dialler(node).connect(ways)).await?.map(drop)
    }

    fn dialler(&self, node: &Destination) -> Dialler {
        Dialler {
            tls: TlsConnector::from(Arc::clone(&self.0.tls)),
            cluster_id: self.0.cluster_id.clone(),
            store: self.0.store.clone(),
            node: node.clone(),
            back_off: Mutex::new(BackOff { wait: FIRST_BACK_OFF, until: None }),
        }
    }

    /// A client of a node's API. Connects with the first call.
    pub fn node(&self, node: &Destination) -> Result<NodeControlClient, DialError> {
        self.channel(node).map(NodeControlClient::new)
    }

    /// The connection to a node, for any of its services.
    pub fn channel(&self, node: &Destination) -> Result<Channel, DialError> {
        let mut pool = self.pool();
        if let Some(pooled) = pool.get(&node.id)
            && pooled.address == node.address
        {
            return Ok(pooled.channel.clone());
        }
        let channel = self.dial_lazily(node)?;
        let pooled = Pooled { address: node.address.clone(), channel: channel.clone() };
        pool.insert(node.id.clone(), pooled);
        Ok(channel)
    }

    /// Closes connections to nodes that are not in the cluster any more.
    pub fn retain(&self, mut wanted: impl FnMut(&str) -> bool) {
        self.pool().retain(|id, _| wanted(id));
    }

    /// A connection outside the pool.
    pub fn dial_lazily(&self, node: &Destination) -> Result<Channel, DialError> {
        let refuse = || DialError::Address { node: node.name.clone(), address: node.address.clone() };
        if node.address.rsplit_once(':').is_none_or(|(host, _)| host.is_empty()) {
            return Err(refuse());
        }
        // The scheme only keeps tonic from wrapping TLS of its own around ours.
        let endpoint = Endpoint::from_shared(format!("http://{}", node.address)).map_err(|_| refuse())?;
        let dialler = Arc::new(self.dialler(node));
        let connector = tower::service_fn(move |_: http::Uri| {
            let dialler = Arc::clone(&dialler);
            async move { dialler.dial().await.map(TokioIo::new) }
        });
        // Calls are passed on through a controller: who waits for one that is gone must learn it soon.
        let keep_alive = if node.role == Role::Controller { KEEP_ALIVE / 5 } else { KEEP_ALIVE };
        Ok(endpoint
            .http2_keep_alive_interval(keep_alive)
            .keep_alive_timeout(keep_alive)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .keep_alive_while_idle(true)
            .connect_with_connector_lazy(connector))
    }

    fn pool(&self) -> MutexGuard<'_, BTreeMap<String, Pooled>> {
        self.0.pool.lock()
    }
}

struct BackOff {
    wait: Duration,
    until: Option<(Instant, String)>,
}

struct Dialler {
    tls: TlsConnector,
    cluster_id: String,
    store: Option<Store>,
    node: Destination,
    back_off: Mutex<BackOff>,
}

impl Dialler {
    async fn dial(&self) -> io::Result<Connection> {
        if let Some((until, why)) = &self.back_off().until
            && Instant::now() < *until
        {
            return Err(io::Error::other(NotConnected(why.clone())));
        }
        let result = match timeout(CONNECT_TIMEOUT, self.connect(Ways::All)).await {
            Ok(result) => result,
            Err(_) => Err(io::ErrorKind::TimedOut.into()),
        };
        let mut back_off = self.back_off();
        match result {
            Ok(stream) => {
                *back_off = BackOff { wait: FIRST_BACK_OFF, until: None };
                Ok(stream)
            }
            Err(error) => {
                let why = format!(
                    "{} {} at {} can't be reached: {error}",
                    self.node.role, self.node.name, self.node.address
                );
                back_off.until = Some((Instant::now() + back_off.wait, why.clone()));
                if self.node.role == Role::Node {
                    back_off.wait = (back_off.wait * 2).min(MAX_BACKOFF);
                }
                Err(io::Error::other(NotConnected(why)))
            }
        }
    }

    async fn connect(&self, ways: Ways) -> io::Result<Connection> {
        let at = async |address: String| self.secure(Box::new(dial::tcp(&address).await?)).await;
        let mut attempts: Vec<dial::Attempt<'_, Connection>> =
            vec![(Duration::ZERO, Box::pin(at(self.node.address.clone())))];
        let state = self.store.as_ref().map(Store::state).unwrap_or_default();
        let Some(node) = self.node.id.parse().ok().and_then(|id| state.node(&id)) else {
            return dial::first(attempts, false).await;
        };
        let NodeDescription { public_address, is_outbound_only, .. } = node.description;
        if let Some(public) = public_address {
            attempts.push((dial::PUBLIC_DELAY, Box::pin(at(dial::with_host(&self.node.address, public)))));
        }
        if ways == Ways::All && (node.is_ready() || is_outbound_only) {
            let delay = if is_outbound_only { dial::PUBLIC_DELAY } else { dial::DETOUR_DELAY };
            for relay in underlay::relays(&state).into_iter().filter(|relay| relay.id != node.id) {
                attempts.push((delay, self.through(Destination::of(relay))));
            }
        }
        dial::first(attempts, is_outbound_only || public_address.is_some()).await
    }

    fn through(&self, relay: Destination) -> BoxFuture<'_, io::Result<Connection>> {
        let relay = Self {
            tls: self.tls.clone(),
            cluster_id: self.cluster_id.clone(),
            store: self.store.clone(),
            node: relay,
            back_off: Mutex::new(BackOff { wait: FIRST_BACK_OFF, until: None }),
        };
        Box::pin(async move {
            self.secure(Box::new(relay::open(relay.connect(Ways::Direct).await?, &self.node.id).await?)).await
        })
    }

    async fn secure(&self, stream: Box<dyn Stream>) -> io::Result<Connection> {
        let name = self.node.role.dns_name().and_then(|name| ServerName::try_from(name).ok());
        let name = name.ok_or_else(|| io::Error::other("cannot connect to a user"))?;
        let tls = self.tls.connect(name, stream).await?;
        let leaf = tls.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let leaf = leaf.ok_or_else(|| io::Error::other("it showed no certificate"))?;
        let peer = VerifiedPeer::from_leaf(leaf, &self.cluster_id).map_err(io::Error::other)?;
        // Another controller at the address will do: it knows what to say to who believes in the old one.
        let is_other = peer.name.id != self.node.id && self.node.role == Role::Node;
        if peer.name.role != self.node.role || is_other {
            return Err(io::Error::other(format!("{} answers there", peer.name)));
        }
        Ok(tls)
    }

    fn back_off(&self) -> MutexGuard<'_, BackOff> {
        self.back_off.lock()
    }
}

impl From<DialError> for ApiError {
    fn from(error: DialError) -> Self {
        Self::Dial(error.into())
    }
}

/// Closes connections to nodes that have left the cluster.
pub(crate) async fn forget_removed_nodes(store: Store, nodes: NodeClients) {
    let mut every = tokio::time::interval(Duration::from_secs(60));
    loop {
        every.tick().await;
        let state = store.state();
        nodes.retain(|id| id.parse().is_ok_and(|id| state.node(&id).is_some()));
    }
}
