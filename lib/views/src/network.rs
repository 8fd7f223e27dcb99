//! Networks as users see them. Their fields are called as in Docker, in lower case, so that its templates fit.

use std::collections::BTreeMap;

use proto::v1;
use serde::Serialize;
use serde_json::Value;

use super::{Named, Row, short, time};
use crate::listed;

/// A network of this host, or of the cluster.
#[derive(Debug, Serialize)]
pub struct NetworkRow {
    name: String,
    id: String,
    created: String,
    scope: &'static str,
    driver: String,
    enable_ipv4: bool,
    enable_ipv6: bool,
    ipam: Ipam,
    internal: bool,
    attachable: bool,
    interface: String,
    containers: BTreeMap<String, Endpoint>,
    services: Vec<String>,
    options: BTreeMap<String, String>,
    labels: BTreeMap<String, String>,
    #[serde(skip)]
    shown_id: String,
}

#[derive(Debug, Serialize)]
struct Ipam {
    driver: &'static str,
    config: Vec<Pool>,
}

#[derive(Debug, Serialize)]
struct Pool {
    subnet: String,
    ip_range: String,
    gateway: String,
    auxiliary_addresses: BTreeMap<String, String>,
}

/// A container that runs, on the network.
#[derive(Debug, Serialize)]
struct Endpoint {
    name: String,
    endpoint_id: String,
    interface: String,
    mac_address: String,
    ipv4_address: String,
    ipv6_address: String,
    dns_names: Vec<String>,
}

impl NetworkRow {
    /// The network; its id in full, or as short as people write it.
    pub fn new(network: &v1::Network, full: bool) -> Self {
        let spec = network.spec.clone().unwrap_or_default();
        let endpoint = |endpoint: &v1::Endpoint| (endpoint.container_id.clone(), Endpoint::from(endpoint));
        Self {
            shown_id: if full { network.id.clone() } else { short(&network.id) },
            name: spec.name,
            id: network.id.clone(),
            created: time::rfc3339(network.created_at_ms),
            scope: if network.cluster { "swarm" } else { "local" },
            driver: spec.driver,
            enable_ipv4: !spec.no_ipv4,
            enable_ipv6: spec.ipv6,
            ipam: Ipam { driver: "default", config: spec.pools.into_iter().map(Pool::from).collect() },
            internal: spec.internal,
            attachable: spec.attachable,
            interface: network.interface.clone(),
            containers: network.endpoints.iter().map(endpoint).collect(),
            services: network.services.clone(),
            options: spec.options.into_iter().collect(),
            labels: spec.labels.into_iter().collect(),
        }
    }

    /// Its id as it was asked for.
    pub fn shown_id(&self) -> &str {
        &self.shown_id
    }
}

impl From<v1::AddressPool> for Pool {
    fn from(pool: v1::AddressPool) -> Self {
        Self {
            subnet: pool.subnet,
            ip_range: pool.range,
            gateway: pool.gateway,
            auxiliary_addresses: pool.reserved.into_iter().collect(),
        }
    }
}

impl From<&v1::Endpoint> for Endpoint {
    fn from(endpoint: &v1::Endpoint) -> Self {
        let endpoint = endpoint.clone();
        Self {
            name: endpoint.container_name,
            endpoint_id: endpoint.id,
            interface: endpoint.interface,
            mac_address: endpoint.mac,
            ipv4_address: endpoint.ipv4,
            ipv6_address: endpoint.ipv6,
            dns_names: endpoint.names,
        }
    }
}

impl Row for NetworkRow {
    fn headings() -> Vec<&'static str> {
        vec!["ID", "NAME", "DRIVER", "SCOPE", "SUBNET", "USED BY"]
    }
    fn cells(&self) -> Vec<String> {
        let subnets: Vec<&str> = self.ipam.config.iter().map(|pool| pool.subnet.as_str()).collect();
        let containers = self.containers.values().map(|endpoint| endpoint.name.as_str());
        let users: Vec<&str> = self.services.iter().map(String::as_str).chain(containers).collect();
        vec![
            self.shown_id.clone(),
            self.name.clone(),
            self.driver.clone(),
            self.scope.to_owned(),
            subnets.join(", "),
            match users.len() {
                0..=4 => users.join(", "),
                many => format!("{} and {} more", users[..3].join(", "), many - 3),
            },
        ]
    }
}

impl Named for NetworkRow {
    fn fields(&self) -> Vec<(&'static str, &'static str, Value)> {
        let labels = serde_json::to_value(&self.labels).unwrap_or_default();
        vec![
            ("ID", "NETWORK ID", self.shown_id.clone().into()),
            ("Name", "NAME", self.name.clone().into()),
            ("Driver", "DRIVER", self.driver.clone().into()),
            ("Scope", "SCOPE", self.scope.into()),
            ("IPv4", "IPV4", self.enable_ipv4.to_string().into()),
            ("IPv6", "IPV6", self.enable_ipv6.to_string().into()),
            ("Internal", "INTERNAL", self.internal.to_string().into()),
            ("CreatedAt", "CREATED AT", self.created.clone().into()),
            ("Labels", "LABELS", listed(&labels).into()),
            ("Label", "LABEL", labels),
        ]
    }
}
