//! The session with the controller: one stream over mutual TLS. Up go who this
//! node is, heartbeats, usage and the states of its tasks; down come assignments. When
//! it breaks, it is begun again after a pause that grows; the containers never
//! notice.
#![forbid(unsafe_code)]

mod abilities;
mod address;
pub mod backoff;
pub mod duties;
mod health;
mod register;
mod stream;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use agent_distribution::peer::Neighbours;
use agent_identity::Identity;
use agent_monitoring::usage::Sampler;
use agent_node::link::Link;
use agent_supervisor::report::Reports;
use proto::v1::GenericResource;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Notify, watch};
use tokio::task::{JoinError, spawn_blocking};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use crate::duties::Duties;
use backoff::Backoff;
use stream::SessionError;

/// Who this node says it is.
#[derive(Debug, Clone)]
pub struct Node {
    /// The name wished for.
    pub name: String,
    /// `host:port` of the Node API as others reach it; the host may be missing
    /// (`:port`), then it is the address that leads to the controller.
    pub address: String,
    /// Where packets of containers reach it; `None`: by its own address.
    pub data_address: Option<IpAddr>,
    /// Where it serves Prometheus metrics.
    pub metrics_address: Option<SocketAddr>,
    /// Labels for placement.
    pub labels: BTreeMap<String, String>,
    /// Its resources other than CPU and memory, such as GPUs.
    pub generic_resources: Vec<GenericResource>,
    /// How many tasks it may be given.
    pub max_tasks: u32,
    /// On the disk that containers and images are on.
    pub data_dir: PathBuf,
}

/// All that a session needs.
#[derive(Debug)]
pub struct Session {
    /// The certificate that is current when a connection is made.
    pub identity: watch::Receiver<Arc<Identity>>,
    /// Told when the certificate is to be renewed at once.
    pub renew: Arc<Notify>,
    /// Ends the current session, so that an expired certificate can be renewed.
    pub reconnect: Arc<Notify>,
    /// This node.
    pub node: Node,
    /// Told what the cluster wants of this node.
    pub duties: Duties,
    /// Told who has the images of services.
    pub neighbours: Neighbours,
    /// Where statuses come from.
    pub reports: Reports,
    /// Where usage samples come from, if there is a host to have any.
    pub sampler: Option<Sampler>,
    /// Told what becomes of the session.
    pub link: watch::Sender<Link>,
    /// Ends it.
    pub stop: CancellationToken,
}

impl Session {
    /// Keeps up a session until told to stop. It has a thread and a runtime of its own, so that a heartbeat does not
    /// queue behind the work of hundreds of starting tasks.
    pub async fn run(mut self) {
        let workers = Handle::current();
        self.stop = self.stop.child_token();
        let _stop_on_drop = self.stop.clone().drop_guard();
        let thread = spawn_blocking(move || match Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                runtime.block_on(self.reconnect_until_stopped(&workers));
                // A DNS lookup may still be under way.
                runtime.shutdown_background();
            }
            Err(error) => {
                warn!(%error, "cannot create a runtime for the session; heartbeats can be late under load");
                workers.block_on(self.reconnect_until_stopped(&workers));
            }
        });
        if let Err(Ok(panic)) = thread.await.map_err(JoinError::try_into_panic) {
            std::panic::resume_unwind(panic);
        }
    }

    async fn reconnect_until_stopped(&self, workers: &Handle) {
        let mut backoff = Backoff::new();
        // An outage of days must not fill the log.
        let mut logged = None;
        loop {
            let ended = tokio::select! {
                ended = stream::hold(self, workers) => ended,
                () = self.stop.cancelled() => return,
            };
            if self.link.borrow().connected {
                self.link.send_modify(|link| link.connected = false);
                backoff.reset();
                logged = None;
            }
            if let Err(error) = &ended
                && error.is_of_clone()
            {
                warn!("the cluster has refused this host: {error}");
                self.link.send_modify(|link| link.is_clone = true);
                return;
            }
            if ended.as_ref().is_err_and(SessionError::is_of_old_certificate) {
                self.renew.notify_one();
            }
            let pause = backoff.pause();
            let milliseconds = pause.as_millis();
            match ended.map_err(|error| error.to_string()) {
                Ok(()) => info!("the controller ended the session; retrying in {milliseconds} ms"),
                Err(error) if logged.as_ref() == Some(&error) => debug!(error, "still no session"),
                Err(error) => {
                    warn!("no session with the controller ({error}); retrying in {milliseconds} ms");
                    logged = Some(error);
                }
            }
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = self.stop.cancelled() => return,
            }
        }
    }
}

#[cfg(test)]
mod tests;
