//! Follows the cluster's roots on every controller, and on the leader ends their replacement.
//!
//! What is left to do follows from the State alone, so any controller goes on where another one was killed. A controller
//! that is away has the new root from the log when it is back; until then the old one counts, or it could not come back.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use controller_base::clock::clock;
use controller_consensus::store::{Store, settled};
use controller_core::{Cluster, Command, State};
use tokio::time::{MissedTickBehavior, interval};

use crate::tls::{OwnCertificate, TlsError};
use crate::{Ca, fingerprint};

/// How often is looked, beside after each change: nodes go away without one.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Runs for as long as it is polled.
pub(crate) async fn run(store: Store, ca: Ca, own: Arc<OwnCertificate>, admin_dir: Option<PathBuf>) {
    let mut changes = store.changes();
    let mut look = interval(LOOK_EVERY);
    look.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut followed = None;
    loop {
        let state = store.state();
        if state.cluster() != followed.as_ref() {
            match follow(&store, &ca, &own, admin_dir.clone()).await {
                Ok(()) => followed = state.cluster().cloned(),
                Err(error) => tracing::error!(%error, "cannot switch to the cluster's new root certificate"),
            }
        }
        if store.status().leading && is_complete(&state) {
            match store.propose_checked(Command::RetireRoot { at: clock() }).await {
                Ok(_) => tracing::info!(
                    "retired the old root certificate: all reachable nodes and controllers have the new one"
                ),
                Err(error) => tracing::warn!(%error, "the old root is not retired yet"),
            }
        }
        tokio::select! {
            _ = look.tick() => {}
            changed = settled(&mut changes) => if changed.is_err() { return },
        }
    }
}

/// Takes over the roots that the State names, with new certificates for this controller and its administrator.
async fn follow(
    store: &Store,
    ca: &Ca,
    own: &OwnCertificate,
    admin_dir: Option<PathBuf>,
) -> Result<(), TlsError> {
    let store = store.clone();
    let files = ca.clone();
    let now = SystemTime::now();
    let written = tokio::task::spawn_blocking(move || {
        if files.follow(|| store.state())? {
            tracing::info!(root = fingerprint(&files.root_der()), "the cluster's roots have changed");
        }
        admin_dir.map_or(Ok(()), |dir| files.ensure_admin_bundle(&dir, now))
    });
    // It is cut off only when the controller ends.
    written.await.unwrap_or(Ok(()))?;
    own.renew(ca, now)
}

/// Whom a root's replacement waits for: nodes that are there, and all controllers.
pub(crate) fn awaited(state: &State) -> Vec<String> {
    let Some(cluster) = state.cluster() else { return Vec::new() };
    let root = fingerprint(&cluster.root_der);
    let nodes = state.nodes().filter(|node| node.is_ready() && !node.description.roots.contains(&root));
    let controllers = state.controllers().filter(|controller| controller.root != root);
    let controllers = controllers.map(|controller| format!("controller {}", controller.name));
    nodes.map(|node| format!("node {}", node.name)).chain(controllers).collect()
}

fn is_complete(state: &State) -> bool {
    state.cluster().is_some_and(Cluster::root_is_changing) && awaited(state).is_empty()
}
