//! A host that is started from a copy of a node's disk.

use std::process::Command;

use itest::ctl::text;
use itest::host::Lan;
use itest::solo::Solo;
use itest::{programs, wait};

use super::fleet::{Fleet, serve};
use crate::{SOON, scratch};

/// Of the first two nodes, which are managers, the second is cloned.
#[test]
fn the_clone_of_a_manager_is_refused_for_good_and_leaves_without_harming_it() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(3);
    let mut fleet = Fleet::start(&hosts[..2], dir.path());
    fleet.run("node promote n1");
    serve(&fleet, 0, "");
    let original = fleet.json(&["node", "inspect", "n1"]).to_string();
    let status = |fleet: &Fleet<'_>| programs::said(&fleet.try_ctl(&["status"]));

    fleet.nodes[1].stop();
    let root = dir.path().join("clone");
    std::fs::create_dir_all(root.join("data")).expect("the test's directory is writable");
    programs::succeed(
        Command::new("cp").arg("-a").arg(fleet.nodes[1].root().join("data/agent")).arg(root.join("data")),
    );
    fleet.nodes[1].start_again();
    fleet.wait_for_success("service update --force web");

    let mut clone = Solo::start_with(&hosts[2], &root, &["--name", "n1"]);
    let finding = wait::until("the clone is a finding", SOON, || {
        let said = status(&fleet);
        said.lines().find(|line| line.contains("node-clone")).map(str::to_owned).ok_or(said.clone())
    });
    assert!(finding.contains(hosts[1].address()) && finding.contains(hosts[2].address()), "{finding}");
    assert_eq!(clone.run("ps --all --quiet"), "");

    // It stays refused while the original is off.
    fleet.nodes[1].kill_agent();
    clone.stop();
    clone.start_again();
    clone.wait_for_output("info", "copy of the disk");

    clone.run("cluster leave");
    let token = fleet.run("cluster token");
    // The check of the new node's paths may fail, because one agent is off.
    let said =
        programs::said(&clone.try_ctl(&["cluster", "join", "--token", token.trim(), hosts[0].address()]));
    assert!(said.contains("joined the cluster as a worker"), "{said}");
    fleet.nodes[1].start_again();
    fleet.wait_for_nodes(3);

    let nodes = fleet.json(&["node", "ls"]);
    let first =
        nodes.as_array().into_iter().flatten().find(|node| node["name"] == "n1").expect("it is listed");
    assert!(original.contains(&text(first, "id")), "{nodes}");
    assert!(text(first, "address").starts_with(hosts[1].address()), "{nodes}");
    assert_eq!(fleet.json(&["controller", "ls"]).as_array().map(Vec::len), Some(2));
    fleet.wait_for_success("service update --force web");
}
