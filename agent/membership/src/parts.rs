//! The handles that the agent gives to the membership.

use std::fmt::Debug;
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;

use agent_identity::Identity;
use agent_identity::store::Store;
use agent_node::link::Link;
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::addresses::Addresses;
use crate::options::Options;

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

    /// Makes the volumes that have an ID of the cluster this host's own. It can be repeated.
    fn disown_volumes(&self) -> BoxFuture<'_, Result<(), Status>>;
}
