//! Volumes as users see them.

use std::collections::BTreeMap;

use proto::v1;
use serde::Serialize;

use super::{Named, Row, time};

/// A volume of this host.
#[derive(Debug, Serialize)]
pub struct VolumeRow {
    name: String,
    driver: String,
    anonymous: bool,
    mountpoint: String,
    labels: BTreeMap<String, String>,
    options: BTreeMap<String, String>,
    containers: Vec<String>,
    created_at: String,
    #[serde(skip)]
    age: String,
}

impl From<&v1::Volume> for VolumeRow {
    fn from(volume: &v1::Volume) -> Self {
        Self {
            name: volume.name.clone(),
            driver: volume.driver.clone(),
            anonymous: volume.anonymous,
            mountpoint: volume.mountpoint.clone(),
            labels: volume.labels.clone().into_iter().collect(),
            options: volume.options.clone().into_iter().collect(),
            containers: volume.containers.clone(),
            created_at: time::rfc3339(volume.created_at_ms),
            age: match volume.created_at_ms {
                0 => "unknown".to_owned(),
                created => time::age(created, time::now_ms()),
            },
        }
    }
}

impl Row for VolumeRow {
    fn headings() -> Vec<&'static str> {
        vec!["NAME", "DRIVER", "CREATED", "USED BY"]
    }
    fn cells(&self) -> Vec<String> {
        vec![self.name.clone(), self.driver.clone(), self.age.clone(), self.containers.join(", ")]
    }
}

/// A volume of one of the cluster's nodes.
#[derive(Debug, Serialize)]
pub struct NodeVolumeRow {
    #[serde(flatten)]
    volume: VolumeRow,
    node: String,
    /// The stacks whose tasks run on this node because of it.
    stacks: Vec<String>,
    /// Their services that mount it.
    services: Vec<String>,
}

impl NodeVolumeRow {
    /// With what the controllers' `records` say of it.
    #[must_use]
    pub fn new(volume: &v1::Volume, node: &str, records: &[v1::StackVolume]) -> Self {
        let is_of_it = |record: &&v1::StackVolume| {
            record.name == volume.name && record.nodes.iter().any(|name| name == node)
        };
        let records: Vec<_> = records.iter().filter(is_of_it).collect();
        Self {
            volume: volume.into(),
            node: node.to_owned(),
            stacks: records.iter().map(|record| record.stack.clone()).collect(),
            services: records.iter().flat_map(|record| record.services.clone()).collect(),
        }
    }
}

impl Row for NodeVolumeRow {
    fn headings() -> Vec<&'static str> {
        vec!["NAME", "NODE", "STACK", "CREATED", "USED BY"]
    }
    fn cells(&self) -> Vec<String> {
        let VolumeRow { name, age, containers, .. } = &self.volume;
        let users = if self.services.is_empty() { containers } else { &self.services };
        vec![name.clone(), self.node.clone(), self.stacks.join(", "), age.clone(), users.join(", ")]
    }
}

impl Named for NodeVolumeRow {
    fn fields(&self) -> Vec<(&'static str, &'static str, serde_json::Value)> {
        let mut fields = self.volume.fields();
        fields.push(("Node", "NODE", self.node.clone().into()));
        fields.push(("Stack", "STACK", self.stacks.join(",").into()));
        fields
    }
}
