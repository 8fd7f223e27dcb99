//! Routers on three hosts: who serves, what they reach, and what survives updates and restarts.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use itest::cluster::Cluster;
use itest::ctl::text;
use itest::host::{Host, Lan};
use itest::node::Node;
use itest::{dev, processes, programs, wait};

use super::{Browser, HELLO, certificate, ctl, refusal};
use crate::SOON;

const SHOP: &str = "https://shop.test/";

/// The process IDs of the routers of the agents below `root`.
fn routers(root: &Path) -> Vec<u32> {
    let is_router = |line: &[String]| matches!(line, [_, word, socket] if word == "router" && Path::new(socket).starts_with(root));
    processes::processes().filter(|(_, line)| is_router(line)).map(|(pid, _)| pid).collect()
}

#[track_caller]
fn wait_for_routers(root: &Path, count: usize) {
    wait::until(&format!("{count} routers run"), SOON, || match routers(root) {
        pids if pids.len() == count => Ok(()),
        pids => Err(format!("{pids:?}")),
    });
}

/// Does something while a client asks each node in turn, and expects every request to succeed.
#[track_caller]
fn under_load(browser: &Browser<'_>, hosts: &[Host], work: impl FnOnce()) {
    struct Done<'a>(&'a AtomicBool);
    impl Drop for Done<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let done = AtomicBool::new(false);
    let responses: Vec<_> = std::thread::scope(|scope| {
        let client = scope.spawn(|| {
            let nodes = hosts.iter().cycle().enumerate();
            let nodes = nodes.take_while(|(sent, _)| *sent < 12 || !done.load(Ordering::Relaxed));
            nodes.map(|(_, node)| browser.get(node, SHOP)).collect()
        });
        let guard = Done(&done);
        work();
        drop(guard);
        client.join().expect("the client ends")
    });
    let failed: Vec<_> = responses
        .iter()
        .filter(|one| !one.as_ref().is_ok_and(|text| text.starts_with("HTTP/2 200")))
        .collect();
    assert!(failed.is_empty(), "{} of {} failed: {failed:?}", failed.len(), responses.len());
}

/// Puts a router of another executable in place on the last host, and has a new agent replace it.
fn upgrade(cluster: &mut Cluster<'_>, host: &Host, root: &Path) {
    cluster.nodes[2].kill_agent();
    let copy = root.join("older");
    let before = routers(root);
    programs::succeed(std::process::Command::new("cp").arg(programs::ours("agent")).arg(&copy));
    let mut older =
        host.command(&copy).arg("router").arg(root.join("n2/run/router.sock")).spawn().expect("it starts");
    wait::until("it has taken over", SOON, || {
        if before.iter().any(|pid| dev::has_exited(*pid)) { Ok(()) } else { Err(format!("{before:?} run")) }
    });
    cluster.nodes[2].start_agent();
    wait::until("it is replaced", SOON, || {
        if dev::has_exited(older.id()) { Ok(()) } else { Err("it runs".into()) }
    });
    assert!(older.wait().expect("it was our child").success());
}

