//! The interfaces of containers on networks that people made, written down beside their namespaces: a new agent reads
//! who has which address without asking every namespace. The files need not outlive a reboot, as the interfaces do not,
//! and nothing waits for a disk.
//!
//! A container that is only on the default network has no such file: the kernel's list of links says all about it.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};

use ipnet::{Ipv4Net, Ipv6Net};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::error::NetworkError;

/// What host ends of these interfaces are called, before digits that follow from container and network.
const HOST_PREFIX: &str = "re";

/// As [`HOST_PREFIX`], of those on networks of the cluster: the packet filter knows them by it.
const OVERLAY_PREFIX: &str = "rv";

/// One interface of a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interface {
    /// Id of the network.
    pub network: String,
    /// Its name in the container.
    pub name: String,
    /// The interface of the host that it is a pair with, if it is one.
    pub host_end: Option<String>,
    /// Its hardware address.
    pub mac: [u8; 6],
    /// Its address, with the prefix of the network.
    pub ipv4: Option<Ipv4Net>,
    /// Its address, with the prefix of the network.
    pub ipv6: Option<Ipv6Net>,
    /// Further addresses, which belong to no network.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) link_local: Vec<IpAddr>,
    /// What leads out of the network, if anything does.
    pub gateway_ipv4: Option<Ipv4Addr>,
    /// What leads out of the network, if anything does.
    pub gateway_ipv6: Option<Ipv6Addr>,
    /// The default route is by the highest; among equals by the first.
    pub(crate) priority: i32,
}

impl Interface {
    /// Its addresses with their prefixes.
    pub fn addresses(&self) -> impl Iterator<Item = (IpAddr, u8)> + use<> {
        let ipv4 = self.ipv4.map(|net| (net.addr().into(), net.prefix_len()));
        ipv4.into_iter().chain(self.ipv6.map(|net| (net.addr().into(), net.prefix_len())))
    }

    /// The same and its link-local ones.
    pub fn all_addresses(&self) -> impl Iterator<Item = (IpAddr, u8)> {
        let prefixed = |address: &IpAddr| (*address, if address.is_ipv4() { 16 } else { 64 });
        self.addresses().chain(self.link_local.iter().map(prefixed))
    }

    /// Whether it is on a network of the cluster, on which packets are routed.
    pub fn is_routed(&self) -> bool {
        self.host_end.as_ref().is_some_and(|name| name.starts_with(OVERLAY_PREFIX))
    }
}

/// The interface that leads to everything else: the first of those with the highest priority that `leads` there.
pub fn way_out<T>(interfaces: &[Interface], leads: impl Fn(&Interface) -> Option<T>) -> Option<T> {
    let mut best: Option<(i32, T)> = None;
    for interface in interfaces {
        if let Some(way) = leads(interface)
            && best.as_ref().is_none_or(|(priority, _)| interface.priority > *priority)
        {
            best = Some((interface.priority, way));
        }
    }
    best.map(|(_, way)| way)
}

/// The name of the host end of a container's pair on a network; the kernel allows 15 bytes.
pub(crate) fn host_end(container: &str, network: &str) -> String {
    named(HOST_PREFIX, container, network)
}

/// As [`host_end`], on a network of the cluster.
pub(crate) fn overlay_end(container: &str, network: &str) -> String {
    named(OVERLAY_PREFIX, container, network)
}

/// What an [`overlay_end`] with this index is called while it is parked.
pub(crate) fn parked_end(index: u32) -> String {
    format!("{OVERLAY_PREFIX}-old-{index:x}")
}

fn named(prefix: &str, container: &str, network: &str) -> String {
    let digest = hex::encode(Sha256::digest(format!("{container}/{network}").as_bytes()));
    prefix.chars().chain(digest.chars().take(13)).collect()
}

/// The directory of these files.
#[derive(Debug, Clone)]
pub(crate) struct Notes {
    dir: PathBuf,
}

