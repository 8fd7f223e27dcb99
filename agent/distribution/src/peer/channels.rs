//! Shared connections to a controller and to other nodes, for the many small requests about images.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_identity::{Identity, peer, tls};
use agent_registry::Cluster;
use parking_lot::Mutex;
use proto::v1::catalog_client::CatalogClient;
use proto::v1::{PeerNode, ResolveGrantRequest, ResolveGrantResponse};
use tokio::sync::watch;
use tonic::transport::Channel;

/// After this a new connection takes the new requests, with the node's current certificate.
const MAX_AGE: Duration = Duration::from_secs(60);
const GRANT_TIMEOUT: Duration = Duration::from_secs(10);

/// The connections of one membership.
#[derive(Debug)]
pub struct Channels {
    identity: watch::Receiver<Arc<Identity>>,
    /// By a node's ID and address; the controller's has an empty key.
    open: Mutex<BTreeMap<String, (Channel, Instant)>>,
}

impl Channels {
    /// Connects as this node.
    pub fn new(identity: watch::Receiver<Arc<Identity>>) -> Arc<Self> {
        Arc::new(Self { identity, open: Mutex::default() })
    }

    /// Asks a controller which image a grant opens; `None` if it opens none, or no controller answers.
    pub async fn resolve_grant(&self, grant: &str, list_nodes: bool) -> Option<ResolveGrantResponse> {
        let mut catalog = CatalogClient::new(self.controller());
        let call = catalog.resolve_grant(ResolveGrantRequest { grant: grant.to_owned(), list_nodes });
        Some(tokio::time::timeout(GRANT_TIMEOUT, call).await.ok()?.ok()?.into_inner())
    }

    fn channel(&self, node: Option<&PeerNode>) -> Channel {
        let key = node.map(|node| format!("{} {}", node.node_id, node.address)).unwrap_or_default();
        let mut open = self.open.lock();
        open.retain(|_, (_, opened)| opened.elapsed() < MAX_AGE);
        let (channel, _) = open.entry(key).or_insert_with(|| {
            let identity = self.identity.clone();
            let node = node.cloned();
            let dial = move || {
                let identity = Arc::clone(&identity.borrow());
                let node = node.clone();
                async move {
                    match node {
                        Some(node) => peer::connect(&identity, &node.node_id, &node.address)
                            .await
                            .map_err(io::Error::other),
                        None => identity.dial().await.map_err(io::Error::other),
                    }
                }
            };
            (tls::lazy_channel(dial), Instant::now())
        });
        channel.clone()
    }
}

impl Cluster for Channels {
    fn node_id(&self) -> String {
        self.identity.borrow().node_id.clone()
    }

    fn controller(&self) -> Channel {
        self.channel(None)
    }

    fn node(&self, node: &PeerNode) -> Channel {
        self.channel(Some(node))
    }
}
