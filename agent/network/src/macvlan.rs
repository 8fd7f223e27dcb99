//! Interfaces of containers that are on a network of the host itself, under hardware addresses of their own.

use std::io::ErrorKind;
use std::os::fd::{AsRawFd, BorrowedFd};

use rtnetlink::packet_route::link::MacVlanMode;
use rtnetlink::{LinkBridge, LinkMacVlan, LinkVlan};

use super::error::NetworkError;
use super::interface::Interface;
use super::link::Links;
use crate::connection::request;

impl Links {
    /// Makes the interface that others are to be on, if it is not there: `eth0.50` is VLAN 50 of `eth0`, and one
    /// called after its network is a bridge that leads nowhere. One of any other name must be there.
    pub(super) async fn ensure_parent(
        &self,
        name: &str,
        is_own: bool,
        group: u32,
    ) -> Result<u32, NetworkError> {
        if let Ok(index) = self.index(name).await {
            return Ok(index);
        }
        let vlan = name.rsplit_once('.').and_then(|(parent, id)| Some((parent, id.parse::<u16>().ok()?)));
        let message = match vlan {
            _ if is_own => LinkBridge::new(name).link_group(group).up().build(),
            Some((parent, id)) if (1..=4094).contains(&id) => {
                LinkVlan::new(name, self.index(parent).await?, id).link_group(group).up().build()
            }
            _ => return self.index(name).await,
        };
        request(|| format!("create interface '{name}'"), self.handle().link().add(message).execute()).await?;
        self.index(name).await
    }

    /// Makes a container's interface in its namespace; one that is there is fine.
    pub(super) async fn create_macvlan(
        &self,
        interface: &Interface,
        parent: &str,
        mtu: Option<u32>,
        netns: BorrowedFd<'_>,
    ) -> Result<(), NetworkError> {
        let mut message = LinkMacVlan::new(&interface.name, self.index(parent).await?, MacVlanMode::Bridge)
            .address(interface.mac.to_vec())
            .setns_by_fd(netns.as_raw_fd());
        if let Some(mtu) = mtu {
            message = message.mtu(mtu);
        }
        let add = self.handle().link().add(message.build()).execute();
        match request(|| format!("create an interface on '{parent}'"), add).await {
            Err(NetworkError::Link { source, .. }) if source.kind() == ErrorKind::AlreadyExists => Ok(()),
            other => other,
        }
    }
}
