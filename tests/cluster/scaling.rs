//! Services that follow their load, sleep, and try updates on canaries: two nodes, and real requests to both routers.

mod autoscale;
mod canary;
mod sleep;

use std::path::Path;
use std::process::{Child, Command, Stdio};

use itest::host::{Host, Lan};
use itest::{dev, programs, wait};
use serde_json::Value;

use crate::SOON;
use crate::net::hosts::{Cluster, text};

/// The settings of a policy that lets a test see it scale down.
const QUICKLY: &str = "warm-up=1s,scale-down-delay=5s";
const ROUTE: &str = "web.test=80,tls=off";

struct Site<'h> {
    cluster: Cluster<'h>,
    hosts: &'h [Host],
    root: &'h Path,
}

fn with_site(test: impl FnOnce(&mut Site<'_>)) {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts: Vec<Host> = (0..2).map(|number| lan.host(&format!("n{number}"))).collect();
    let mut site = Site { cluster: Cluster::start(&hosts, dir.path()), hosts: &hosts, root: dir.path() };
    site.cluster.extend_timeouts();
    test(&mut site);
    site.cluster.end();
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

/// Clients that send requests until this is dropped.
struct Traffic(Vec<Child>);

impl Drop for Traffic {
    fn drop(&mut self) {
        for client in &mut self.0 {
            let _ = client.kill();
            let _ = client.wait();
        }
    }
}

impl Site<'_> {
    /// One client for each router, with one request at a time and at most ten a second. `path` ends in a query.
    fn traffic(&self, path: &str) -> Traffic {
        let start = |host| {
            let mut curl = curl(host, &format!("{path}&n=[1-10000]"));
            curl.args(["--rate", "10/s"]).stdout(Stdio::null()).spawn().expect("curl starts")
        };
        Traffic(self.hosts.iter().map(start).collect())
    }

    /// The command that deploys the stack `app`, whose service `web` has these keys.
    fn deploy(&self, keys: &str) -> Command {
        let file = format!("name: app\nservices:\n  web: {{ x-route: '{ROUTE},hold-timeout=2m', {keys} }}\n");
        let folder = self.root.join("app");
        std::fs::create_dir_all(&folder).expect("/tmp is writable");
        std::fs::write(folder.join("compose.yaml"), file).expect("/tmp is writable");
        let mut command = dev::ctl(&self.hosts[0], self.root, &["deploy", "-y"]);
        command.current_dir(folder);
        command
    }

    #[track_caller]
    fn inspect(&self, service: &str) -> Value {
        self.cluster.controller.json(&["service", "inspect", service])
    }

    #[track_caller]
    fn refusal(&self, line: &str) -> String {
        crate::failure(&self.cluster.attempt(&line.split(' ').collect::<Vec<_>>())).1
    }

    #[track_caller]
    fn wait_for_replicas(&self, service: &str, count: u32) {
        wait::until(&format!("{service} runs {count} replicas"), SOON, || match self.inspect(service) {
            found if found["replicas"] == count && found["running"] == count => Ok(()),
            _ => Err(self.cluster.run(&format!("service explain {service}"))),
        });
    }

    /// Waits until `ctl` with these words prints `expected`, and returns all that it printed.
    #[track_caller]
    fn wait_for_output(&self, line: &str, expected: &str) -> String {
        wait::until(&format!("ctl {line} says {expected}"), SOON, || {
            let said = programs::said(&self.cluster.attempt(&line.split(' ').collect::<Vec<_>>()));
            if said.contains(expected) { Ok(said) } else { Err(said) }
        })
    }

    #[track_caller]
    fn wait_for_event(&self, expected: &str) -> String {
        self.wait_for_output("events --cluster --since 1h", expected)
    }

    /// Of the running tasks, by slot.
    #[track_caller]
    fn task_ids(&self, service: &str) -> Vec<String> {
        self.cluster.tasks(service).iter().map(|task| text(task, "id")).collect()
    }
}
