//! This host's WireGuard interface: the kernel's where there is one, and otherwise one that is served from user space.

use std::io;

use rtnetlink::{LinkUnspec, LinkWireguard};

use super::OverlaySet;
use super::device::{self, KERNEL_WIREGUARD, USERSPACE_WIREGUARD};
use super::paths::{ETHERNET_MTU, WIREGUARD_OVERHEAD};
use crate::connection::{Connection, request};
use crate::error::NetworkError;
use crate::netns::on_thread;
use crate::tunnel::{Peer, PrivateKey, Tunnel, Userspace, kernel};
use crate::{sysctl, vxlan};

pub(super) const MTU: u32 = ETHERNET_MTU - WIREGUARD_OVERHEAD;

/// The open interface.
#[derive(Debug)]
pub(super) struct WireGuard {
    pub(super) name: &'static str,
    pub(super) index: u32,
    tunnel: Box<dyn Tunnel>,
    port: u16,
    key: PrivateKey,
    /// As they were last set.
    peers: Option<Vec<Peer>>,
}

fn failed(source: io::Error) -> NetworkError {
    NetworkError::Link { action: "configure WireGuard".into(), source }
}

impl WireGuard {
    /// `open` if it is still as it is wanted, or else a new one.
    pub(super) async fn ensure(
        open: Option<Self>,
        connection: &Connection,
        wanted: &OverlaySet,
    ) -> Result<Self, NetworkError> {
        let key = wanted.own_key.clone().ok_or_else(|| failed(io::Error::other("this node has no key")))?;
        let port = wanted.underlay.tunnel_port();
        let mut wireguard = match open.filter(|open| open.is_open() && open.port == port && open.key == key) {
            Some(open) => open,
            None => {
                let (name, tunnel) = start(connection, wanted, key.clone()).await?;
                Self { name, index: 0, tunnel, port, key, peers: None }
            }
        };
        let name = wireguard.name;
        wireguard.index = connection.index(name).await?;
        let up = connection
            .handle
            .link()
            .set(LinkUnspec::new_with_index(wireguard.index).mtu(MTU).up().build())
            .execute();
        request(|| format!("set up interface '{name}' on UDP port {port}"), up).await?;
        // A relay forwards on the interface that it received on, and may advise a shortcut that does not exist.
        sysctl::ensure(&format!("net/ipv4/conf/{name}/accept_redirects"), "0")?;
        Ok(wireguard)
    }

    pub(super) fn is_open(&self) -> bool {
        self.tunnel.is_open()
    }

    pub(super) fn set_peers(&mut self, peers: Vec<Peer>) -> Result<(), NetworkError> {
        if self.peers.take().as_ref() != Some(&peers) {
            self.tunnel.set_peers(&peers).map_err(failed)?;
        }
        self.peers = Some(peers);
        Ok(())
    }

    /// Dials a peer again, with the endpoint and keepalive that it has now.
    pub(super) fn redial(&mut self, peer: &Peer) -> Result<(), NetworkError> {
        let Some(known) = self.peers.iter_mut().flatten().find(|known| known.key == peer.key) else {
            return Ok(());
        };
        known.endpoint = peer.endpoint;
        known.keepalive = peer.keepalive;
        self.tunnel.redial(known).map_err(failed)
    }
}

async fn start(
    connection: &Connection,
    wanted: &OverlaySet,
    key: PrivateKey,
) -> Result<(&'static str, Box<dyn Tunnel>), NetworkError> {
    let port = wanted.underlay.tunnel_port();
    if let Ok(mut device) = kernel::Device::connect(KERNEL_WIREGUARD) {
        stop_process(wanted).await?;
        if connection.find(KERNEL_WIREGUARD).await?.is_none() {
            let add = connection.handle.link().add(LinkWireguard::new(KERNEL_WIREGUARD).build()).execute();
            request(|| format!("create interface '{KERNEL_WIREGUARD}'"), add).await?;
        }
        device.open(port, &key).map_err(failed)?;
        return Ok((KERNEL_WIREGUARD, Box::new(device)));
    }
    let tunnel: Box<dyn Tunnel> = match wanted.launcher.clone() {
        Some(launcher) => {
            Box::new(on_thread(move || launcher.open(USERSPACE_WIREGUARD, port, &key).map_err(failed)).await?)
        }
        None => Box::new(Userspace::open(USERSPACE_WIREGUARD, port, key)?),
    };
    Ok((USERSPACE_WIREGUARD, tunnel))
}

async fn stop_process(wanted: &OverlaySet) -> Result<(), NetworkError> {
    let Some(launcher) = wanted.launcher.clone() else { return Ok(()) };
    on_thread(move || Ok(launcher.stop())).await.map(drop)
}

/// Removes the interfaces of WireGuard other than `kept`, and the process that serves one.
pub(super) async fn remove_unused(
    connection: &Connection,
    wanted: &OverlaySet,
    kept: Option<&WireGuard>,
) -> Result<(), NetworkError> {
    let unused: &[&str] = match kept.map(|kept| kept.name) {
        Some(USERSPACE_WIREGUARD) => return Ok(()),
        Some(_) => &[USERSPACE_WIREGUARD],
        None => &[USERSPACE_WIREGUARD, KERNEL_WIREGUARD, vxlan::TUNNELLED],
    };
    stop_process(wanted).await?;
    device::remove(connection, unused).await
}
