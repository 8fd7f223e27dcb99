//! On which networks a container is to be, and how it is on them.

use std::collections::BTreeSet;

use sha2::{Digest, Sha256};

use super::isolation::{NetworkMode, OnHost};
use super::plug::Networking;
use super::record::{Entry, Record};
use super::{Container, ContainerConfig};
use crate::EngineError;
use crate::dns::Member;
use crate::network::interface::Interface;
use crate::network::mac_text;
use crate::network::spec::{Driver, EndpointInfo, EndpointSpec};

/// The network of containers that ask for none.
pub(super) const DEFAULT: &str = "bridge";
/// Stands in a record for having been taken off every network.
const NOWHERE: &str = "none";

impl Record {
    /// The networks it is to be on, in the order of its interfaces; those of the host and of others are none.
    pub(crate) fn networks(&self) -> Vec<EndpointSpec> {
        if self.config.isolation.namespaces.network != NetworkMode::Bridge {
            return Vec::new();
        }
        match self.config.networks.as_slice() {
            [] => vec![EndpointSpec { network: DEFAULT.to_owned(), ..EndpointSpec::default() }],
            networks => networks.iter().filter(|endpoint| endpoint.network != NOWHERE).cloned().collect(),
        }
    }
}

impl Networking {
    /// As callers see it.
    pub(crate) fn describe(&self, entry: &Entry) -> Container {
        let container = entry.container();
        Container { endpoints: self.endpoints(entry), ..container }
    }

    /// Finds the networks that a container asks for: its request names them by id afterwards, and is empty when it is
    /// on the default one as everybody is.
    pub(crate) fn resolve_networks(&self, config: &mut ContainerConfig) -> Result<(), EngineError> {
        for (container, _) in &mut config.isolation.names.links {
            let found = self.registry.resolve(container);
            let found = found.map_err(|error| EngineError::invalid("link", error.to_string()))?;
            container.clone_from(&found.live().record.name);
        }
        let refused = |rule: &str| Err(EngineError::invalid("network", rule));
        if config.networks.is_empty() {
            return Ok(());
        }
        if config.isolation.namespaces.network != NetworkMode::Bridge {
            return refused("--network host, none or container:NAME cannot be combined with other networks");
        }
        let mut seen = BTreeSet::new();
        let mut mode = None;
        for endpoint in &mut config.networks {
            let network = self.networks.find(&endpoint.network)?;
            mode = match network.driver() {
                Driver::Host => Some(NetworkMode::Host),
                Driver::None => Some(NetworkMode::None),
                _ => mode,
            };
            self.networks.check(&network, endpoint)?;
            endpoint.network.clone_from(&network.id);
            if !seen.insert(network.id.clone()) {
                return refused(&format!("{} is named twice", network.name()));
            }
        }
        if let Some(mode) = mode {
            if config.networks.len() > 1 {
                return refused("the networks host and none cannot be combined with other networks");
            }
            config.isolation.namespaces.network = mode;
            config.networks.clear();
            return config.isolation.check(config);
        }
        config.networks = self.short(std::mem::take(&mut config.networks));
        Ok(())
    }

    /// Networks as a record has them: the default one without a wish is what everybody has, and nothing is to be said.
    pub(crate) fn short(&self, networks: Vec<EndpointSpec>) -> Vec<EndpointSpec> {
        let only = |network: &str| EndpointSpec { network: network.to_owned(), ..EndpointSpec::default() };
        let default = self.networks.find(DEFAULT).map(|network| network.id.clone()).unwrap_or_default();
        match networks.as_slice() {
            [] => vec![only(NOWHERE)],
            [one] if *one == only(&default) || *one == only(DEFAULT) => Vec::new(),
            _ => networks,
        }
    }

    /// How a container is on its networks; without addresses while it does not run.
    pub(crate) fn endpoints(&self, entry: &Entry) -> Vec<EndpointInfo> {
        let (record, is_connected) = {
            let live = entry.live();
            (live.record.clone(), live.addresses().next().is_some())
        };
        let interfaces = if is_connected { self.networks.interfaces(&entry.id) } else { Vec::new() };
        self.show(&record, &interfaces)
    }

    fn show(&self, record: &Record, interfaces: &[Interface]) -> Vec<EndpointInfo> {
        let show = |spec: EndpointSpec| {
            let network = self.networks.find(&spec.network).ok()?;
            let interface = interfaces.iter().find(|interface| interface.network == network.id);
            let mut names = vec![record.name.clone(), record.short_id()];
            names.extend(spec.aliases);
            if record.hostname != record.short_id() {
                names.push(record.hostname.clone());
                names.push(record.config.isolation.names.full(&record.hostname));
            }
            let mut seen = BTreeSet::new();
            names.retain(|name| seen.insert(name.clone()));
            Some(EndpointInfo {
                id: hex::encode(Sha256::digest(format!("{}/{}", network.id, record.id).as_bytes())),
                network: network.id.clone(),
                network_name: network.name().to_owned(),
                container: record.id.clone(),
                container_name: record.name.clone(),
                interface: interface.map(|one| one.name.clone()).unwrap_or_default(),
                mac: interface.map(|one| one.mac).or(spec.mac).map(mac_text).unwrap_or_default(),
                ipv4: interface.and_then(|one| one.ipv4),
                ipv6: interface.and_then(|one| one.ipv6),
                gateway_ipv4: interface.and_then(|one| one.gateway_ipv4),
                gateway_ipv6: interface.and_then(|one| one.gateway_ipv6),
                names,
            })
        };
        record.networks().into_iter().filter_map(show).collect()
    }

    /// Lets others on its networks find a container by its names, and itself ask for theirs.
    pub(crate) fn join_names(&self, entry: &Entry) {
        let mut names = entry.live().record.config.isolation.names.clone();
        names
            .links
            .extend(entry.live().record.config.networks.iter().flat_map(|endpoint| endpoint.links.clone()));
        for endpoint in self.endpoints(entry) {
            let addresses = endpoint.ipv4.map(|net| net.addr().into()).into_iter();
            let addresses = addresses.chain(endpoint.ipv6.map(|net| net.addr().into())).collect();
            let owner = entry.id.clone();
            let member = Member {
                owner,
                addresses,
                names: endpoint.names,
                resolvers: names.dns.clone(),
                search: names.search(),
                links: names.links.clone(),
            };
            self.networks.names().join(&endpoint.network, member);
        }
    }

    /// Nobody finds a container any more.
    pub(crate) fn leave_names(&self, entry: &Entry) {
        for endpoint in entry.live().record.networks() {
            if let Ok(network) = self.networks.find(&endpoint.network) {
                self.networks.names().leave(&network.id, &entry.id);
            }
        }
    }
}
