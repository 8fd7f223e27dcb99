//! A network of the cluster, and the addresses that members have on it.

use core::net::IpAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::ids::NetworkId;
use crate::spec::NetworkSpec;
use crate::time::Timestamp;

/// An address on a network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NetworkAddress {
    /// The network.
    pub network: NetworkId,
    /// Of no other member.
    pub address: IpAddr,
}

/// A network of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Network {
    /// Its id.
    pub id: NetworkId,
    /// What was asked for, with the ranges that were chosen.
    pub spec: Arc<NetworkSpec>,
    /// Of each pool the address that is looked at first when the next one is given: one that was just given back is
    /// the last to be given again.
    pub next: Vec<IpAddr>,
    /// When it was created.
    pub created_at: Timestamp,
}

impl Network {
    /// Addresses that no member gets.
    pub(crate) fn reserved(&self) -> impl Iterator<Item = NetworkAddress> + '_ {
        let addresses = self.spec.pools.iter().flat_map(|pool| pool.reserved.values());
        addresses.map(|address| NetworkAddress { network: self.id, address: *address })
    }
}
