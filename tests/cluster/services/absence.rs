//! Nodes that are removed, vanish, or are all away for a while: what becomes of their tasks.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use itest::cluster::Cluster;
use itest::controllers::Controllers;
use itest::disk::Disk;
use itest::host::{Host, Lan};
use itest::{programs, wait};
use serde_json::Value;

use super::{nodes, text};

/// The containers that run on a host, as its own agent says.
fn containers(host: &Host, root: &Path, node: &str) -> Result<usize, String> {
    let socket = root.join(node).join("run/agent.sock").display().to_string();
    let output =
        programs::output(&mut itest::ctl::ctl(host, root, &["--agent-socket", &socket, "ps", "--quiet"]));
    let said = programs::said(&output);
    if output.status.success() { Ok(said.lines().count()) } else { Err(said) }
}

#[test]
fn a_node_that_is_removed_ends_its_tasks_and_keeps_what_is_its_own() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(2);
    let mut cluster = Cluster::builder(&hosts, dir.path()).registry().loses_nodes().start();
    let image = cluster.image();
    cluster.ctl(&["service", "create", "--name", "web", "--replicas", "4", &image]);
    let socket = dir.path().join("n1/run/agent.sock").display().to_string();
    let own = ["--agent-socket", &socket, "run", "--detach", "--name", "own", &image];
    programs::succeed(&mut itest::ctl::ctl(&hosts[1], dir.path(), &own));
    assert_eq!(containers(&hosts[1], dir.path(), "n1"), Ok(3));
    let ended = |how: &str| {
        wait::until(how, crate::SOON, || match containers(&hosts[1], dir.path(), "n1")? {
            1 => Ok(()),
            count => Err(format!("{count} containers run")),
        });
    };
    cluster.ctl(&["node", "rm", "--force", "n1"]);
    ended("it hears of it");
    wait::until("all tasks run elsewhere", crate::SOON, || match cluster.running("web").len() {
        4 => Ok(()),
        count => Err(format!("{count} tasks run")),
    });
    cluster.nodes[1].kill_agent();
    cluster.nodes[1].start_agent();
    ended("nothing comes back with its agent");
    cluster.ctl(&["service", "rm", "web"]);
}

#[test]
fn after_a_break_of_all_nodes_each_has_its_own_tasks_again() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(3);
    let mut cluster = Cluster::builder(&hosts, dir.path()).registry().loses_nodes().start();
    let image = cluster.image();
    cluster.ctl(&["service", "create", "--name", "web", "--replicas", "6", &image]);
    cluster.ctl(&["cluster", "update", "--lost-after", "3s"]);
    let ids = |cluster: &Cluster<'_>| -> BTreeSet<String> {
        cluster.running("web").iter().map(|task| text(task, "id")).collect()
    };
    let before = ids(&cluster);
    (0..3).for_each(|number| cluster.nodes[number].kill_agent());
    cluster.wait_for_nodes(0);
    for number in 0..3 {
        cluster.nodes[number].start_agent();
        cluster.wait_for_nodes(number + 1);
    }
    assert_eq!((ids(&cluster), nodes(&cluster, "web").len()), (before, 3), "none was replaced");
    cluster.ctl(&["service", "rm", "web"]);
}

#[test]
fn tasks_of_a_node_that_vanishes_with_the_leader_are_replaced() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(4);
    let group = Controllers::start(&hosts[..3], dir.path());
    let _nodes: Vec<_> = (0..3).map(|place| group.node(place)).collect();
    group.wait_for_nodes(3);
    group.ctl(&["service", "create", "--name", "web", "--replicas", "6", "roadstead/hello"]);
    // From a host that stays.
    let ask = |arguments: &[&str]| -> Result<Value, String> {
        let line = [arguments, &["--output", "json"]].concat();
        let output = programs::output(&mut itest::ctl::ctl(&hosts[3], dir.path(), &line));
        serde_json::from_slice(&output.stdout).map_err(|_| programs::said(&output))
    };
    let leader = group.leader();
    let cut = Instant::now();
    lan.plug(&hosts[leader], false);
    wait::until("all tasks run on the two others", crate::SOON, || {
        let tasks = ask(&["service", "ps", "web"])?;
        let runs = |task: &&Value| task["state"] == "running" && task["desired_state"] == "running";
        let running = tasks.as_array().into_iter().flatten().filter(runs);
        let places: Vec<String> = running.map(|task| text(task, "node")).collect();
        let is_over = places.len() == 6 && !places.contains(&format!("n{leader}"));
        if is_over { Ok(()) } else { Err(tasks.to_string()) }
    });
    println!("missed and replaced after {:.1} s", cut.elapsed().as_secs_f32());
    // The others have long found the new leader.
    let later = Instant::now() + Duration::from_secs(5);
    while Instant::now() < later {
        let nodes = ask(&["node", "ls"]).expect("the cluster answers").to_string();
        assert_eq!(nodes.matches("\"down\"").count(), 1, "{nodes}");
    }
    lan.plug(&hosts[leader], true);
    group.wait_for_nodes(3);
}

#[test]
fn a_node_whose_disk_fills_up_is_seen_and_gets_no_more_tasks() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(2);
    let place = dir.path().join("n1");
    let disk = Disk::make(&dir.path().join("image"), &place, 700);
    let cluster = Cluster::builder(&hosts, dir.path()).registry().loses_nodes().start();
    let image = cluster.image();
    cluster.ctl(&["service", "create", "--name", "web", "--replicas", "2", &image]);
    disk.fill(0);
    wait::until("it is told", crate::SOON, || {
        let nodes = cluster.ctl(&["node", "ls"]);
        if nodes.contains("its disk is full") { Ok(()) } else { Err(nodes) }
    });
    cluster.ctl(&["service", "scale", "web=6"]);
    let places: Vec<String> = cluster.running("web").iter().map(|task| text(task, "node")).collect();
    assert_eq!(places.iter().filter(|node| *node == "n1").count(), 1, "{places:?}");
    let told = cluster.ctl(&["service", "explain", "web"]);
    assert!(told.contains("has a full disk"), "{told}");
    disk.free();
    wait::until("it is told that there is room again", crate::SOON, || {
        let nodes = cluster.ctl(&["node", "ls"]);
        if nodes.contains("its disk") { Err(nodes) } else { Ok(()) }
    });
    cluster.ctl(&["service", "rm", "web"]);
}
