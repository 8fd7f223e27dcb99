//! The handle that long operations take: where to connect, and the front end that they report to.

use std::fmt;
use std::sync::Arc;

use proto::v1::RegistryAuth;

use crate::error::CommandError;
use crate::event::Event;
use crate::target::Target;

/// What the library needs from the program that uses it.
#[tonic::async_trait]
pub trait Frontend: Send + Sync {
    /// Receives progress and warnings, in the order in which they happen.
    fn report(&self, event: Event<'_>);

    /// The user's credentials for the registry of an image, if there are any.
    async fn image_credentials(&self, image: &str) -> Option<RegistryAuth>;

    /// The user's credentials for a registry that a builder names by its host. Fails if that is not a valid host.
    async fn registry_credentials(&self, host: &str) -> Result<Option<RegistryAuth>, CommandError>;
}

/// A [`Target`] and a [`Frontend`]. It holds no connection, and is cheap to clone.
#[derive(Clone)]
pub struct Client {
    /// The cluster and the host.
    pub target: Target,
    /// Shows events and has the user's credentials.
    pub frontend: Arc<dyn Frontend>,
}

impl Client {
    /// The same client, with a node of the cluster as the host.
    #[must_use]
    pub fn on_node(&self, node: &str) -> Self {
        Self { target: self.target.on_node(node), frontend: Arc::clone(&self.frontend) }
    }

    pub(crate) fn report(&self, event: Event<'_>) {
        self.frontend.report(event);
    }

    pub(crate) fn warn(&self, text: &str) {
        self.report(Event::Warning(text));
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("target", &self.target).finish_non_exhaustive()
    }
}
