//! Connects the command line to the client library.

use std::sync::Arc;

pub use ctl_client::connect::*;
use ctl_client::{Client, Event, Frontend, Target};
use parking_lot::Mutex;
use proto::v1::RegistryAuth;

use crate::credentials;
use crate::error::CommandError;
use crate::global::Global;
use crate::output::build::Style;
use crate::output::events::Renderer;

impl From<&Global> for Target {
    fn from(global: &Global) -> Self {
        Self {
            context: global.context.clone(),
            agent_socket: global.agent_socket.clone(),
            node: global.node.clone(),
            stale: global.stale,
            config: None,
        }
    }
}

/// A client that shows its progress on standard error, and has this user's Docker credentials.
pub fn with_progress(global: &Global, style: Style) -> Client {
    Client { target: global.into(), frontend: Arc::new(Terminal(Mutex::new(Renderer::new(style)))) }
}

struct Terminal(Mutex<Renderer>);

#[tonic::async_trait]
impl Frontend for Terminal {
    fn report(&self, event: Event<'_>) {
        self.0.lock().show(event);
    }

    async fn image_credentials(&self, image: &str) -> Option<RegistryAuth> {
        credentials::for_image(image).await
    }

    async fn registry_credentials(&self, host: &str) -> Result<Option<RegistryAuth>, CommandError> {
        Ok(credentials::for_image(&format!("{}/any", credentials::registry(host)?)).await)
    }
}
