//! The flags and handles that the agent gives to the membership.

use std::fmt::Debug;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;

use agent_identity::store::Store;
use agent_identity::{Identity, JoinToken};
use agent_node::link::Link;
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::addresses::Addresses;

/// The address of the node's API when none is named.
pub const DEFAULT_LISTEN: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 7444);

/// The agent's flags of the same names; `agent --help` describes them.
#[derive(Debug, Clone)]
#[expect(missing_docs, reason = "they are flags")]
pub struct Options {
    pub data_dir: PathBuf,
    pub run_dir: PathBuf,
    pub listen: SocketAddr,
    pub advertise: Option<String>,
    pub data_address: Option<IpAddr>,
    pub data_port: u16,
    pub bridge: String,
    pub join: Option<String>,
    pub token: Option<JoinToken>,
    pub controller_user: Option<String>,
    pub controller_args: Vec<String>,
}

/// The handles that the membership needs.
#[derive(Debug)]
pub struct Parts {
    /// From the command line.
    pub options: Options,
    /// The name that this node asks for when it joins.
    pub name: String,
    /// The agent's Unix socket, for the context of `ctl` on a manager.
    pub socket: PathBuf,
    /// Stores the node's certificate.
    pub store: Store,
    /// The state of the session.
    pub link: watch::Sender<Link>,
    /// Runs while the node is in a cluster.
    pub features: Arc<dyn Features>,
    /// Cancelled when the agent ends.
    pub stop: CancellationToken,
}

/// The features of an agent that run only in a cluster: the session, tasks, overlay networks and routes.
pub trait Features: Debug + Send + Sync {
    /// Runs them until `stop`. Without an identity, the node first joins as its flags say.
    fn start(
        &self,
        identity: Option<Identity>,
        listener: Option<TcpListener>,
        addresses: Option<Addresses>,
        stop: CancellationToken,
    ) -> JoinHandle<()>;

    /// Removes the cluster's tasks, networks and router from this host. It can be repeated.
    fn remove(&self) -> BoxFuture<'_, ()>;
}

#[cfg(test)]
impl Default for Options {
    fn default() -> Self {
        Self {
            data_dir: PathBuf::new(),
            run_dir: PathBuf::new(),
            listen: DEFAULT_LISTEN,
            advertise: None,
            data_address: None,
            data_port: 4789,
            bridge: "roadstead0".to_owned(),
            join: None,
            token: None,
            controller_user: None,
            controller_args: Vec::new(),
        }
    }
}
