//! How the Docker socket reaches the cluster: with this node's certificate.

use agent_docker::{Controllers, Member};
use futures::future::BoxFuture;
use tokio::sync::watch;
use tonic::transport::Channel;

use crate::identity::store::Store;
use crate::session::Link;
use crate::tls;

/// This node, which may join its cluster after the sockets are open.
#[derive(Debug)]
pub struct ThisNode {
    /// Has the current certificate.
    pub store: Store,
    /// What becomes of the session.
    pub link: watch::Receiver<Link>,
}

impl Controllers for ThisNode {
    fn member(&self) -> Option<Member> {
        let Link { node_id, connected, controllers, .. } = self.link.borrow().clone();
        (!node_id.is_empty()).then_some(Member { node_id, connected, controllers })
    }

    fn connect(&self) -> BoxFuture<'_, Result<Channel, String>> {
        let store = self.store.clone();
        Box::pin(async move {
            let loaded = tokio::task::spawn_blocking(move || store.load()).await;
            let identity = loaded.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
            let identity = identity.ok_or("this node has not joined a cluster")?;
            let stream = identity.dial().await.map_err(|error| error.to_string())?;
            tls::channel(stream).await.map_err(|error| error.to_string())
        })
    }
}
