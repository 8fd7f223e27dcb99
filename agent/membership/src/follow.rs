//! Follows a change of this host's address, as by DHCP, while the agent runs or before it starts.

use std::time::Duration;

use agent_engine::network::{floating, host_address};
use agent_engine::problems;
use tonic::Status;
use tracing::info;

use super::service::failed;
use super::{Files, Running, Shared};

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The session's server closes its port in a task of its own.
const PORT_RELEASE: Duration = Duration::from_millis(100);
const SUBJECT: &str = "address";

impl Files {
    /// Brings the saved addresses up to date; returns whether one has changed.
    pub async fn follow_host(&self) -> bool {
        let Some(saved) = self.addresses() else { return false };
        let Ok(mut host) = host_address::all().await else { return false };
        for one in host.iter_mut().filter(|one| saved.interfaces.values().any(|name| *name == one.interface))
        {
            one.address = floating::own_address(one.address).await;
        }
        let mut addresses = saved.clone();
        addresses.follow(&host);
        if addresses == saved {
            return false;
        }
        let written = self.save_addresses(&addresses);
        problems::track(SUBJECT, "cannot save this host's new address", &written);
        written.is_ok() && (addresses.advertise != saved.advertise || addresses.node != saved.node)
    }
}

impl Shared {
    /// Runs for as long as it is polled. The controller is restarted by its supervisor.
    pub(super) async fn follow_addresses(&self) {
        let mut link = self.parts.link.subscribe();
        while link.wait_for(|link| !link.node_id.is_empty()).await.is_ok() {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let running = &mut *self.running.lock().await;
            let is_lost = self
                .files
                .addresses()
                .is_some_and(|saved| !saved.interfaces.keys().copied().all(dial::is_local));
            if running.is_some() && !self.is_clone() && is_lost && self.files.follow_host().await {
                let restarted = self.restart_session(running).await;
                let summary = |status: Status| {
                    format!("cannot use this host's new address: {}; restart the agent", status.message())
                };
                problems::set(SUBJECT, restarted.err().map(summary));
            }
        }
    }

    async fn restart_session(&self, running: &mut Option<Running>) -> Result<(), Status> {
        // A node that joined with `--join` detects its address for each session.
        let Some(addresses) = self.files.addresses().filter(|addresses| addresses.node.is_some()) else {
            return Ok(());
        };
        info!(address = addresses.advertise, "this host's address has changed");
        let identity = self.parts.store.load().map_err(failed)?;
        self.disconnect(running).await;
        tokio::time::sleep(PORT_RELEASE).await;
        let listener = self.listen(&addresses);
        let outcome = listener.as_ref().map(drop).map_err(Status::clone);
        *running = Some(self.start(identity, listener.ok()));
        outcome
    }
}
