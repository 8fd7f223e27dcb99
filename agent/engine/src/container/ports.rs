//! Which ports of the host lead where: those of services, as their owner says,
//! and those of plain containers that run. The network always gets the whole set.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use agent_base::problems;
use parking_lot::{Mutex, MutexGuard};

use super::context::Context;
use super::record::Entry;
use super::registry::Registry;
use super::{ContainerConfig, PortMapping, Protocol};
use crate::image::Image;
use crate::network::networks::Networks;
use crate::network::{Network, NetworkError, PublishedPort};
use crate::{EngineConfig, EngineError};

/// Reads `80`, `80/tcp` or `53/udp`; what an image says otherwise exposes nothing.
pub(super) fn exposed(text: &str) -> Option<(u16, Protocol)> {
    let (number, protocol) = match text.split_once('/') {
        None | Some((_, "tcp")) => (text.trim_end_matches("/tcp"), Protocol::Tcp),
        Some((number, "udp")) => (number, Protocol::Udp),
        Some((number, "sctp")) => (number, Protocol::Sctp),
        Some(_) => return None,
    };
    let plain = number.bytes().all(|byte| byte.is_ascii_digit());
    number.parse().ok().filter(|port| plain && *port > 0).map(|port| (port, protocol))
}

/// Keeps the host's published ports and anti-spoofing rules in step with the containers that run.
#[derive(Debug)]
pub(crate) struct Ports {
    pub(super) config: Arc<EngineConfig>,
    pub(super) network: Network,
    pub(super) networks: Networks,
    pub(super) registry: Arc<Registry>,
    services: Mutex<Vec<PublishedPort>>,
    /// Nobody has said yet which they are.
    awaits_services: AtomicBool,
    publishing: tokio::sync::Mutex<()>,
    /// Held while the anti-spoofing rules change. True once this kernel is known to take them.
    pub(super) watching: tokio::sync::Mutex<bool>,
    /// The rules have been set once, after recovery. Until then those of the last agent protect what still runs.
    pub(super) has_watched: AtomicBool,
    /// Held while free ports of the host are chosen for a container.
    pub(super) choosing: tokio::sync::Mutex<()>,
}

impl Ports {
    pub(crate) fn new(context: &Context) -> Arc<Self> {
        Arc::new(Self {
            config: Arc::clone(&context.config),
            network: context.network.clone(),
            networks: context.networks.clone(),
            registry: Arc::clone(&context.registry),
            services: Mutex::default(),
            awaits_services: AtomicBool::new(context.config.services_follow),
            publishing: tokio::sync::Mutex::default(),
            watching: tokio::sync::Mutex::default(),
            has_watched: AtomicBool::new(false),
            choosing: tokio::sync::Mutex::default(),
        })
    }

