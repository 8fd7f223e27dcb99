//! Gets images that are missing. A pull goes on when nobody waits for it any
//! more, because the next task will want it. That the same image is pulled once,
//! however many ask for it, is the engine's doing.

use agent_engine::Engine;
use agent_engine::image::{PullError, PullOptions, Reference, Source};
use agent_node::convert;
use proto::v1::{PeerNode, RegistryAuth};
use tracing::{Instrument, info};

use crate::peer::Neighbours;

/// Cheap to clone.
#[derive(Debug, Clone)]
pub struct Fetcher {
    engine: Engine,
    neighbours: Neighbours,
}

impl Fetcher {
    /// Pulls into the engine's store.
    pub fn new(engine: Engine) -> Self {
        Self { engine, neighbours: Neighbours::default() }
    }

    /// The other nodes that images can come from.
    pub fn neighbours(&self) -> &Neighbours {
        &self.neighbours
    }

    /// When this answers, the image is on this host.
    pub async fn ensure(&self, image: &Reference, options: PullOptions) -> Result<(), PullError> {
        if self.engine.images().get(image).await?.is_some() {
            return Ok(());
        }
        self.pull(image, options).await
    }

    /// As [`Fetcher::ensure`], for the image of a service, which `nodes` may have. With a `grant` it needs no registry if
    /// any node has it.
    ///
    /// # Errors
    /// As [`Fetcher::ensure`].
    pub async fn ensure_for_task(
        &self,
        image: &Reference,
        auth: Option<&RegistryAuth>,
        nodes: &[PeerNode],
        grant: &str,
    ) -> Result<(), PullError> {
        let is_nearby = !grant.is_empty() && nodes.iter().any(|node| node.has_image);
        let options = PullOptions {
            platform: None,
            // Without credentials of the service the node's own are taken, which its helpers may renew.
            login: auth.filter(|auth| auth.registry == image.domain()).map(convert::credentials),
            peers: self.neighbours.among(nodes, grant),
            source: if is_nearby { Source::PeersFirst } else { Source::Registry },
            is_task: true,
        };
        let ensure = |login| self.ensure(image, PullOptions { login, ..options.clone() });
        let Err(error) = super::login::first_accepted(options.login.clone(), ensure).await else {
            return Ok(());
        };
        // A password may have expired, and a registry may drop an image whose tag has moved on.
        let is_of_registry = error.is_outage()
            || matches!(
                error,
                PullError::Denied { .. } | PullError::NotFound { .. } | PullError::Untrusted { .. }
            );
        if is_of_registry
            && !grant.is_empty()
            && let Some(peers) = self.neighbours.search(grant).await
            && self.pull(image, PullOptions { peers, source: Source::Peers, ..options }).await.is_ok()
        {
            info!(image = image.full(), %error, "took an image from other nodes, because its registry fails");
            return Ok(());
        }
        Err(error)
    }

    /// Pulls an image, whether it is here or not.
    ///
    /// # Errors
    /// As [`Fetcher::ensure`].
    pub async fn pull(&self, image: &Reference, options: PullOptions) -> Result<(), PullError> {
        let engine = self.engine.clone();
        let image = image.clone();
        let pull = async move {
            let pulled = engine.images().pull(&image, &options, |_| {}).await?;
            info!(image = image.full(), digest = %pulled.manifest_digest, "pulled");
            Ok(())
        };
        tokio::spawn(pull.in_current_span()).await.unwrap_or(Err(PullError::Interrupted))
    }
}
