//! What every call has at hand. The server puts it together; the services depend on this file, not on the server.

use std::sync::Arc;

use controller_base::closing::Closing;
use controller_base::ids::SharedIds;
use controller_ca::Ca;
use controller_ca::node_client::NodeClients;
use controller_consensus::store::Store;
use controller_core::NetworkPools;
use controller_overlay::node_health;
use controller_routes::certificates::Acknowledgements;
use controller_services::leader::LeaderHandle;

/// What every call has at hand; clones are cheap.
#[derive(Clone, Debug)]
pub(crate) struct Context {
    pub(crate) monitoring: controller_monitoring::Context,
    pub(crate) services: controller_services::Context,
    pub(crate) membership: controller_membership::Context,
    pub(crate) overlay: controller_overlay::Context,
    pub(crate) volumes: controller_volumes::Context,
    pub(crate) registry: controller_registry::Context,
    pub(crate) store: Store,
    pub(crate) leader: LeaderHandle,
    pub(crate) ca: Ca,
    pub(crate) ids: SharedIds,
    pub(crate) nodes: NodeClients,
    pub(crate) controllers: NodeClients,
    pub(crate) observations: node_health::Observations,
    pub(crate) pools: Arc<NetworkPools>,
    pub(crate) challenges: Acknowledgements,
    pub(crate) closing: Closing,
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::sync::watch;

    #[tokio::test(start_paused = true)]
    async fn a_controller_that_stops_waits_for_a_forwarded_call_but_not_for_ever() {
        let (_close, closing) = watch::channel(true);
        let closing = Closing(closing);
        assert_eq!(closing.finish(tokio::time::sleep(Duration::from_millis(50))).await, Some(()));
        assert_eq!(closing.finish(std::future::pending::<()>()).await, None);
    }
}
