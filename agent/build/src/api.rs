//! BuildKit's gRPC services. `control` starts builds and manages the cache; `gateway` is for frontends, of which buildx is
//! one; `records` has the history.

mod control;
mod records;

use std::sync::Arc;

use buildkit::content::content_server::ContentServer;
use buildkit::control::control_server::ControlServer;
use buildkit::{Connection, MAX_MESSAGE, serve};
use tonic::Status;
use tonic::service::Routes;

use crate::builder::Builder;
use crate::frontend::Bridge;
use crate::frontend::server::{Builds, Gateway};

impl Builder {
    /// Its services, to which a server may add others.
    #[must_use]
    pub fn routes(&self) -> Routes {
        Routes::new(ControlServer::new(self.clone()).max_decoding_message_size(MAX_MESSAGE))
            .add_service(Gateway::ByHeader(Box::new(self.clone())).server())
            .add_service(ContentServer::new(self.clone()))
    }

    /// Answers the calls on a connection, until it closes.
    pub fn serve(&self, connection: Box<dyn Connection>) {
        tokio::spawn(serve(self.routes(), connection));
    }

    /// Takes a connection as a client's session, until it closes.
    pub fn open_session(&self, id: String, shared_key: String, connection: Box<dyn Connection>) {
        self.0.worker.sessions.open(id, shared_key, |ours| async {
            let (mut requests, mut to_us) = tokio::io::split(ours);
            let (mut replies, mut to_client) = tokio::io::split(connection);
            tokio::select! {
                _ = tokio::io::copy(&mut requests, &mut to_client) => {}
                _ = tokio::io::copy(&mut replies, &mut to_us) => {}
            }
        });
    }
}

#[tonic::async_trait]
impl Builds for Builder {
    async fn bridge(&self, id: &str) -> Result<Option<Arc<Bridge>>, Status> {
        let job = self.job(id).await?;
        match (job.bridge.upgrade(), job.error) {
            // The client shows whichever of its calls fails first.
            (None, Some(error)) => Err(error.into()),
            (bridge, _) => Ok(bridge),
        }
    }
}
