//! Hosts whose address changes, that leave and come back, or that began alone on loopback.

use std::process::Stdio;

use itest::cluster::Cluster;
use itest::ctl::Ctl;
use itest::host::{Access::Public, Internet, Lan};
use itest::node::Node;
use itest::solo::Solo;
use itest::{programs, wait};

use super::fleet::{Fleet, all_paths_carry, recovers, serve};
use crate::scratch;

#[test]
fn the_cluster_follows_workers_and_managers_to_new_addresses() {
    let internet = Internet::default();
    let dir = scratch();
    let sites = [1, 2, 3].map(|number| internet.site(number, Public));
    let mut fleet = Fleet::start(sites.iter().map(|site| &site.host), dir.path());
    serve(&fleet, 0, "");

    fleet.nodes[1].kill_agent();
    internet.renumber(&sites[1], 12);
    fleet.nodes[1].start_again();
    fleet.wait_for_output("node ls", "203.0.113.12");
    recovers(&fleet, 1, 0, "the only manager gets another address", || internet.renumber(&sites[0], 11));
    fleet.wait_for_output("node ls", "203.0.113.11");
    // Both workers have to find it for this.
    fleet.run("service update --env-add A=1 --update-parallelism 0 web");

    fleet
        .host
        .sh(&format!("docker -H unix://{}/data/run/docker.sock node promote n1 n2", fleet.root().display()));
    fleet.wait_for_success("status");
    recovers(&fleet, 1, 2, "one of three managers gets another address", || internet.renumber(&sites[2], 13));
    fleet.wait_for_output("controller ls", "203.0.113.13");
    all_paths_carry(&fleet, &[0, 1, 2]);
    fleet.wait_for_success("status");
}

#[test]
fn a_cluster_that_was_off_for_longer_than_its_certificates_live_comes_back_at_another_address() {
    programs::need("faketime", "faketime");
    let internet = Internet::default();
    let dir = scratch();
    let sites = [1, 2].map(|number| internet.site(number, Public));

    let clock = dir.path().join("clock").display().to_string();
    let set_clock = |to: &str| std::fs::write(&clock, to).expect("the test's directory is writable");
    let library = format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH);
    let variables = [
        ("LD_PRELOAD", library.as_str()),
        ("FAKETIME_TIMESTAMP_FILE", clock.as_str()),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
    ];
    set_clock("-30h");
    let mut nodes = [0, 1].map(|number| {
        let name = format!("n{number}");
        Solo::start_among(&sites[number].host, &dir.path().join(&name), &["--name", &name], &variables)
    });

    nodes[0].run("cluster init");
    let admin = Ctl::new(&sites[0].host, nodes[0].root());
    nodes[1].run(&format!(
        "cluster join --token {} {}",
        admin.run("cluster token").trim(),
        sites[0].host.address()
    ));

    nodes.iter_mut().for_each(Solo::stop);
    set_clock("+0");
    internet.renumber(&sites[0], 11);
    nodes.iter_mut().for_each(Solo::start_again);

    for node in &nodes {
        wait::until_true("it has a session", || {
            node.json(&["info"]).to_string().contains("\"session\":true")
        });
    }
    admin.wait_for_nodes(2);
}

#[test]
fn a_bundle_and_the_status_of_a_worker_lead_to_the_cluster() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(2);
    let fleet = Fleet::start(&hosts, dir.path());

    let config =
        fleet.run(&format!("user create dora --role viewer --out {}", dir.path().join("dora").display()));
    let mut elsewhere = fleet.nodes[1].command(&["node", "ls"]);
    programs::succeed(elsewhere.env("ROADSTEAD_CONFIG", config.trim()));

    let (_, said) = fleet.nodes[1].refused(&["status"]);
    assert!(said.contains("node n1") && !said.contains("cluster init"), "{said}");
}

#[test]
fn a_node_beside_a_controller_of_its_own_is_not_promoted() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(1);
    let cluster = Cluster::builder(&hosts, dir.path()).start();

    let (_, said) = cluster.refused(&["node", "promote", "n0"]);
    assert!(said.contains("ctl controller rm 1"), "{said}");
}

#[test]
fn nodes_are_promoted_and_demoted_but_a_manager_stays() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(2);
    let fleet = Fleet::start(&hosts, dir.path());
    let controllers = || fleet.json(&["controller", "ls"]).as_array().map(Vec::len);
    fleet.wait_for_success("status");
    assert!(fleet.refused(&["node", "demote", "n0"]).1.contains("last manager"));
    assert_eq!(fleet.refused(&["node", "promote", "n9"]).0, 3);
    assert_eq!(fleet.run("node promote n0 n1"), "n0\nn1\n");
    assert_eq!(controllers(), Some(2));
    fleet.run("node demote n1");
    fleet.wait_for_success("status");
    assert_eq!(controllers(), Some(1));
    fleet.run("node update --role manager n1");
    assert_eq!(controllers(), Some(2));
    assert_eq!(fleet.run("node demote n0"), "n0\n", "the controller that leaves still answers");
}

#[test]
fn a_host_that_leaves_and_joins_again_keeps_its_name_and_labels() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(2);
    let fleet = Fleet::start(&hosts, dir.path());
    fleet.run("node update --label-add disk=ssd n1");
    fleet.run("cluster update --lost-after 10s");
    fleet.run("service create --name web --publish 8080:80 --constraint node.hostname==n1 --constraint node.labels.disk==ssd roadstead/hello");
    fleet.nodes[1].run("cluster leave");
    fleet.join(1);
    itest::wait::until("it runs there again", crate::SOON, || fleet.curl("127.0.0.1:8080"));
    assert_eq!(fleet.wait_for_tasks("web", 1)[0]["node"], "n1");
    fleet.wait_for_success("node rm n1-old");
    fleet.wait_for_success("status");
}

#[test]
fn a_cluster_that_began_on_loopback_grows_and_moves() {
    let internet = Internet::default();
    let dir = scratch();
    let sites = [1, 2].map(|number| internet.site(number, Public));
    let data = dir.path().join("controller");
    let mut command = sites[0].host.command(programs::ours("controller"));
    let mut controller = command
        .args(["--listen", "0.0.0.0:7443", "--data-dir"])
        .arg(&data)
        .stdout(Stdio::null())
        .spawn()
        .expect("nsenter starts");
    let admin = Ctl::new(&sites[0].host, dir.path());
    admin.wait_for_success(&format!(
        "context create here --bundle {}/admin --controller 127.0.0.1:7443",
        data.display()
    ));
    admin.wait_for_success("cluster update --lost-after 300s");
    let join = |number: usize, controller: &str| {
        let mut node =
            Node::new(&admin, &sites[number].host, &format!("n{number}")).via(controller.to_owned());
        node.detects_address = true;
        let node = node.start();
        admin.wait_for_nodes(number + 1);
        node
    };
    let _first = join(0, "127.0.0.1:7443");
    serve(&admin, 0, "");
    let _second = join(1, "203.0.113.1:7443");
    all_paths_carry(&admin, &[0, 1]);

    internet.renumber(&sites[0], 11);
    admin.wait_for_output("node ls", "203.0.113.11");
    admin.run("service update --env-add A=1 --update-parallelism 0 web");
    all_paths_carry(&admin, &[0, 1]);
    controller.kill().and_then(|()| controller.wait()).expect("it is our child");
}
