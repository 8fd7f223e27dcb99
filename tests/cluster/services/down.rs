//! Nodes that go down, one in order or many at once, and come back.

use itest::cluster::Cluster;
use itest::ctl::text;
use itest::host::Lan;
use itest::{processes, programs, wait};

use crate::SOON;

#[test]
fn nodes_that_are_cut_off_together_keep_their_tasks() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(3);
    // Long enough that a busy machine pulls both cables at what counts as the same time.
    let cluster = Cluster::builder(&hosts, dir.path()).registry().lost_after("15s").start();
    cluster.run(&format!("service create --name web --replicas 3 {}", cluster.image()));
    let ids = || cluster.running("web").iter().map(|task| text(task, "id")).collect::<Vec<_>>();
    let before = ids();
    let status = || programs::said(&cluster.try_ctl(&["status"]));

    hosts[1..].iter().for_each(|host| lan.plug(host, false));
    wait::closely("the status names both nodes", SOON, || {
        let said = status();
        if said.matches("like many other nodes").count() == 2 { Ok(()) } else { Err(said) }
    });
    assert!(status().contains("many-nodes-down"), "{}", status());
    let explained = cluster.run("service explain web");
    assert_eq!(explained.matches("is not rescheduled yet").count(), 2, "{explained}");

    hosts[1..].iter().for_each(|host| lan.plug(host, true));
    wait::until("the outage is over", SOON, || {
        let said = status();
        if said.contains("-down") { Err(said) } else { Ok(()) }
    });
    assert_eq!(ids(), before);
}

#[test]
fn tasks_are_stopped_with_their_host_and_there_again_after_its_boot() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(1);
    let mut cluster = Cluster::builder(&hosts, dir.path()).registry().loses_nodes().start();
    let image = cluster.image();
    let traps = "trap 'exit 0' TERM; while true; do sleep 0.1; done";
    let create = ["service", "create", "--name", "web", "--restart-max-attempts", "1", &image];
    cluster.ctl(&[&create[..], &["sh", "-c", traps]].concat());
    let before = cluster.running("web");
    assert_eq!(before.len(), 1);

    let folder = dir.path().join("n0");
    let mut command = hosts[0].command(programs::ours("agent"));
    command.arg("--data-dir").arg(folder.join("data")).arg("--run-dir").arg(folder.join("run"));
    programs::succeed(command.arg("shutdown"));
    let containers = processes::processes().filter(|(_, line)| line.iter().any(|word| word == traps)).count();
    assert_eq!(containers, 0, "they have ended with it");

    cluster.nodes[0].stop();
    cluster.nodes[0].start_agent();
    wait::until("another task has taken its place", SOON, || {
        let tasks = cluster.running("web");
        if tasks.len() == 1 && tasks[0]["id"] != before[0]["id"] { Ok(()) } else { Err(format!("{tasks:?}")) }
    });
    let all = cluster.json(&["service", "ps", "web"]);
    let old = all.as_array().into_iter().flatten().find(|task| task["id"] == before[0]["id"]);
    if let Some(old) = old {
        assert_eq!(text(old, "state"), "shutdown", "that was no failure: {old}");
    }
    cluster.ctl(&["service", "rm", "web"]);
}
