//! Services that follow their load, sleep, and try updates on canaries: two nodes, and real requests to both routers.

mod autoscale;
mod canary;
mod sleep;

use std::process::{Command, Stdio};

use itest::cluster::Cluster;
use itest::ctl::text;
use itest::host::{Host, Lan};
use itest::programs::Daemon;
use itest::{programs, wait};
use serde_json::Value;

use crate::SOON;

/// The settings of a policy that lets a test see it scale down.
const QUICKLY: &str = "warm-up=1s,scale-down-delay=5s";
const ROUTE: &str = "web.test=80,tls=off";

fn with_cluster(test: impl FnOnce(&mut Cluster<'_>)) {
    let lan = Lan::new();
    let dir = crate::scratch();
    test(&mut Cluster::start(&lan.hosts(2), dir.path()));
}

/// curl on `host`, for a path of [`ROUTE`] at that host's router.
fn curl(host: &Host, path: &str) -> Command {
    let mut curl = host.command("curl");
    curl.args(["-s", "--noproxy", "*", "--max-time", "120", "-H", "Host: web.test"]);
    curl.arg(format!("http://{}{path}", host.address()));
    curl
}

#[track_caller]
fn wait_for_router(host: &Host) {
    wait::until("the router listens", SOON, || {
        let url = format!("http://{}/ping", host.address());
        let output = programs::output(host.command("curl").args(["-fsS", "--noproxy", "*", &url]));
        if output.status.success() { Ok(()) } else { Err(programs::said(&output)) }
    });
}

/// One client for each router, with one request at a time and at most ten a second. `path` ends in a query.
fn start_traffic(cluster: &Cluster<'_>, path: &str) -> Vec<Daemon> {
    let start = |host| {
        let mut curl = curl(host, &format!("{path}&n=[1-10000]"));
        curl.args(["--rate", "10/s"]).stdout(Stdio::null()).spawn().expect("curl starts")
    };
    cluster.nodes.iter().map(|node| Daemon(start(node.host))).collect()
}

/// The command that deploys the stack `app`, whose service `web` has these keys.
fn deploy(cluster: &Cluster<'_>, keys: &str) -> Command {
    let file = format!("name: app\nservices:\n  web: {{ x-route: '{ROUTE},hold-timeout=2m', {keys} }}\n");
    let folder = cluster.root().join("app");
    std::fs::create_dir_all(&folder).expect("/tmp is writable");
    std::fs::write(folder.join("compose.yaml"), file).expect("/tmp is writable");
    let mut command = cluster.command(&["deploy", "-y"]);
    command.current_dir(folder);
    command
}

#[track_caller]
fn inspect(cluster: &Cluster<'_>, service: &str) -> Value {
    cluster.json(&["service", "inspect", service])
}

#[track_caller]
fn refusal(cluster: &Cluster<'_>, line: &str) -> String {
    crate::failure(&cluster.try_ctl(&line.split(' ').collect::<Vec<_>>())).1
}

#[track_caller]
fn wait_for_replicas(cluster: &Cluster<'_>, service: &str, count: u32) {
    wait::until(&format!("{service} runs {count} replicas"), SOON, || match inspect(cluster, service) {
        found if found["replicas"] == count && found["running"] == count => Ok(()),
        _ => Err(cluster.run(&format!("service explain {service}"))),
    });
}

#[track_caller]
fn wait_for_event(cluster: &Cluster<'_>, expected: &str) -> String {
    cluster.wait_for_output("events --cluster --since 1h", expected)
}

/// Of the running tasks, by slot.
#[track_caller]
fn task_ids(cluster: &Cluster<'_>, service: &str) -> Vec<String> {
    cluster.running(service).iter().map(|task| text(task, "id")).collect()
}