#[test]
fn every_node_serves_a_route_through_updates_and_restarts() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(3);
    let outside = lan.host("client");
    let root = dir.path();
    let mut cluster = Cluster::start(&hosts, root);
    // Two tasks on a network of their own: one node has nothing to do with it but the route.
    ctl(&cluster, "network create --driver overlay back");
    ctl(&cluster, &format!("service create --name web --replicas 2 --network back {HELLO}"));
    let ids = |cluster: &Cluster<'_>| {
        cluster.running("web").iter().map(|task| text(task, "id")).collect::<Vec<_>>()
    };
    let before = ids(&cluster);
    assert_eq!(routers(root), [0; 0]);

    ctl(&cluster, "service update --route-add shop.test=80,response-header=X-Shop:open web");
    assert_eq!(certificate(&cluster, "shop.test", "valid", "internal")["lacks_acme_directory"], true);
    let browser = Browser::internal(&outside, &cluster, root);
    for node in &hosts {
        for id in &before {
            assert!(browser.sees(node, SHOP, &id[..12]).contains("x-shop: open"));
        }
        browser.sees(node, "http://shop.test/a?b", "https://shop.test/a?b");
    }
    assert_eq!(ids(&cluster), before, "a route replaces no task");
    let spec = &cluster.json(&["service", "inspect", "web"])["spec"];
    assert_eq!(spec["route"][0], "shop.test=80,response-header=x-shop:open");
    let mut grep = std::process::Command::new("grep");
    grep.args(["-rl", "-D", "skip", "--exclude-dir=identity", "--exclude-dir=netns", "BEGIN PRIVATE KEY"]);
    assert_eq!(programs::output(grep.arg(root.join("n1"))).stdout, b"", "no key is on the agent's disk");

    under_load(&browser, &hosts, || ctl(&cluster, "service update --env-add VERSION=2 web"));
    assert!(ids(&cluster).iter().all(|id| !before.contains(id)));
    let running = routers(root);
    under_load(&browser, &hosts, || {
        cluster.nodes[2].kill_agent();
        cluster.nodes[2].start_agent();
        cluster.nodes[2].wait_for_log("in session");
    });
    assert_eq!(routers(root), running, "routers outlive their agents");
    under_load(&browser, &hosts, || upgrade(&mut cluster, &hosts[2], root));
    routers(root).iter().for_each(|pid| processes::kill(*pid, "KILL"));
    hosts.iter().for_each(|node| drop(browser.sees(node, SHOP, "HTTP/2 200")));

    ctl(&cluster, "node update --label-add edge=yes n1");
    ctl(&cluster, "cluster update --router-label edge=yes");
    wait_for_routers(root, 1);
    browser.sees(&hosts[1], SHOP, "HTTP/2 200");
    ctl(&cluster, "service update --route-rm shop.test web");
    wait_for_routers(root, 0);
    ctl(&cluster, "service rm web");
}

#[test]
fn services_share_a_host_by_path_and_by_weight() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(2);
    let outside = lan.host("client");
    let root = dir.path();
    let mut cluster = Cluster::start(&hosts, root);
    let create = |name: &str, options: &str| format!("service create --name {name} {options} {HELLO}");
    let task = |name: &str| text(&cluster.running(name)[0], "id")[..12].to_owned();
    ctl(
        &cluster,
        &create("web", "--route shop.test=80 --route www.test,redirect=https://shop.test --tls internal"),
    );
    assert!(
        refusal(&cluster, &create("canary", "--route shop.test=80")).contains("already leads to service web")
    );
    ctl(&cluster, &create("canary", "--route shop.test=80,weight=20"));
    ctl(&cluster, "network create --driver overlay --opt encrypted sealed");
    ctl(
        &cluster,
        &create(
            "api",
            "--network sealed --route shop.test/api=80,strip-prefix --route plain.test=80,tls=off",
        ),
    );
    ctl(&cluster, "network create --driver overlay --internal closed");
    assert!(refusal(&cluster, &create("db", "--network closed --route db.test=80")).contains("are internal"));

    let browser = Browser::internal(&outside, &cluster, root);
    for node in &hosts {
        browser.sees(node, "https://shop.test/api/", &task("api"));
        browser.sees(node, "http://plain.test/", &task("api"));
        browser.sees(node, "https://www.test/cart", "location: https://shop.test/cart");
    }
    let responses = browser.get(&hosts[1], "https://shop.test/?[1-200]").expect("200 responses");
    let count = |name: &str| {
        let id = task(name);
        responses.lines().filter(|line| line.starts_with("task ") && line.contains(&id)).count()
    };
    assert_eq!(count("web") + count("canary"), 200);
    assert!((10..=75).contains(&count("canary")), "{} of 200", count("canary"));
    cluster.nodes.iter_mut().for_each(Node::stop);
    wait_for_routers(root, 0);
}
