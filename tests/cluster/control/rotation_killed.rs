//! Replacing the root certificate while somebody who follows it is killed at each step, which is: instead of putting the
//! next file in its place.

use std::path::Path;

use itest::cluster::Cluster;
use itest::host::Lan;
use itest::trap::Trap;
use itest::{processes, wait};

use crate::{SOON, scratch};

/// What a controller puts in place when the root changes, in order. The last one only when there is a new root; when the
/// old one is retired it is as before.
const CONTROLLER: [&str; 6] = [
    "ca/.next.json.new",
    "ca/.state.key.new",
    "ca/.root.key.new",
    "ca/.root.pem.new",
    "admin/.root.pem.new",
    "admin/.cert.pem.new",
];
/// What an agent does.
const AGENT: [&str; 2] = ["identity/cluster.new", "identity/node.new"];

fn replace_root(cluster: &Cluster<'_>) {
    cluster.ctl(&["cluster", "rotate-root", "--detach"]);
}

/// The same, while the controller is killed instead of putting this file in its place.
fn replace_root_and_die_at(cluster: &mut Cluster<'_>, file: &str) -> String {
    let trap = Trap::at_rename(
        cluster.controllers.pid(0).expect("it runs"),
        &cluster.controllers.data(0).join(file),
    );
    // It may die before it answers.
    let _ = cluster.try_ctl(&["cluster", "rotate-root", "--detach"]);
    cluster.controllers.revive(0);
    drop(trap);
    retired(cluster)
}

/// The new root's hash, as soon as the old one is retired.
fn retired(cluster: &Cluster<'_>) -> String {
    wait::until("the old root is retired", SOON, || {
        let root = &cluster.json(&["cluster", "root"])[0];
        let sha256 = root["sha256"].as_str().filter(|_| root["replacing"] == false);
        sha256.map(str::to_owned).ok_or_else(|| root.to_string())
    })
}

/// Begins to replace the root, which cannot end while the second agent stands still, and waits until `file` is new.
fn replace_half(cluster: &Cluster<'_>, file: &Path) {
    let before = std::fs::read(file).expect("it is there");
    processes::kill(cluster.nodes[1].pid(), "STOP");
    replace_root(cluster);
    wait::closely("the new root is taken over", SOON, || {
        if std::fs::read(file).is_ok_and(|now| now != before) {
            Ok(())
        } else {
            Err(file.display().to_string())
        }
    });
}

#[test]
fn a_new_root_is_taken_over_by_whoever_is_killed_at_whatever_step_and_by_who_was_away() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(2);
    let mut cluster = Cluster::builder(&hosts, dir.path()).loses_nodes().start();
    let mut root = retired(&cluster);
    for file in AGENT {
        // It may still be about to forget the root before, and die of that.
        let trap = Trap::at_rename(cluster.nodes[0].pid(), &cluster.nodes[0].data().join(file));
        replace_root(&cluster);
        cluster.nodes[0].revive_agent();
        drop(trap);
        let next = retired(&cluster);
        assert_ne!(std::mem::replace(&mut root, next), root, "{file}");
    }
    processes::kill(cluster.nodes[1].pid(), "KILL");
    cluster.wait_for_nodes(1);
    for file in CONTROLLER {
        // It may still be about to forget the root before, and die of that: then once more.
        let next = (0..3).map(|_| replace_root_and_die_at(&mut cluster, file)).find(|next| *next != root);
        root = next.unwrap_or_else(|| panic!("{file}: the root stays"));
    }
    cluster.nodes[1].revive_agent();
    cluster.wait_for_nodes(2);
}

#[test]
fn an_old_root_is_retired_by_whoever_is_killed_at_whatever_step() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(2);
    let mut cluster = Cluster::builder(&hosts, dir.path()).loses_nodes().start();
    for file in AGENT {
        replace_half(&cluster, &cluster.nodes[0].data().join("identity/node.pem"));
        let trap = Trap::at_rename(cluster.nodes[0].pid(), &cluster.nodes[0].data().join(file));
        processes::kill(cluster.nodes[1].pid(), "CONT");
        cluster.nodes[0].revive_agent();
        drop(trap);
        retired(&cluster);
    }
    for file in &CONTROLLER[..5] {
        replace_half(&cluster, &cluster.controllers.data(0).join("admin/cert.pem"));
        let trap = Trap::at_rename(
            cluster.controllers.pid(0).expect("it runs"),
            &cluster.controllers.data(0).join(file),
        );
        processes::kill(cluster.nodes[1].pid(), "CONT");
        cluster.controllers.revive(0);
        drop(trap);
        retired(&cluster);
    }
    cluster.wait_for_nodes(2);
}
