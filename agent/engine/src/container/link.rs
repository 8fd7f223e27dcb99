//! Docker's `--link` on the default network: beside a name, it gives variables that describe the other container.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use super::plug::Networking;
use super::record::{Entry, Record};
use super::{Protocol, endpoint, ports};
use crate::EngineError;
use crate::records::Durability;

/// Ports of one container that get variables, the lowest first; an environment has no room for thousands.
const MAX_PORTS: usize = 64;

impl Networking {
    /// Adds the variables of all linked containers that run on the default network together with this one. Its own win.
    pub(crate) async fn add_link_variables(&self, own: &mut Record) -> Result<(), EngineError> {
        let links = &own.config.isolation.names.links;
        if links.is_empty() || self.default_address(&*self.registry.resolve(&own.id)?).is_none() {
            return Ok(());
        }
        let images = self.images.list().await?;
        let mut all = Vec::new();
        for (name, alias) in links {
            let Ok(other) = self.registry.resolve(name) else { continue };
            let Some(address) = self.default_address(&other) else { continue };
            let record = other.live().record.clone();
            let image = images.iter().find(|image| image.manifest_digest.to_string() == record.image_digest);
            let named = image.into_iter().flat_map(|image| &image.config.exposed_ports);
            let mut exposed: BTreeSet<_> = named.filter_map(|text| ports::exposed(text)).collect();
            exposed.extend(record.config.isolation.expose.iter().copied());
            for row in &record.config.ports {
                exposed
                    .extend((row.target..=u16::MAX).take(row.count.into()).map(|port| (port, row.protocol)));
            }
            all.extend(variables(&own.name, alias, address, &exposed, &record.env));
        }
        own.env.splice(..0, all);
        Ok(())
    }

    fn default_address(&self, entry: &Entry) -> Option<Ipv4Addr> {
        let default = self.endpoints(entry).into_iter().find(|one| one.network_name == endpoint::DEFAULT)?;
        Some(default.ipv4?.addr())
    }

    pub(crate) async fn unlink(&self, entry: &Entry, alias: &str) -> Result<(), EngineError> {
        let _work = entry.work.lock().await;
        let mut record = entry.live().record.clone();
        let links = &mut record.config.isolation.names.links;
        if entry.live().record.life.removed || !links.iter().any(|(_, known)| known == alias) {
            return Err(EngineError::NoSuchContainer(format!("{}/{alias}", record.name)));
        }
        links.retain(|(_, known)| known != alias);
        let links = links.clone();
        self.registry.put(&record, Durability::Synced).await?;
        entry.change(|live| live.record.config.isolation.names.links = links);
        if entry.state().is_alive() {
            self.join_names(entry);
        }
        Ok(())
    }
}

/// What the container `own` learns of the one that it calls `alias`.
fn variables(
    own: &str,
    alias: &str,
    address: Ipv4Addr,
    exposed: &BTreeSet<(u16, Protocol)>,
    env: &[String],
) -> Vec<String> {
    let prefix = alias.to_ascii_uppercase().replace('-', "_");
    let mut all = vec![format!("{prefix}_NAME=/{own}/{alias}")];
    let main = exposed.iter().find(|(_, protocol)| *protocol == Protocol::Tcp).or(exposed.first());
    all.extend(main.map(|(port, protocol)| format!("{prefix}_PORT={protocol}://{address}:{port}")));
    for (port, protocol) in exposed.iter().take(MAX_PORTS) {
        let name = format!("{prefix}_PORT_{port}_{protocol}").to_ascii_uppercase();
        all.extend([
            format!("{name}={protocol}://{address}:{port}"),
            format!("{name}_ADDR={address}"),
            format!("{name}_PORT={port}"),
            format!("{name}_PROTO={protocol}"),
        ]);
    }
    let is_shared = |entry: &&String| !matches!(entry.split_once('='), None | Some(("HOME" | "PATH", _)));
    all.extend(env.iter().filter(is_shared).map(|entry| format!("{prefix}_ENV_{entry}")));
    all
}