    fn services(&self) -> MutexGuard<'_, Vec<PublishedPort>> {
        self.services.lock()
    }

    /// Replaces the ports of services; answers those that cannot be published.
    pub(crate) async fn set_service_ports(
        &self,
        ports: Vec<PublishedPort>,
    ) -> Result<Vec<NetworkError>, EngineError> {
        *self.services() = ports;
        self.awaits_services.store(false, Ordering::Relaxed);
        self.publish().await
    }

    /// Publishes what services and running plain containers want now. Answers
    /// the ports that another process has.
    pub(crate) async fn publish(&self) -> Result<Vec<NetworkError>, EngineError> {
        // One at a time, so that an older set never replaces a newer one.
        let _turn = self.publishing.lock().await;
        if self.awaits_services.load(Ordering::Relaxed) {
            return Ok(Vec::new());
        }
        let mut ports = self.plain_ports();
        let mut refused = Vec::new();
        for service in self.services().iter() {
            if ports.iter().any(|plain| plain.host_ports().conflicts(&service.host_ports())) {
                refused.push(NetworkError::PortInUse { ports: service.host_ports() });
            } else {
                ports.push(service.clone());
            }
        }
        let published = self.network.set_published(ports).await;
        problems::track("port rules", "published ports are not up to date", &published);
        refused.extend(published?);
        problems::set(
            "ports",
            refused.iter().map(|error| {
                problems::summary("not published", error) + "; free the port, or publish another"
            }),
        );
        Ok(refused)
    }

    fn plain_ports(&self) -> Vec<PublishedPort> {
        let mut ports = Vec::new();
        for entry in self.registry.entries().values() {
            let live = entry.live();
            // An address means attached to the network: from just before it runs until just after.
            if live.record.config.task.is_some() || live.addresses().next().is_none() {
                continue;
            }
            ports.extend(live.record.config.ports.iter().map(|port| PublishedPort {
                protocol: port.protocol,
                address: port.address,
                port: port.published,
                count: port.count,
                targets: live.addresses().map(|address| (address, port.target)).collect(),
            }));
        }
        ports
    }

    /// Whether a plain container may publish a port: no service and no other
    /// plain container that runs has it.
    pub(crate) fn check_port_free(&self, port: &PortMapping, but: Option<&Entry>) -> Result<(), EngineError> {
        let ports = port.host_ports();
        if self.services().iter().any(|service| service.host_ports().conflicts(&ports)) {
            return Err(NetworkError::PortOfService { ports }.into());
        }
        match self.plain_holder(port, but) {
            Some(container) => Err(NetworkError::PortOfContainer { ports, container }.into()),
            None => Ok(()),
        }
    }

    /// The name of the plain container that runs and publishes this port.
    pub(crate) fn plain_holder(&self, port: &PortMapping, but: Option<&Entry>) -> Option<String> {
        let conflicts = |other: &PortMapping| other.host_ports().conflicts(&port.host_ports());
        let entries = self.registry.entries();
        let others = entries.values().filter(|entry| but.is_none_or(|but| but.id != entry.id));
        let mut running = others.filter(|entry| entry.state().is_alive());
        running.find_map(|entry| {
            let live = entry.live();
            let config = &live.record.config;
            let holds = config.task.is_none() && config.ports.iter().any(conflicts);
            holds.then(|| live.record.name.clone())
        })
    }

    /// Chooses free ports of the host for all that the caller wants on some, and where the caller says so for all that
    /// the caller or the image exposes. The choice stays with the container.
    pub(crate) fn publish_exposed(
        &self,
        config: &mut ContainerConfig,
        image: &Image,
    ) -> Result<(), EngineError> {
        if config.isolation.publish_all {
            let mut wanted: BTreeSet<_> = config.isolation.expose.iter().copied().collect();
            wanted.extend(image.config.exposed_ports.iter().filter_map(|text| exposed(text)));
            wanted.retain(|&(port, protocol)| !config.ports.iter().any(|row| row.serves(port, protocol)));
            let chosen = |(target, protocol)| PortMapping {
                address: self.config.publish_address,
                ..PortMapping::new(protocol, 0, target)
            };
            config.ports.extend(wanted.into_iter().map(chosen));
        }
        for index in 0..config.ports.len() {
            if config.ports[index].published == 0 {
                let wanted = config.ports[index];
                let published = self.free_ports(&config.ports, wanted)?;
                let among = wanted.among.or(Some(PortMapping::ANY));
                config.ports[index] = PortMapping { published, among, ..wanted };
            }
        }
        Ok(())
    }

    /// The first of as many free ports in a row as are wanted.
    fn free_ports(&self, own: &[PortMapping], wanted: PortMapping) -> Result<u16, EngineError> {
        let is_free = |first: &u16| {
            let ports = PortMapping { published: *first, ..wanted }.host_ports();
            let held = |other: &PortMapping| other.published != 0 && other.host_ports().conflicts(&ports);
            !own.iter().any(held)
                && !self
                    .registry
                    .entries()
                    .values()
                    .any(|entry| entry.live().record.config.ports.iter().any(held))
                && !self.services().iter().any(|service| service.host_ports().conflicts(&ports))
                && self.network.check_port(ports).is_ok()
        };
        let (first, end) = wanted.among.unwrap_or(PortMapping::ANY);
        let last = end.saturating_sub(wanted.count - 1);
        (first..=last).find(is_free).ok_or_else(|| {
            let rule = format!("this host has no range of {} free ports from {first} to {end}", wanted.count);
            EngineError::invalid("publish", rule)
        })
    }

    /// Publishes a plain container's ports before it runs.
    pub(crate) async fn claim_ports(&self, entry: &Arc<Entry>) -> Result<(), EngineError> {
        if self.needs_watching(entry) {
            self.watch_senders().await?;
        }
        let (ports, is_plain) = {
            let live = entry.live();
            (live.record.config.ports.clone(), live.record.config.task.is_none())
        };
        if ports.is_empty() || !is_plain {
            return Ok(());
        }
        let own: Vec<_> = entry.live().addresses().collect();
        for port in &ports {
            self.check_port_free(port, Some(entry))?;
            self.network.check_way(port.host_ports(), &own)?;
        }
        let concerns_us = |error: &NetworkError| match error {
            NetworkError::PortInUse { ports: refused } | NetworkError::PortHold { ports: refused, .. } => {
                ports.iter().any(|ours| ours.host_ports().conflicts(refused))
            }
            _ => false,
        };
        match self.publish().await?.into_iter().find(concerns_us) {
            Some(error) => Err(error.into()),
            None => Ok(()),
        }
    }

    /// After a container is gone from the network.
    pub(crate) async fn release_ports(&self, entry: &Entry) {
        let is_watched = self.has_watched.load(Ordering::Relaxed) && self.needs_watching(entry);
        if is_watched && let Err(error) = self.watch_senders().await {
            tracing::warn!(container = entry.id, %error, "cannot remove a container's anti-spoofing rules");
        }
        let has_ports = {
            let live = entry.live();
            !live.record.config.ports.is_empty() && live.record.config.task.is_none()
        };
        if has_ports && let Err(error) = self.publish().await {
            tracing::warn!(container = entry.id, %error, "cannot update the published ports");
        }
    }
}
