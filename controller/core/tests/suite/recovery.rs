//! What a recovery on new hosts lacks, which unknown nodes it takes back, and what it says of hosts that return.

use std::time::Duration;

use controller_core::Command;
use controller_core::command::recovery::RecoveryChange;
use controller_core::finding::Observed;
use controller_core::health::findings;
use controller_core::object::recovery::RecoveryOptions;
use controller_core::recovery::hosts::{self, joined_after_backup};
use controller_core::recovery::other_copy::OtherCopy;
use controller_core::volume::protection::beyond_stacks;

use crate::cluster::Cluster;
use crate::volumes::mounting;

#[test]
fn a_path_of_a_node_is_left_out_of_backups_also_if_it_is_only_read() {
    let mut cluster = Cluster::new(1);
    let mounts =
        ["type=bind,src=/srv/shop/nginx.conf,dst=/conf,ro", "type=bind,src=/etc/localtime,dst=/time,ro"];
    cluster.create(mounting("web", 1, &mounts));

    assert_eq!(
        Vec::from_iter(beyond_stacks(&cluster.state)),
        ["path /srv/shop/nginx.conf (read by service web)"]
    );
}

#[test]
fn a_node_that_joined_in_the_first_second_of_a_recovery_is_not_from_before_it() {
    let mut cluster = Cluster::new(1);
    cluster.run(Duration::from_secs(60));
    let backup_at = cluster.now;
    cluster.run(Duration::from_secs(60));
    cluster.recover(RecoveryChange::Begin(Some(RecoveryOptions { backup_at, ..RecoveryOptions::default() })));

    let unknown = cluster.ids.node();
    let certified = |ago_ms| {
        joined_after_backup(&cluster.state, &unknown, cluster.now.minus(Duration::from_millis(ago_ms)))
    };
    assert!(certified(30_000));
    assert!(!certified(999), "a certificate's time is rounded down");
    assert!(!certified(90_000), "it was removed before the backup");
}

#[test]
fn a_node_that_is_removed_unheard_is_looked_for_but_not_taken_back() {
    let mut cluster = Cluster::new(2);
    let [before, unheard] = ["n1", "n2"].map(|name| cluster.node(name).id);
    let mut description = cluster.node("n2").description.clone();
    description.address = "192.0.2.2:7444".into();
    cluster.must(&Command::RegisterNode { id: unheard, description, at: cluster.now });

    cluster.must(&Command::RemoveNode { id: before, force: true, at: cluster.now });
    cluster.recover(RecoveryChange::Begin(Some(RecoveryOptions::default())));
    cluster.must(&Command::RemoveNode { id: unheard, force: true, at: cluster.now });

    let sought =
        |now| Vec::from_iter(hosts::that_may_return(&cluster.state, now).into_iter().map(|(id, _)| *id));
    assert_eq!(sought(cluster.now), [unheard]);
    assert_eq!(sought(cluster.now.plus(Duration::from_secs(20 * 365 * 24 * 3600))), []);
    assert!(!hosts::is_former(&cluster.state, &unheard));
}

#[test]
fn no_side_of_a_split_is_advised_to_take_the_hosts_of_the_other() {
    let mut cluster = Cluster::new(2);
    cluster.recover(RecoveryChange::Begin(None));
    cluster.connect("n2", false);
    cluster.run(Duration::from_secs(600));
    let advice = |observed: &Observed| format!("{:#?}", findings(&cluster.state, observed, cluster.now));
    assert!(advice(&Observed::default()).contains("ctl node add --replace"));

    for (is_later, is_leaderless, first_command) in [
        (true, false, "ssh root@192.0.2.1 ctl cluster leave --force"),
        (true, true, "ssh root@192.0.2.1 ctl cluster leave --force"),
        (false, true, "ctl controller ls   # on 192.0.2.9"),
        (false, false, "ctl service ls   # here, and on 192.0.2.9"),
    ] {
        let other = OtherCopy {
            address: "192.0.2.9:7443".into(),
            own_address: "192.0.2.1:7443".into(),
            is_later,
            nodes: [cluster.node("n2").id].into(),
        };
        let observed = Observed { is_leaderless, other_copy: Some(other), ..Observed::default() };

        assert_eq!(findings(&cluster.state, &observed, cluster.now)[0].command, first_command);
        let all = advice(&observed);
        assert!(!all.contains("ctl node add") && !all.contains("ctl cluster init"), "{all}");
    }
}
