//! Where a cluster volume is created, when its move is given up, and what is said of its lease and of its loss.

use container_spec::mount::cluster::Options;
use controller_core::command::protection::{Inventory, ProtectionChange};
use controller_core::command::{Replacement, VolumeChange, VolumeNews, VolumeReport};
use controller_core::finding::Observed;
use controller_core::health::findings;
use controller_core::object::protection::{DiskVolume, Trash};
use controller_core::object::volume::{MoveLimits, Pending};
use controller_core::volume::cluster::remedy::remedy;
use controller_core::{Command, GENERATION, NodeDescription};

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
fn a_volume_for_xfs_goes_to_a_node_that_has_it() {
    for with_xfs in ["n1", "n2", "n3"] {
        let mut cluster = Cluster::empty();
        for name in ["n1", "n2", "n3"] {
            let lacks_xfs = name != with_xfs;
            let description = NodeDescription {
                capacity: NODE,
                agent_generation: GENERATION,
                lacks_xfs,
                ..NodeDescription::default()
            };
            cluster.join_with(name, description);
        }
        manage(&mut cluster);

        cluster.create(mounting("db", 1, &["src=db,dst=/d,volume-driver=cluster,volume-opt=size=1g"]));
        cluster.settle();
        assert_eq!(nodes(&cluster, "db"), [with_xfs]);
    }
}

#[test]
fn without_a_leader_status_names_the_services_that_their_lease_stops() {
    let cluster = with_volume("volume-opt=copies=1,volume-opt=on-loss=restore");
    let observed = Observed { is_leaderless: true, ..Observed::default() };
    let found = findings(&cluster.state, &observed, cluster.now);
    assert!(found.iter().any(|it| it.summary.contains("stops db")), "{found:?}");
}

fn change(cluster: &mut Cluster, change: VolumeChange) {
    cluster.must(&Command::ChangeVolume { change: Box::new(change), at: cluster.now });
}

fn report(cluster: &mut Cluster, node: &str, news: VolumeNews) {
    let volume = cluster.state.cluster_volume("db").unwrap();
    let report =
        VolumeReport { name: "db".into(), id: volume.id, epoch: volume.epoch, news, error: String::new() };
    change(cluster, VolumeChange::Report { node: cluster.node(node).id, reports: vec![report] });
}

#[test]
fn a_move_is_given_up_even_in_its_last_step_rather_than_part_the_volumes_of_a_task() {
    let mut cluster = with_volume("volume-opt=copies=0");
    let db = |cluster: &Cluster| cluster.state.cluster_volume("db").unwrap().clone();
    let revision = db(&cluster).revision.current;
    report(&mut cluster, "n2", VolumeNews::Held { revision });
    let from = cluster.node("n2").id;
    let description = cluster.node("n2").description.clone();
    let to = cluster.join_with("n4", description);
    let limits = MoveLimits::default();
    change(
        &mut cluster,
        VolumeChange::StartMove { volumes: vec!["db".into()], from, to, limits, is_drain: false },
    );
    let attempt = db(&cluster).serial;
    report(&mut cluster, "n4", VolumeNews::Precopied { attempt });
    cluster.settle();
    assert!(db(&cluster).is_finishing());

    cluster.create(mounting("logger", 1, &["src=logs,dst=/l,volume-driver=cluster", "src=db,dst=/d,ro"]));
    change(
        &mut cluster,
        VolumeChange::Create {
            name: "logs".into(),
            node: from,
            labels: [].into(),
            options: Options::default(),
            pending: Pending::Adopt,
        },
    );
    cluster.settle();
    assert!(db(&cluster).move_failure.as_ref().unwrap().reason.contains("volume logs too"));
    assert_eq!(nodes(&cluster, "db"), ["n2"]);
}

/// What status advises when n2 is lost during a restore, and other nodes have the volume's data of these epochs.
fn advice(on_disk: u64, set_aside: u64, in_trash: u64) -> String {
    let mut cluster = with_volume("volume-opt=copies=0");
    let at = cluster.now;
    let [n1, n2, n3] = ["n1", "n2", "n3"].map(|name| cluster.node(name).id);
    let id = cluster.state.cluster_volume("db").unwrap().id;
    let data = |epoch| DiskVolume { name: "db".into(), id, epoch, is_live: true, ..DiskVolume::default() };
    #[expect(clippy::disallowed_methods, reason = "the test is the user")]
    let permitted = data_gate::Permit::for_command(data_gate::Command::Replace).into();
    let restore = Replacement { node: n2, from: "staged".into(), volume: data(0), replaces: 1, permitted };
    change(&mut cluster, VolumeChange::Replace(vec![restore]));

    let inventory = Inventory { volumes: vec![data(on_disk)], tasks: Vec::new() };
    let trash = Trash {
        entries: [("db-1".to_owned(), data(in_trash))].into(),
        set_aside: vec![format!("db.kept-{}-{set_aside}", id / 1000)],
        ..Trash::default()
    };
    for change in [
        ProtectionChange::Inventory { node: n1, inventory: Some(inventory) },
        ProtectionChange::Trash { node: n3, trash },
    ] {
        cluster.must(&Command::ChangeProtection { change: Box::new(change), at });
    }
    cluster.must(&Command::RemoveNode { id: n2, force: true, at });
    remedy(&cluster.state, "db").command
}

#[test]
fn of_the_earlier_states_of_a_lost_volume_status_advises_the_latest() {
    assert_eq!(advice(3, 2, 1), "ctl volume adopt --node n1 db");
    assert_eq!(advice(2, 2, 2), "ctl volume adopt --node n1 db");
    assert!(advice(1, 3, 2).starts_with("ctl volume rename --replace --node n3 db.kept-"));
    assert_eq!(advice(2, 1, 3), "ctl volume undelete db-1");
}
