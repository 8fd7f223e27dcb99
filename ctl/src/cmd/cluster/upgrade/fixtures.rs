//! A cluster and its hosts, for the tests of the plan and of the health checks.

use proto::v1::{Controller, Node, node::Status};

use super::health::Snapshot;
use super::survey::Host;
use crate::cmd::node::host::Facts;
use crate::ssh::Destination;

/// The nodes a, b and c, and the controllers 1 (the leader), 2 and 3.
pub(super) fn cluster() -> Snapshot {
    let node = |name: &str| Node {
        id: name.into(),
        name: name.into(),
        status: Status::Ready.into(),
        ..Node::default()
    };
    let controller = |number: u64| Controller {
        number,
        name: format!("c{number}"),
        status: if number == 1 { "leader" } else { "voter" }.into(),
        reachable: Some(true),
        version: "1.9.0".into(),
        ..Controller::default()
    };
    Snapshot {
        nodes: ["a", "b", "c"].map(node).into(),
        controllers: [1, 2, 3].map(controller).into(),
        findings: Vec::new(),
    }
}

pub(super) fn host(cluster: &Snapshot, node: &str, reports: &str) -> Host {
    let mut facts = Facts::default();
    let all =
        format!(r#"{reports}|systemd|architecture amd64|identity {{"node_id":"{node}","cluster_id":"x"}}"#);
    all.split('|').for_each(|report| _ = facts.add(&format!("@{report}")));
    Host::identify(Destination::this_host(), facts, cluster).unwrap()
}
