//! Where a cluster volume is created, and what is said of its lease.

use controller_core::finding::Observed;
use controller_core::health::findings;
use controller_core::{GENERATION, NodeDescription};

use crate::cluster::{Cluster, NODE};
use crate::volumes::{manage, mounting, nodes};

/// Of its three nodes, only n2 has btrfs.
fn with_volume(options: &str) -> Cluster {
    let mut cluster = Cluster::empty();
    for name in ["n1", "n2", "n3"] {
        let description = NodeDescription {
            capacity: NODE,
            agent_generation: GENERATION,
            lacks_btrfs: name != "n2",
            ..NodeDescription::default()
        };
        cluster.join_with(name, description);
    }
    manage(&mut cluster);
    cluster.create(mounting(
        "db",
        1,
        &[&format!("src=db,dst=/d,volume-driver=cluster,volume-opt=size=1g,{options}")],
    ));
    cluster.settle();
    cluster
}

#[test]
fn a_volume_with_a_size_and_its_copies_avoid_nodes_without_btrfs() {
    let cluster = with_volume("volume-opt=copies=1");
    assert_eq!(nodes(&cluster, "db"), ["n2"]);
    assert!(cluster.state.cluster_volume("db").unwrap().copies.is_empty());
}

#[test]
fn without_a_leader_status_names_the_services_that_their_lease_stops() {
    let cluster = with_volume("volume-opt=copies=1,volume-opt=on-loss=restore");
    let observed = Observed { is_leaderless: true, ..Observed::default() };
    let found = findings(&cluster.state, &observed, cluster.now);
    assert!(found.iter().any(|it| it.summary.contains("stops db")), "{found:?}");
}
