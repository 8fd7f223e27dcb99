//! Which distributed images the nodes keep, and which nodes hold copies.

use std::collections::BTreeMap;
use std::time::Duration;

use controller_core::image::distribution::{ClusterImages, cluster_images};
use controller_core::{Availability, Command};

use crate::cluster::{Cluster, NODE, spec};

fn version(number: usize) -> String {
    format!("cluster.invalid/web@sha256:{number:064x}")
}

#[test]
fn the_images_of_a_services_revisions_are_kept_and_no_others() {
    let mut cluster = Cluster::new(1);
    cluster.create(spec("web", 1, 0));
    assert_eq!(cluster_images(&cluster.state), ClusterImages::default(), "a registry has this image");
    for number in 1..=14 {
        cluster.update("web", |spec| spec.container.image = version(number));
        cluster.settle();
    }
    assert_eq!(cluster_images(&cluster.state).references, (4..=14).map(version).collect());
    cluster.remove("web");
    assert_eq!(cluster_images(&cluster.state), ClusterImages::default());
}

#[test]
fn the_next_node_takes_over_from_a_holder_that_is_drained_or_down() {
    let mut cluster = Cluster::new(0);
    for name in ["n1", "n2", "n3", "n4"] {
        cluster.join(name, NODE);
        cluster.run(Duration::from_secs(1));
    }
    cluster.create(spec("web", 1, 0));
    cluster.update("web", |spec| spec.container.image = version(1));
    let holders = |cluster: &Cluster| -> Vec<String> {
        let holders = cluster_images(&cluster.state).holders;
        holders.iter().map(|id| cluster.state.node(id).unwrap().name.clone()).collect()
    };
    assert_eq!(holders(&cluster), ["n1", "n2"]);

    let id = cluster.node("n1").id;
    let availability = Some(Availability::Drain);
    cluster.must(&Command::UpdateNode { id, availability, labels: BTreeMap::new(), at: cluster.now });
    assert_eq!(holders(&cluster), ["n2", "n3"]);
    assert!(cluster_images(&cluster.state).peers.iter().any(|peer| peer.node == id), "it still has copies");

    cluster.connect("n2", false);
    cluster.run(Duration::from_secs(30));
    assert_eq!(holders(&cluster), ["n3", "n4"]);
}
