//! Asks by ARP or NDP whether a neighbour is there. Unlike a ping, that is answered by every gateway and passes firewalls.

use std::{net::IpAddr, time::Duration};

use futures::TryStreamExt;
use rtnetlink::packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState,
};

use super::{Addresses, Interface};
use crate::uplink;

const MAX_ATTEMPTS: usize = 3;
/// The time for one answer.
const TIMEOUT: Duration = Duration::from_millis(250);

impl Interface {
    /// Whether the default gateway answers; `None` if this interface has none that can be asked.
    pub async fn gateway_answers(self) -> Option<bool> {
        let routes = uplink::default_routes(&Addresses::open().ok()?.0.handle).await;
        let gateway =
            routes.into_iter().find_map(|(index, gateway)| gateway.filter(|_| index == self.index))?;
        self.answers(gateway).await
    }

    /// Whether a host on this interface's network answers; `None` if it cannot be asked.
    pub async fn answers(self, host: IpAddr) -> Option<bool> {
        self.mac?;
        let kernel = Addresses::open().ok()?;
        let mut state = self.state(&kernel, host).await?;
        for _ in 0..MAX_ATTEMPTS {
            let ask = kernel.0.handle.neighbours().add(self.index, host).replace();
            let ask = match state {
                NeighbourState::Permanent | NeighbourState::Noarp => return None,
                NeighbourState::None | NeighbourState::Incomplete | NeighbourState::Failed => {
                    ask.state(NeighbourState::None).flags(NeighbourFlags::Use)
                }
                // The kernel asks again at once, and keeps using the entry meanwhile.
                _ => ask.state(NeighbourState::Probe),
            };
            // It is refused if the entry has failed just now.
            let was_asked = ask.execute().await.is_ok();
            tokio::time::sleep(TIMEOUT).await;
            state = self.state(&kernel, host).await?;
            if was_asked && state == NeighbourState::Reachable {
                return Some(true);
            }
        }
        Some(false)
    }

    async fn state(self, kernel: &Addresses, host: IpAddr) -> Option<NeighbourState> {
        let destination = NeighbourAttribute::Destination(match host {
            IpAddr::V4(host) => NeighbourAddress::Inet(host),
            IpAddr::V6(host) => NeighbourAddress::Inet6(host),
        });
        let all: Vec<NeighbourMessage> =
            kernel.0.handle.neighbours().get().execute().try_collect().await.ok()?;
        let entry =
            all.iter().find(|one| one.header.ifindex == self.index && one.attributes.contains(&destination));
        Some(entry.map_or(NeighbourState::None, |entry| entry.header.state))
    }
}
