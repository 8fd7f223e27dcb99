//! This node's membership in a cluster, which can begin and end while the agent runs: `docker swarm init`, `join`, `leave`
//! and `unlock`, and their twins in `ctl cluster`. On a manager the agent also runs a controller.
//!
//! ```text
//! <data>/swarm/addresses.json   where this node and its controller listen, as chosen by init or join
//! <data>/swarm/controller/      the controller's data directory, with its log beside it
//! <data>/swarm/unfinished       an init, join or leave is under way; an agent that finds this at its start leaves
//! <data>/swarm/left             --join and --token are ignored until the token is another one
//! ```

pub mod addresses;
pub mod controller;
mod enter;
mod files;
mod follow;
mod leave;
mod manager;
mod service;

use std::net::TcpListener;
use std::sync::{Arc, Once};

use agent_identity::Identity;
use agent_overlay::attach::Membership;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use self::addresses::Addresses;
use self::controller::Controller;
use crate::cluster::Cluster;
use crate::daemon::Failure;

pub use self::files::Files;

/// The membership. Cheap to clone; all clones are one.
#[derive(Debug, Clone)]
pub struct Swarm(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// What runs while the node is in a cluster, with the options of the command line.
    parts: Cluster,
    files: Files,
    controller: Controller,
    /// Held for the whole of each change.
    running: tokio::sync::Mutex<Option<Running>>,
    /// Why this manager has no controller, if it has none.
    problem: Mutex<String>,
    /// The engine gives its requests for addresses to the first who asks, so one listener outlives all memberships.
    addresses_for_containers: Once,
    failed: mpsc::Sender<Failure>,
}

/// The session and what goes with it.
#[derive(Debug)]
struct Running {
    stop: CancellationToken,
    task: JoinHandle<()>,
}

impl Swarm {
    /// Resumes the membership that the data directory or the command line has. The future keeps it up until the agent ends,
    /// and fails when the agent cannot go on.
    pub async fn open(
        parts: Cluster,
        known: Option<Identity>,
        listener: Option<TcpListener>,
    ) -> (Self, impl Future<Output = Result<(), Failure>>) {
        let (failed, failures) = mpsc::channel(1);
        let swarm = Self(Arc::new(Shared {
            files: Files::new(&parts.config),
            controller: Controller::new(&parts.config),
            parts,
            running: tokio::sync::Mutex::default(),
            problem: Mutex::default(),
            addresses_for_containers: Once::new(),
            failed,
        }));
        let shared = &swarm.0;
        if shared.files.is_unfinished() {
            warn!("the last init, join or leave was interrupted; this node is leaving its cluster");
            if let Err(status) = shared.erase().await {
                warn!(error = status.message(), "cannot leave the cluster");
            }
        } else if known.is_some() || shared.parts.config.join.is_some() {
            *shared.running.lock().await = Some(shared.start(known, listener));
        }
        (swarm.clone(), swarm.run(failures))
    }

    async fn run(self, mut failures: mpsc::Receiver<Failure>) -> Result<(), Failure> {
        tokio::select! {
            Some(failure) = failures.recv() => return Err(failure),
            () = self.0.parts.stop.cancelled() => {}
            () = Box::pin(self.0.supervise_controller()) => {}
            () = Box::pin(self.0.follow_addresses()) => {}
        }
        if let Some(running) = self.0.running.lock().await.take() {
            // The agent is ending anyway.
            let _ = running.task.await;
        }
        Ok(())
    }
}

impl Shared {
    /// Starts the session, with the addresses that init or join have saved.
    fn start(&self, identity: Option<Identity>, listener: Option<TcpListener>) -> Running {
        let mut parts = self.parts.clone();
        parts.api.engine.set_image_gc(parts.config.image_gc(true));
        self.addresses_for_containers.call_once(|| {
            let members = Membership { engine: parts.api.engine.clone(), store: parts.store.clone() };
            tokio::spawn(members.run(parts.stop.clone()));
        });
        if let Some(Addresses { listen, node, .. }) = self.files.addresses() {
            parts.controller_port = Some(listen.port());
            if let Some(node) = node {
                parts.config.listen = node.listen;
                parts.node.address = node.advertise;
                parts.node.data_address = node.data_address;
            }
        }
        if let Some(identity) = &identity {
            parts.link.send_modify(|link| {
                link.node_id.clone_from(&identity.node_id);
                link.controllers.clone_from(&identity.controllers);
            });
        }
        parts.stop = parts.stop.child_token();
        let stop = parts.stop.clone();
        let failed = self.failed.clone();
        let session = tokio::spawn(Box::pin(parts.run(identity, listener)));
        let task = tokio::spawn(async move {
            let panicked = |error: tokio::task::JoinError| {
                Err(Failure::System("a component of the agent failed", error.into()))
            };
            if let Err(failure) = session.await.unwrap_or_else(panicked) {
                // One failure is enough to end the agent.
                let _ = failed.try_send(failure);
            }
        });
        Running { stop, task }
    }

    /// Ends the session. Tasks, networks and the router stay as they are.
    async fn disconnect(&self, running: &mut Option<Running>) {
        if let Some(Running { stop, task }) = running.take() {
            stop.cancel();
            // It has reported its own failure.
            let _ = task.await;
        }
        self.parts.link.send_modify(|link| {
            link.connected = false;
            link.managers = None;
        });
    }
}
