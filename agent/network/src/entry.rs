//! One network in the engine's memory: what it is, who has which address on it, and whether it can be used.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ipnet::IpNet;

use super::addresses::{Addresses, Lease, Refusal};
use super::error::NetworkError;
use super::interface::Interface;
use super::known::Record;
use super::options::Options;
use super::spec::{Driver, EndpointSpec, NetworkInfo, NetworkSpec};

/// A network in the engine's memory.
#[derive(Debug)]
pub struct Entry {
    /// 64 hexadecimal digits.
    pub id: String,
    pub(super) record: Record,
    /// Its interface on the host, if it is to have one.
    pub(super) interface: Option<String>,
    /// One table of addresses for each pool.
    addresses: Vec<Addresses>,
    /// Read by whoever puts a container on it, written by whoever makes or removes it. Whether it can be used.
    pub(super) usable: tokio::sync::RwLock<bool>,
    /// The same for those who only look.
    shown: AtomicBool,
}

impl Entry {
    pub(super) fn new(id: String, record: Record, interface: Option<String>, usable: bool) -> Arc<Self> {
        let addresses = record.spec.pools.iter().map(Addresses::new).collect();
        let shown = usable.into();
        let usable = usable.into();
        Arc::new(Self { id, record, interface, addresses, usable, shown })
    }

    pub(super) fn is_shown(&self) -> bool {
        self.shown.load(Ordering::Relaxed)
    }

    pub(super) fn show(&self, shown: bool) {
        self.shown.store(shown, Ordering::Relaxed);
    }

    /// Unique on this host.
    pub fn name(&self) -> &str {
        &self.record.spec.name
    }

    /// What was asked for, with the ranges that were chosen.
    pub fn spec(&self) -> &NetworkSpec {
        &self.record.spec
    }

    pub(super) fn options(&self) -> Result<Options, NetworkError> {
        Options::parse(&self.record.spec)
    }

    pub(super) fn refused(&self, rule: impl Into<String>) -> NetworkError {
        NetworkError::Rule { name: self.name().to_owned(), rule: rule.into() }
    }

    /// An address of each family for a container, as it asks for them.
    ///
    /// # Errors
    /// [`NetworkError::Rule`] for one that cannot be had, [`NetworkError::Full`] when none is free.
    pub(super) fn lease(
        &self,
        container: &str,
        wanted: &EndpointSpec,
        spared: &BTreeSet<IpAddr>,
    ) -> Result<Vec<Lease>, NetworkError> {
        let mut leases = Vec::new();
        let fixed = [wanted.ipv4.map(IpAddr::from), wanted.ipv6.map(IpAddr::from)];
        for address in fixed.into_iter().flatten() {
            let of_family = |addresses: &&Addresses| addresses.subnet().addr().is_ipv4() == address.is_ipv4();
            let Some(addresses) = self.addresses.iter().find(of_family) else {
                return Err(self.refused(format!("it has no subnet for address {address}")));
            };
            leases.push(addresses.claim(container, address).map_err(|refusal| match refusal {
                Refusal::Taken => self.refused(format!("address {address} is in use or reserved")),
                Refusal::Outside => self.refused(format!(
                    "{address} is not a valid container address in subnet {}",
                    addresses.subnet()
                )),
            })?);
        }
        for addresses in &self.addresses {
            let subnet = addresses.subnet();
            if !leases.iter().any(|lease| subnet.contains(&lease.address())) {
                let full = || NetworkError::Full { name: self.name().to_owned(), subnet: subnet.to_string() };
                leases.push(addresses.take(container, spared).ok_or_else(full)?);
            }
        }
        leases.sort_by_key(Lease::address);
        Ok(leases)
    }

    /// Takes back the addresses that a container was found to have.
    pub(super) fn adopt(&self, container: &str, interface: &Interface) -> Vec<Lease> {
        let found = interface.addresses().filter_map(|(address, _)| {
            self.addresses.iter().find_map(|addresses| addresses.claim(container, address).ok())
        });
        found.collect()
    }

    /// The network without those who are on it.
    pub fn info(&self) -> NetworkInfo {
        NetworkInfo {
            id: self.id.clone(),
            spec: self.record.spec.clone(),
            created_at_ms: self.record.created_at_ms,
            endpoints: Vec::new(),
            interface: self.interface.clone(),
        }
    }

    /// What kind of network it is.
    pub fn driver(&self) -> Driver {
        self.record.spec.driver
    }

    /// Whether it is one of those that every host has.
    pub fn is_permanent(&self) -> bool {
        self.record.created_at_ms == 0
    }

    /// Its ranges of addresses, with its name.
    pub(super) fn ranges(&self) -> Vec<(String, IpNet)> {
        let pools = self.record.spec.pools.iter();
        pools.map(|pool| (self.name().to_owned(), pool.subnet)).collect()
    }
}
