//! This node's membership in a cluster, which can begin and end while the agent runs: `docker swarm init`, `join`, `leave`
//! and `unlock`, and their twins in `ctl cluster`. On a manager the agent also runs a controller.
//!
//! ```text
//! <data>/swarm/addresses.json   where this node and its controller listen, as chosen by init or join
//! <data>/swarm/controller/      the controller's data directory, with its log beside it
//! <data>/swarm/unfinished       an init, join or leave is under way; an agent that finds this at its start leaves
//! <data>/swarm/left             --join and --token are ignored until the token is another one
//! ```
#![forbid(unsafe_code)]

pub mod addresses;
mod clone;
pub mod controller;
mod enter;
mod files;
mod follow;
mod leave;
mod manager;
pub mod options;
pub mod parts;
mod restore;
mod service;

use std::net::TcpListener;
use std::sync::Arc;

use agent_identity::Identity;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use self::controller::Controller;

pub use self::files::Files;
pub use self::options::Options;
pub use self::parts::{Features, Parts};

/// The file in the data directory by which the cluster recognises a host that joins again.
pub const HOST_SECRET: &str = "host-secret";

/// The membership. Cheap to clone; all clones are one.
#[derive(Debug, Clone)]
pub struct Swarm(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    parts: Parts,
    files: Files,
    controller: Controller,
    /// Held for the whole of each change.
    running: tokio::sync::Mutex<Option<Running>>,
    /// Why this manager has no controller, if it has none.
    problem: Mutex<String>,
}

/// The session and what goes with it.
#[derive(Debug)]
struct Running {
    stop: CancellationToken,
    task: JoinHandle<()>,
}

impl Swarm {
    /// Resumes the membership that the data directory or the command line has. The future keeps it up until the agent ends.
    pub async fn open(
        parts: Parts,
        known: Option<Identity>,
        listener: Option<TcpListener>,
    ) -> (Self, impl Future<Output = ()>) {
        let swarm = Self(Arc::new(Shared {
            files: Files::new(&parts.options),
            controller: Controller::new(&parts.options),
            parts,
            running: tokio::sync::Mutex::default(),
            problem: Mutex::default(),
        }));
        let shared = &swarm.0;
        if let Some(identity) = known.as_ref().filter(|known| shared.parts.store.is_clone_of(&known.node_id))
        {
            shared.parts.link.send_modify(|link| {
                link.node_id.clone_from(&identity.node_id);
                link.is_clone = true;
            });
        }
        if shared.files.is_unfinished() {
            warn!("the last init, join or leave was interrupted; this node is leaving its cluster");
            if let Err(status) = shared.erase().await {
                warn!(error = status.message(), "cannot leave the cluster");
            }
        } else if !shared.is_clone() && (known.is_some() || shared.parts.options.join.is_some()) {
            *shared.running.lock().await = Some(shared.start(known, listener));
        }
        (swarm.clone(), swarm.run())
    }

    async fn run(self) {
        tokio::select! {
            () = self.0.parts.stop.cancelled() => {}
            () = Box::pin(self.0.supervise_controller()) => {}
            () = Box::pin(self.0.retire_when_refused()) => {}
            () = Box::pin(self.0.follow_addresses()) => {}
        }
        if let Some(running) = self.0.running.lock().await.take() {
            // The agent is ending anyway.
            let _ = running.task.await;
        }
    }
}

impl Shared {
    /// Starts the session, with the addresses that init or join have saved.
    fn start(&self, identity: Option<Identity>, listener: Option<TcpListener>) -> Running {
        if let Some(identity) = &identity {
            self.parts.link.send_modify(|link| {
                link.node_id.clone_from(&identity.node_id);
                link.controllers.clone_from(&identity.controllers);
            });
        }
        let stop = self.parts.stop.child_token();
        let task = self.parts.features.start(identity, listener, self.files.addresses(), stop.clone());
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
