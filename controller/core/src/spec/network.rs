//! The specification of a network of the cluster: which addresses its members get, and what they can reach.

use core::net::IpAddr;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::spec::validate::{broken, labels};
use crate::spec::{SpecError, Subnet, subnet};

/// The network that a cluster starts with: every node is on it, and so are the tasks of services that name no other.
pub const INGRESS: &str = "ingress";

/// The option that makes a network with another name the ingress network. It answers to [`INGRESS`] too.
pub const INGRESS_OPTION: &str = "roadstead.ingress";

/// Where the addresses of one family come from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressPool {
    /// All of them. The first one names the range and the second is the gateway, which is on every node.
    pub subnet: Subnet,
    /// Where those for members are taken from, if not from all of it.
    #[serde(default)]
    pub range: Option<Subnet>,
    /// Addresses that no member gets, by what has them.
    #[serde(default)]
    pub reserved: BTreeMap<String, IpAddr>,
}

impl From<Subnet> for AddressPool {
    fn from(subnet: Subnet) -> Self {
        Self { subnet, range: None, reserved: BTreeMap::new() }
    }
}

impl AddressPool {
    /// Every node's own on that network.
    #[must_use]
    pub fn gateway(&self) -> IpAddr {
        subnet::next(self.subnet.base())
    }

    fn check(&self) -> Result<(), (&'static str, String)> {
        let within = |address| self.subnet.contains(address);
        if let Some(range) = self.range.filter(|range| !within(range.base()) || !within(range.last())) {
            return Err(("range", format!("{range} is not in {}", self.subnet)));
        }
        if let Some((name, address)) = self.reserved.iter().find(|(_, address)| !within(**address)) {
            return Err(("reserved", format!("{address} of {name:?} is not in {}", self.subnet)));
        }
        let (first, last) = self.members();
        if last < first {
            let rule = format!("{} has no address for a member", self.range.unwrap_or(self.subnet));
            return Err(("subnet", rule));
        }
        Ok(())
    }

    /// The first and the last address that a member may get.
    #[must_use]
    pub fn members(&self) -> (IpAddr, IpAddr) {
        let range = self.range.unwrap_or(self.subnet);
        // The last address of a range of version 4 reaches everybody on it.
        let last = subnet::previous(self.subnet.last());
        (range.base().max(subnet::next(self.gateway())), range.last().min(last))
    }
}

/// Names that mean something else wherever a network is named.
const RESERVED_NAMES: [&str; 5] = ["bridge", "container", "default", "host", "none"];

fn name(name: &str) -> Result<(), SpecError> {
    let inner = |b: u8| b.is_ascii_alphanumeric() || b"_.-".contains(&b);
    if name.is_empty() || name.len() > 63 || !name.bytes().all(inner) || name.starts_with(['_', '.', '-']) {
        let rule =
            "must be 1 to 63 letters, digits, \"_\", \".\" and \"-\", beginning with a letter or digit";
        return Err(broken("name", rule));
    }
    if RESERVED_NAMES.contains(&name) {
        return Err(broken("name", format!("{name} is the name of a predefined network; choose another")));
    }
    Ok(())
}

/// A network, as a person states it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkSpec {
    /// Unique among the networks of the cluster, and never changed.
    pub name: String,
    /// At least one, at most one of each family.
    pub pools: Vec<AddressPool>,
    /// Members reach each other and nothing else.
    pub internal: bool,
    /// Plain containers may join.
    pub attachable: bool,
    /// What goes from node to node is encrypted.
    pub encrypted: bool,
    /// The largest packet in bytes; 0 means what fits.
    pub mtu: u32,
    /// For people and tools.
    pub labels: BTreeMap<String, String>,
    /// Docker's, as they were given.
    pub options: BTreeMap<String, String>,
}

impl NetworkSpec {
    /// Checks every rule that needs nothing but the specification itself.
    pub fn validate(&self) -> Result<(), SpecError> {
        name(&self.name)?;
        if self.pools.is_empty() {
            return Err(broken("pools", "a network needs addresses of at least one family"));
        }
        for (index, pool) in self.pools.iter().enumerate() {
            pool.check().map_err(|(field, rule)| broken(format!("pools[{index}].{field}"), rule))?;
            let family = |pool: &AddressPool| pool.subnet.base().is_ipv4();
            if self.pools[..index].iter().any(|other| family(other) == family(pool)) {
                return Err(broken(format!("pools[{index}].subnet"), "is the second one of its family"));
            }
        }
        let least = if self.pools.iter().any(|pool| pool.subnet.base().is_ipv6()) { 1280 } else { 576 };
        if self.mtu != 0 && !(least..=65_535).contains(&self.mtu) {
            return Err(broken("options.mtu", format!("must be {least} to 65535, not {}", self.mtu)));
        }
        if self.is_ingress() && !self.carries_mesh() {
            return Err(broken("options", "the ingress network cannot be internal or encrypted"));
        }
        labels("labels", self.labels.iter())?;
        labels("options", self.options.iter())
    }

    /// Whether it is the network of the nodes, and of services that name no other.
    #[must_use]
    pub fn is_ingress(&self) -> bool {
        self.name == INGRESS || self.options.contains_key(INGRESS_OPTION)
    }

    /// Whether packets from outside of the cluster can be led to its members on any node.
    #[must_use]
    pub fn carries_mesh(&self) -> bool {
        !self.internal && !self.encrypted
    }
}
