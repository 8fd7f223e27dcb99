//! Keeps this node's controller as the cluster wants it: started after a promotion, a reboot or a crash, replaced after an
//! upgrade, and deleted after a demotion.

use std::time::Duration;

use agent_identity::{Identity, store};
use proto::v1::node_entry_client::NodeEntryClient;
use proto::v1::{CreateControllerTokenRequest, Managers};
use serde_json::json;
use tokio::time::Instant;
use tonic::Status;
use tracing::info;

use super::Shared;
use super::addresses::Addresses;
use super::controller::Begin;
use super::service::{connect, failed, in_time};

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// How long a controller that was removed may go on. Raft may need its vote to remove it, and it then exits by itself.
const RETIRE_TIMEOUT: Duration = Duration::from_secs(30);
/// The context file that `ctl` uses on this host when its user has none, in the run directory.
const CTL_CONTEXT: &str = "ctl.json";

/// Whether the cluster has removed the controller with this number. A list from before it joined does not say so.
fn has_left(number: u64, managers: &Managers) -> bool {
    number <= managers.last_controller && managers.controllers.iter().all(|listed| listed.number != number)
}

impl Shared {
    /// Runs for as long as it is polled.
    pub(super) async fn supervise_controller(&self) {
        self.wait_for_verdict_on_new_address().await;

        let mut link = self.parts.link.subscribe();
        let mut retiring_since = None;
        loop {
            let running = self.running.lock().await;
            let managers = link.borrow_and_update().managers.clone().unwrap_or_default();
            let is_manager =
                running.is_some() && !self.is_clone() && (managers.is_promoted || self.controller.has_data());
            let outcome =
                if is_manager { self.reconcile(&managers, &mut retiring_since).await } else { Ok(()) };
            drop(running);
            let problem = outcome.err().map(|status| status.message().to_owned());
            agent_engine::problems::set(
                "controller",
                problem.iter().map(|problem| format!("this manager has no controller: {problem}")),
            );
            *self.problem.lock() = problem.unwrap_or_default();
            tokio::select! {
                // Never an error: this holds the sender.
                _ = link.changed() => {}
                () = tokio::time::sleep(CHECK_EVERY), if is_manager => {}
            }
        }
    }

    async fn reconcile(
        &self,
        managers: &Managers,
        retiring_since: &mut Option<Instant>,
    ) -> Result<(), Status> {
        let controller = &self.controller;
        if !controller.has_data() {
            let identity = self.parts.store.load().map_err(failed)?;
            return self
                .join_controller(&identity.ok_or_else(|| failed("this node has no certificate"))?)
                .await;
        }
        let pid = controller.pid();
        if controller.number().is_some_and(|number| has_left(number, managers)) {
            let is_late = retiring_since.get_or_insert_with(Instant::now).elapsed() > RETIRE_TIMEOUT;
            if pid.is_none() || controller.is_locked() || is_late {
                info!("this node is no longer a manager; deleting its copy of the cluster's state and keys");
                self.erase_controller().await?;
            }
            return Ok(());
        }
        *retiring_since = None;
        match pid {
            Some(pid) if !controller.is_outdated(pid, self.files.addresses().as_ref()) => {
                controller.rotate_log().map_err(failed)
            }
            _ => {
                controller.stop().await;
                let missing = || {
                    failed(
                        "addresses.json is missing or damaged; run `docker swarm init --force-new-cluster`, or leave",
                    )
                };
                self.start_controller(Begin::Resume, &self.files.addresses().ok_or_else(missing)?).await
            }
        }
    }

    /// Starts a controller that joins this promoted node's cluster.
    pub(super) async fn join_controller(&self, identity: &Identity) -> Result<(), Status> {
        self.erase_controller().await?;
        let mut entry = NodeEntryClient::new(connect(identity).await?);
        let made = in_time(entry.create_controller_token(CreateControllerTokenRequest {})).await?;
        let saved = self.files.addresses();
        let addresses = saved.unwrap_or_else(|| Addresses::beside(&made.node_address, &identity.controller));
        self.files.save_addresses(&addresses).map_err(failed)?;
        self.files.follow_host().await;
        // Not through itself, which it may have been before: it listens before it answers.
        let own = [addresses.local(), addresses.advertise.clone()];
        let controllers: Vec<_> =
            identity.controllers().filter(|other| !own.contains(other)).cloned().collect();
        self.start_controller(Begin::Join { token: &made.token, controllers: &controllers }, &addresses).await
    }

    pub(super) async fn start_controller(
        &self,
        begin: Begin<'_>,
        addresses: &Addresses,
    ) -> Result<(), Status> {
        let name = self.parts.link.borrow().node_name.clone();
        self.controller.start(begin, addresses, &name).await.map_err(failed)?;
        let bundle = self.controller.admin_bundle();
        let local = json!({
            "controllers": [addresses.local()],
            "root": bundle.join("root.pem").to_string_lossy(),
            "cert": bundle.join("cert.pem").to_string_lossy(),
            "key": bundle.join("key.pem").to_string_lossy(),
            "agent": self.parts.socket.to_string_lossy(),
        });
        let contexts = json!({ "current": "local", "contexts": { "local": local } });
        store::write(&self.parts.options.run_dir.join(CTL_CONTEXT), contexts.to_string().as_bytes())
            .map_err(failed)
    }

    pub(super) async fn erase_controller(&self) -> Result<(), Status> {
        // Only a manager has one.
        let _ = std::fs::remove_file(self.parts.options.run_dir.join(CTL_CONTEXT));
        self.controller
            .erase()
            .await
            .map_err(|error| failed(format!("cannot delete the controller's data: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use proto::v1::ManagerAddress;

    use super::*;

    #[test]
    fn a_controller_has_left_only_if_the_cluster_knew_it_and_does_not_list_it() {
        let controllers = vec![ManagerAddress { number: 2, ..ManagerAddress::default() }];
        let managers = Managers { controllers, last_controller: 3, ..Managers::default() };
        assert_eq!([1, 2, 3, 4].map(|number| has_left(number, &managers)), [true, false, true, false]);
        assert!(!has_left(1, &Managers::default()), "nothing is known yet");
    }
}