impl Notes {
    /// Opens the directory and makes it if it is not there.
    pub(super) fn open(run_dir: &Path) -> Result<Self, NetworkError> {
        let dir = run_dir.join("interfaces");
        std::fs::create_dir_all(&dir).map_err(|error| failed("create directory", &dir, error))?;
        Ok(Self { dir })
    }

    /// All that is written down, by container.
    pub(super) fn read(&self) -> Result<Vec<(String, Vec<Interface>)>, NetworkError> {
        let mut found = Vec::new();
        for entry in std::fs::read_dir(&self.dir).map_err(|error| failed("list", &self.dir, error))? {
            let entry = entry.map_err(|error| failed("list", &self.dir, error))?;
            let Ok(container) = entry.file_name().into_string() else { continue };
            let text = std::fs::read(entry.path()).map_err(|error| failed("read", &entry.path(), error))?;
            // One that was being written when its agent died was never acted upon.
            if let (false, Ok(interfaces)) = (container.ends_with('~'), serde_json::from_slice(&text)) {
                found.push((container, interfaces));
            }
        }
        Ok(found)
    }

    /// Writes down what a container has; whoever reads sees the old or the new.
    pub(super) fn write(&self, container: &str, interfaces: &[Interface]) -> Result<(), NetworkError> {
        let path = self.path(container);
        let beside = self.dir.join(format!("{container}~"));
        let text = serde_json::to_vec(interfaces).map_err(|error| failed("write", &path, error.into()))?;
        std::fs::write(&beside, text).map_err(|error| failed("write", &beside, error))?;
        std::fs::rename(&beside, &path).map_err(|error| failed("write", &path, error))
    }

    pub(super) fn path(&self, container: &str) -> PathBuf {
        self.dir.join(container)
    }
}

/// Removes what is written down of a container; nothing there is fine.
pub(crate) fn forget(path: &Path) -> Result<(), NetworkError> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(failed("remove", path, error)),
        _ => Ok(()),
    }
}

fn failed(action: &'static str, path: &Path, source: std::io::Error) -> NetworkError {
    NetworkError::File { action, path: path.to_owned(), source }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn interface(name: &str, priority: i32, gateway: Option<[u8; 4]>) -> Interface {
        Interface {
            network: "n".into(),
            name: name.into(),
            host_end: None,
            mac: [2, 0, 0, 0, 0, 1],
            ipv4: "10.0.0.2/24".parse().ok(),
            ipv6: "fd00::2/64".parse().ok(),
            gateway_ipv4: gateway.map(Ipv4Addr::from),
            gateway_ipv6: None,
            link_local: Vec::new(),
            priority,
        }
    }

    #[test]
    fn the_way_out_is_the_highest_priority_that_has_one() {
        let way =
            |interfaces: &[Interface]| way_out(interfaces, |one| one.gateway_ipv4.map(|way| way.octets()[3]));
        let [a, b, c] = [
            interface("eth0", 0, Some([10, 0, 0, 1])),
            interface("eth1", 0, Some([10, 0, 0, 2])),
            interface("eth2", 5, None),
        ];
        assert_eq!(
            way(&[a.clone(), b.clone(), c.clone()]),
            Some(1),
            "the first among equals, with a gateway"
        );
        let high = Interface { priority: 1, ..b };
        assert_eq!(way(&[a, high]), Some(2));
        assert_eq!(way(&[c]), None);
    }

    #[test]
    fn what_is_written_is_read_and_what_was_not_finished_is_not() {
        let dir = tempfile::tempdir().unwrap();
        let notes = Notes::open(dir.path()).unwrap();
        let interfaces = vec![interface("eth0", 1, Some([10, 0, 0, 1]))];
        notes.write("abc", &interfaces).unwrap();
        std::fs::write(notes.path("def~"), "[{").unwrap();
        assert_eq!(notes.read().unwrap(), [("abc".to_owned(), interfaces)]);
        forget(&notes.path("abc")).unwrap();
        forget(&notes.path("abc")).unwrap();
        assert!(notes.read().unwrap().is_empty());
        assert_eq!(host_end("a", "b").len(), 15);
    }
}
