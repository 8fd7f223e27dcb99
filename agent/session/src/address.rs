//! The addresses that this node registers. Those that nobody has named are detected anew for each session.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use agent_membership::addresses;

use super::Node;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);

pub(crate) struct Addresses {
    /// `host:port` of the API.
    pub(super) api: String,
    pub(super) data: Option<IpAddr>,
    /// The source of the session; `None` where the data address is a NAT's, and packets may come from either.
    pub(super) source: Option<IpAddr>,
    detected: Option<IpAddr>,
}

impl Addresses {
    /// For a session that comes from `local`.
    pub(super) async fn of(node: &Node, local: Option<SocketAddr>) -> Self {
        let source = local.map(|local| local.ip().to_canonical());
        let is_detected = node.address.starts_with(':');
        let own = match source {
            Some(source) => Some(own_address(source, is_detected).await),
            None => None,
        };
        let detected = own.filter(|_| is_detected);
        let api = detected.map_or_else(|| node.address.clone(), |own| dial::with_host(&node.address, own));
        let of_api =
            api.parse().ok().map(|api: SocketAddr| api.ip()).filter(|address| !address.is_unspecified());
        let data = node.data_address.or(of_api).or(own);
        Self { api, data, source: source.filter(|_| data.is_some_and(dial::is_local)), detected }
    }

    /// Returns when the host has lost its detected address, or has a better one than loopback.
    pub(super) async fn changed(&self) {
        let Some(detected) = self.detected else { return std::future::pending().await };
        let is_outdated =
            || detected.is_loopback() && !agent_engine::is_rootless() && addresses::routed(None).is_some();
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            if !dial::is_local(detected) || is_outdated() {
                return;
            }
        }
    }
}

/// A node that reaches its controller over loopback must be reachable for the hosts that join later.
async fn own_address(source: IpAddr, listens_everywhere: bool) -> IpAddr {
    let outward = match source.is_loopback() && listens_everywhere && !agent_engine::is_rootless() {
        true => addresses::outward().await.unwrap_or(source),
        false => source,
    };
    agent_engine::network::floating::own_address(outward).await
}
