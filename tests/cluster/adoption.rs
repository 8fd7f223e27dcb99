//! The agent is killed while containers run: they go on, and the next agent
//! finds all of them, their logs and their exit codes.

use std::time::Duration;

use itest::cluster::Cluster;
use itest::ctl::Ctl;
use itest::dev::{self, Dev, create_web};
use itest::host::{Host, Lan};
use itest::screen::Screen;
use itest::{processes, wait};
use serde_json::Value;

use crate::{SOON, answers_from, scratch};

fn container(local: &Ctl<'_>, name: &str) -> Value {
    let all = local.json(&["container", "ls", "--all"]);
    all.as_array()
        .into_iter()
        .flatten()
        .find(|container| container["name"] == name)
        .cloned()
        .unwrap_or_default()
}

fn pids(cluster: &Cluster<'_>) -> Vec<Value> {
    let tasks = cluster.json(&["service", "ps", "web"]);
    tasks.as_array().into_iter().flatten().map(|task| task["pid"].clone()).collect()
}

#[test]
fn containers_outlive_a_killed_agent_and_are_adopted() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(1);
    let mut cluster = Cluster::builder(&hosts, dir.path()).registry().network_pool().start();
    let local = cluster.nodes[0].client();
    assert!(cluster.curl("localhost:8080").is_err(), "nothing is published yet");
    cluster.ctl(&create_web("3"));
    let counting = "trap 'i=0; while [ $i -lt 40 ]; do echo line $i; i=$((i+1)); sleep 0.05; done; exit 7' USR1; \
                    echo ready; while :; do sleep 0.1; done";
    let name = cluster.image();
    let id = local.ctl(&["container", "run", "-d", "--name", "counter", &name, "sh", "-c", counting]);
    wait::until("the counter has its trap", SOON, || match local.ctl(&["container", "logs", "counter"]) {
        log if log.is_empty() => Err(log),
        _ => Ok(()),
    });
    let counter = container(&local, "counter")["pid"].to_string().parse().expect("it runs");
    let before = pids(&cluster);

    cluster.nodes[0].kill_agent();
    processes::kill(counter, "USR1");
    wait::closely("the counter ends while no agent runs", SOON, || {
        cluster.curl("localhost:8080/healthz").expect("the service answers without its agent");
        if dev::has_exited(counter) { Ok(()) } else { Err("it runs".to_owned()) }
    });
    cluster.nodes[0].start_agent();
    local.wait_for_success("container ls");
    cluster.nodes[0].wait_for_log("in session");
    cluster.wait_for_nodes(1);
    assert_eq!(pids(&cluster), before, "the tasks are other processes now");
    let exited = wait::until("the counter's end is known", SOON, || {
        let found = container(&local, "counter");
        if found["state"] == "exited" { Ok(found) } else { Err(found.to_string()) }
    });
    assert_eq!(exited["exit_code"], 7, "{exited}");
    let lines: String = (0..40).map(|number| format!("line {number}\n")).collect();
    assert_eq!(local.ctl(&["container", "logs", id.trim()]), format!("ready\n{lines}"));
    assert!(cluster.curl("localhost:8080/healthz").is_ok());
    cluster.ctl(&["service", "scale", "web=5"]);
    cluster.ctl(&["service", "rm", "web"]);
    local.ctl(&["container", "rm", "counter"]);
}

#[test]
fn a_terminal_goes_on_when_the_agent_is_replaced() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(1);
    let mut cluster = Cluster::builder(&hosts, dir.path()).registry().network_pool().start();
    let local = cluster.nodes[0].client();
    let name = cluster.image();
    let mut command = local.command(&["container", "run", "--rm", "-i", "--name", "shell", &name, "sh"]);
    command.stdin(std::process::Stdio::piped()).stdout(std::process::Stdio::piped());
    let mut shell = command.spawn().expect("ctl starts");
    let mut stdin = shell.stdin.take().expect("stdin is piped");
    let screen = Screen::of(&mut shell);
    let mut say = |text: &str| std::io::Write::write_all(&mut stdin, text.as_bytes()).expect("ctl reads");
    say("echo one\n");
    wait::until("the shell answers", SOON, || screen.shows("one\n", 0));
    cluster.nodes[0].kill_agent();
    cluster.nodes[0].start_agent();
    wait::until("ctl is attached again", SOON, || {
        say("echo back\n");
        screen.shows("back\n", 0)
    });
    say("echo two; exit 3\n");
    assert_eq!(shell.wait().expect("ctl ends").code(), Some(3));
    assert_eq!(screen.end().replace("back\n", ""), "one\ntwo\n");
    wait::until("--rm removed it", SOON, || match container(&local, "shell") {
        Value::Null => Ok(()),
        other => Err(other.to_string()),
    });
}

#[test]
fn a_dev_cluster_starts_what_was_killed_again() {
    let host = Host::new("devkill");
    let dir = scratch();
    let mut dev = Dev::start(&host, dir.path(), &[]);
    dev.ctl(&["service", "create", "--name", "web", "--publish", "8080:80", "roadstead/hello"]);
    answers_from(&dev, "localhost:8080", 1);
    let served_by = dev.running("web")[0]["id"].clone();
    // `ctl dev` restarts only a program that has run for five seconds.
    std::thread::sleep(Duration::from_secs(5));
    for (program, argument) in [("agent", "--join"), ("controller", "--listen")] {
        processes::kill(dev.pid_of(program, argument), "KILL");
        let said = dev.wait_for_note(&format!("the {program} ended")).expect("ctl dev notices");
        assert!(said.contains("starting it again"), "{said}");
        answers_from(&dev, "localhost:8080", 1);
    }
    dev.wait_for_nodes(1);
    assert_eq!(dev.running("web")[0]["id"], served_by, "the container was replaced");
    dev.stop();
}
