//! What a recovery on new hosts lacks, and which unknown nodes it takes back.

use std::time::Duration;

use controller_core::command::recovery::RecoveryChange;
use controller_core::object::recovery::RecoveryOptions;
use controller_core::recovery::hosts::joined_after_backup;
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
