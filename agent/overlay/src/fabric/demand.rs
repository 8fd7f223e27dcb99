//! What other containers ask of autoscaled services: connections that wait for a sleeping one, and those that a task has.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use agent_engine::network::{Inbound, NetworkError, inbound};

use super::{Fabric, Inner};

/// How often the packet filter is asked while a service sleeps. A client repeats its first packet after a second.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

impl Fabric {
    /// Waits until a container of this host tries to connect to sleeping services, and returns their names.
    pub async fn wake_ups(&self) -> Vec<String> {
        let mut changes = self.inner.asleep.subscribe();
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let asleep = changes
                .wait_for(|asleep| !asleep.is_empty())
                .await
                .map(|asleep| asleep.clone())
                .unwrap_or_default();
            let addresses = asleep.keys().copied().collect();
            match self.inner.engine.host_network().filter(|filter| filter.take_wanted(addresses)).await {
                Ok(wanted) if wanted.is_empty() => {}
                Ok(wanted) => {
                    return wanted.iter().filter_map(|address| asleep.get(address)).cloned().collect();
                }
                Err(error) => tracing::debug!(?error, "cannot look for connections to sleeping services"),
            }
        }
    }

    /// The recent connections to each of these tasks, without those of routers and agents. Empty if they cannot be listed.
    pub async fn connections(&self, task_ids: &[&String]) -> BTreeMap<String, BTreeSet<Inbound>> {
        if task_ids.is_empty() {
            return BTreeMap::new();
        }
        let state = self.inner.state.lock().await;
        let of_nodes = state.known.addresses_of_nodes();
        let mut owners: BTreeMap<IpAddr, &String> = BTreeMap::new();
        for id in task_ids {
            let held = state.known.task(id).into_iter().flat_map(|task| &task.addresses);
            owners.extend(held.filter_map(|held| Some((held.address.parse().ok()?, *id))));
        }
        drop(state);
        let servers = owners.keys().copied().collect();
        let Ok(Ok(all)) = tokio::task::spawn_blocking(move || inbound(&servers)).await else {
            return BTreeMap::new();
        };
        let mut by_task: BTreeMap<_, _> =
            task_ids.iter().map(|id| ((*id).clone(), BTreeSet::new())).collect();
        for connection in
            all.into_iter().filter(|it| !of_nodes.contains(&it.client.ip()) && it.client.ip() != it.server)
        {
            if let Some(own) = owners.get(&connection.server).and_then(|id| by_task.get_mut(*id)) {
                own.insert(connection);
            }
        }
        by_task
    }
}

impl Inner {
    pub(super) async fn set_asleep(&self, asleep: BTreeMap<IpAddr, String>) -> Result<(), NetworkError> {
        let addresses = asleep.keys().copied().collect();
        self.engine.host_network().filter(move |filter| filter.set_asleep(&addresses)).await?;
        self.asleep.send_replace(asleep);
        Ok(())
    }
}
