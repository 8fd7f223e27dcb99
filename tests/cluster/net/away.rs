//! An agent that is restarted while no controller is there: it goes on with what it knew.

use itest::cluster::Cluster;
use itest::ctl::text;
use itest::dev;
use itest::host::Lan;
use itest::names::Asking;
use itest::{programs, wait};

use crate::{SOON, scratch};

#[test]
fn names_and_ports_are_right_after_a_restart_without_a_controller() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(2);
    let outside = lan.host("outside");
    let mut cluster = Cluster::builder(&hosts, dir.path()).registry().loses_nodes().start();
    let image = cluster.image();
    cluster.ctl(&dev::create_web("2"));
    cluster.ctl(&["service", "create", "--name", "asking", "--replicas", "2", &image]);
    let tasks = cluster.running("asking");
    let asking = tasks.iter().find(|task| text(task, "node") == "n1").expect("one on each");
    let asking = Asking::from(&asking["pid"]);
    let known = ["web", "1.web", "2.web"].map(|name| (name, asking.find(name).expect("an answer")));
    assert!(known.iter().all(|(_, address)| address.is_some()), "{known:?}");

    cluster.controllers.kill(0, "TERM");
    cluster.nodes[1].kill_agent();
    asking.ask("web").expect("the keeper holds the port");
    cluster.nodes[1].start_agent();
    assert_eq!(asking.answer().expect("the next agent answers"), known[0].1);
    for (name, address) in known {
        assert_eq!(asking.find(name).expect("an answer"), address, "{name}");
    }
    let url = format!("http://{}:8080", hosts[1].address());
    let seen =
        (0..8).map(|_| programs::succeed(outside.command("curl").args(["-sS", "--max-time", "30", &url])));
    let seen: std::collections::BTreeSet<String> = seen
        .filter_map(|said| said.lines().find(|line| line.starts_with("task ")).map(str::to_owned))
        .collect();
    assert_eq!(seen.len(), 2, "tasks on both nodes answer: {seen:?}");

    cluster.controllers.restart_and_wait(0);
    wait::until("the agent is in session again", SOON, || {
        let nodes = cluster.json(&["node", "ls"]).to_string();
        if nodes.matches("\"ready\"").count() == 2 { Ok(()) } else { Err(nodes) }
    });
    cluster.ctl(&["service", "rm", "web", "asking"]);
}
