//! What the cluster does with services and nodes, on real hosts: the programs as a whole where the core's own tests end.

mod absence;
mod balance;
mod boot;
mod clocks;
mod down;
mod drain;
mod generic;
mod jobs;
mod reach;
mod rollback;
mod update;

use std::collections::BTreeSet;

use itest::cluster::Cluster;
use itest::ctl::text;

/// The nodes that run a service.
#[track_caller]
fn nodes(cluster: &Cluster<'_>, service: &str) -> BTreeSet<String> {
    cluster.running(service).iter().map(|task| text(task, "node")).collect()
}
