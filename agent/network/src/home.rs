//! The bridge of the default network: what it needs, and making it anew when somebody deleted it.

use ipnet::IpNet;

use super::{
    Network, NetworkConfig, Subnet, bridge, error::NetworkError, link::Links, nft::BridgeRules, range,
};

/// Where the default network is when the host reaches others at its usual place.
const ELSEWHERE: [&str; 5] =
    ["10.214.0.0/16", "10.215.0.0/16", "172.30.0.0/16", "172.29.0.0/16", "192.168.128.0/18"];

impl Network {
    /// The bridge made anew, with the containers that were on it, when `error` came of its being deleted by somebody.
    pub(super) async fn restored_bridge(&self, error: NetworkError) -> Result<u32, NetworkError> {
        let inner = &self.inner;
        let NetworkConfig { bridge: name, subnet, .. } = &inner.config;
        let mut bridge = inner.bridge.lock().await;
        if inner.links.has_bridge(name, *bridge).await? {
            return Err(error);
        }
        tracing::warn!(bridge = name, "the bridge was deleted by another program; recreating it");
        *bridge = inner.links.ensure_bridge(name, *subnet).await?;
        set_up_bridge(&inner.links, &inner.config, *bridge).await?;
        inner.links.host_ends(*bridge, *subnet).await?;
        Ok(*bridge)
    }

    /// The index of the bridge, which is made again if somebody deleted it.
    pub(super) async fn default_bridge(&self) -> Result<u32, NetworkError> {
        let bridge = *self.inner.bridge.lock().await;
        if self.link_index(&self.inner.config.bridge) == Some(bridge) {
            return Ok(bridge);
        }
        let action = format!("find bridge '{}'", self.inner.config.bridge);
        let gone = NetworkError::Link { action, source: std::io::ErrorKind::NotFound.into() };
        self.restored_bridge(gone).await
    }
}

/// What the packet filter has to know of the bridge.
pub(crate) fn rules(config: &NetworkConfig) -> BridgeRules {
    let subnets = std::iter::once(config.subnet.net()).chain(config.ipv6.map(IpNet::from)).collect();
    BridgeRules { subnets, masquerade: true, ..BridgeRules::default() }
}

/// The range of the default network: the one that is asked for. Where that is the default of all hosts and this one reaches
/// others there, by an address, a route or a VPN, it is the next that is free; a bridge that is there keeps what it has.
pub(crate) async fn choose_subnet(links: &Links, config: &NetworkConfig) -> Result<Subnet, NetworkError> {
    if config.subnet != Subnet::DEFAULT {
        return Ok(config.subnet);
    }
    let elsewhere = ELSEWHERE.iter().filter_map(|text| text.parse().ok());
    let choice: Vec<Subnet> = std::iter::once(config.subnet).chain(elsewhere).collect();
    let there = links.addresses_of(&config.bridge).await?;
    if let Some(subnet) = choice.iter().find(|subnet| there.contains(&subnet.gateway())) {
        return Ok(*subnet);
    }
    let others = config.others.values().flat_map(|rules| rules.subnets.iter().copied());
    let taken: Vec<IpNet> = links.routed().await?.into_iter().chain(others).collect();
    let route = |subnet: &Subnet| taken.iter().find(|net| range::overlap(**net, subnet.net()));
    let Some(there) = route(&config.subnet) else { return Ok(config.subnet) };
    let free = choice.iter().find(|subnet| route(subnet).is_none()).copied();
    if let Some(subnet) = free {
        tracing::warn!(
            "this host already has a route to {there}, so containers use subnet {subnet} instead of {}; choose another with --subnet",
            config.subnet
        );
    }
    Ok(free.unwrap_or(config.subnet))
}

/// Configures a bridge that was just created.
pub(crate) async fn set_up_bridge(
    links: &Links,
    config: &NetworkConfig,
    index: u32,
) -> Result<(), NetworkError> {
    bridge::set_up(&config.bridge, config.ipv6.is_some())?;
    match config.ipv6 {
        Some(net) => {
            let address = range::first_host(net.into());
            links.add_address(index, &config.bridge, address, net.prefix_len()).await?;
            links.route_loopback6(index, &config.bridge).await
        }
        None => Ok(()),
    }
}
