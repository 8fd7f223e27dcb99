//! An agent that is restarted while no controller is there: it goes on with what it knew.

use itest::dev;
use itest::host::{Host, Lan};
use itest::names::Asking;
use itest::{programs, wait};

use super::hosts::{Cluster, text};
use crate::{SOON, scratch};

#[test]
fn names_and_ports_are_right_after_a_restart_without_a_controller() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts: Vec<Host> = (0..2).map(|number| lan.host(&format!("n{number}"))).collect();
    let outside = lan.host("outside");
    let mut cluster = Cluster::start(&hosts, dir.path());
    let image = cluster.image();
    cluster.controller.ctl(&dev::create_web("2"));
    cluster.controller.ctl(&["service", "create", "--name", "asking", "--replicas", "2", &image]);
    let tasks = cluster.tasks("asking");
    let asking = tasks.iter().find(|task| text(task, "node") == "n1").expect("one on each");
    let asking = Asking::from(&asking["pid"]);
    let known = ["web", "1.web", "2.web"].map(|name| (name, asking.find(name).expect("an answer")));
    assert!(known.iter().all(|(_, address)| address.is_some()), "{known:?}");

    cluster.controller.stop();
    cluster.kill_agent(1);
    asking.ask("web").expect("the keeper holds the port");
    cluster.start_agent(1);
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

    cluster.controller.start_again();
    wait::until("the agent is in session again", SOON, || {
        let nodes = cluster.controller.json(&["node", "ls"]).to_string();
        if nodes.matches("\"ready\"").count() == 2 { Ok(()) } else { Err(nodes) }
    });
    cluster.controller.ctl(&["service", "rm", "web", "asking"]);
    cluster.end();
}
