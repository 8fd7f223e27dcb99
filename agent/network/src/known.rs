//! What the records say of networks, before any of them is there, and what follows from it: the name of the interface and
//! the rules of the packet filter.

use std::collections::BTreeMap;

use agent_records::{Records, Table};
use serde::{Deserialize, Serialize};

use super::BridgeRules;
use super::error::NetworkError;
use super::options::Options;
use super::spec::{Driver, NetworkSpec};
use crate::options::PREFIX;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(super) spec: NetworkSpec,
    pub(super) created_at_ms: u64,
}

/// What the records say. It is read before the host's network is opened, whose packet filter has to know all bridges
/// from the beginning.
#[derive(Debug)]
pub struct Known {
    pub(super) table: Table,
    pub(super) networks: Vec<(String, Record)>,
}

impl Known {
    /// Reads the records.
    pub async fn read(records: &Records) -> Result<Self, NetworkError> {
        let table = records.table("networks");
        let networks = table.scan().await?;
        Ok(Self { table, networks })
    }

    /// What the packet filter has to know of the bridges, by interface.
    pub fn bridges(&self) -> Result<BTreeMap<String, BridgeRules>, NetworkError> {
        let bridges = self.networks.iter().filter(|(_, record)| record.spec.driver == Driver::Bridge);
        let rules = |(id, record): &(String, Record)| {
            Ok((interface(id, &record.spec)?.unwrap_or_default(), filter_rules(&record.spec)?))
        };
        bridges.map(rules).collect()
    }
}

/// What the packet filter has to know of a network's bridge.
pub(crate) fn filter_rules(spec: &NetworkSpec) -> Result<BridgeRules, NetworkError> {
    let Options { masquerade, isolated, .. } = Options::parse(spec)?;
    let subnets = spec.pools.iter().map(|pool| pool.subnet).collect();
    Ok(BridgeRules { subnets, internal: spec.internal, masquerade: masquerade && !spec.internal, isolated })
}

/// The name of the interface that a network is to have on the host.
pub(crate) fn interface(id: &str, spec: &NetworkSpec) -> Result<Option<String>, NetworkError> {
    let options = Options::parse(spec)?;
    let named = match spec.driver {
        Driver::Bridge => options.bridge,
        Driver::Macvlan => options.parent,
        _ => return Ok(None),
    };
    Ok(Some(named.unwrap_or_else(|| PREFIX.chars().chain(id.chars().take(12)).collect())))
}
