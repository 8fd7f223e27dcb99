//! Hosts that form a cluster by `ctl cluster init` and `join` alone, and what the tests of their network ask of them.

use std::ops::Deref;
use std::path::Path;
use std::process::Output;
use std::time::Instant;

use itest::ctl::{Ctl, words};
use itest::host::Host;
use itest::solo::Solo;
use itest::{programs, stand_ins, wait};
use serde_json::Value;

use crate::SOON;

/// What the file `/big` of `web` consists of.
pub(super) const MARKER: &str = "nobody-may-read-this";

/// The nodes `n0`, `n1` and so on; `n0` is the manager.
pub(super) struct Fleet<'h> {
    pub(super) nodes: Vec<Solo<'h>>,
    admin: Ctl<'h>,
}

impl<'h> Deref for Fleet<'h> {
    type Target = Ctl<'h>;

    fn deref(&self) -> &Ctl<'h> {
        &self.admin
    }
}

impl<'h> Fleet<'h> {
    /// Only `n0` is in the cluster so far.
    pub(super) fn found(hosts: impl IntoIterator<Item = &'h Host>, root: &Path) -> Self {
        let start = |(number, host)| {
            Solo::start_with(host, &root.join(format!("n{number}")), &["--name", &format!("n{number}")])
        };
        let nodes: Vec<Solo<'h>> = hosts.into_iter().enumerate().map(start).collect();
        nodes[0].run("cluster init");
        let admin = Ctl::new(nodes[0].host, nodes[0].root());
        // What heals is then the network, not the scheduler.
        admin.run("cluster update --lost-after 300s");
        Self { nodes, admin }
    }

    pub(super) fn start(hosts: impl IntoIterator<Item = &'h Host>, root: &Path) -> Self {
        let fleet = Self::found(hosts, root);
        (1..fleet.nodes.len()).for_each(|node| fleet.join(node));
        fleet
    }

    pub(super) fn try_join(&self, node: usize) -> Output {
        self.nodes[node].try_ctl(&[
            "cluster",
            "join",
            "--token",
            self.run("cluster token").trim(),
            self.host.address(),
        ])
    }

    #[track_caller]
    pub(super) fn join(&self, node: usize) {
        let joined = self.try_join(node);
        assert!(joined.status.success(), "n{node}: {}", programs::said(&joined));
    }
}

/// Runs `web` on every node, from an image that only `source` had. `/` is the node's name, and `/big` has 1 MB.
#[track_caller]
pub(super) fn serve(cluster: &Ctl<'_>, source: usize, flags: &str) {
    let archive = cluster.root().join("busybox.tar.gz");
    std::fs::write(&archive, stand_ins::busybox()).expect("/tmp is writable");
    cluster.run(&format!("image import --node n{source} {} busybox", archive.display()));
    let image = cluster.run(&format!("image distribute --node n{source} busybox"));
    let script =
        format!("cd /tmp; hostname | tee index.html; yes {MARKER} | head -c 1000000 >big; exec httpd -f");
    let create = format!(
        "service create --name web --mode global --init --hostname {{{{.Node.Hostname}}}} {flags} {image} sh -c"
    );
    cluster.ctl(&[words(&create), vec![&script]].concat());
}

/// Runs a script in the task of `web` on a node.
pub(super) fn in_task(cluster: &Ctl<'_>, node: usize, script: &str) -> Result<String, String> {
    let tasks = cluster.try_running("web")?;
    let task = tasks.iter().find(|task| task["node"] == format!("n{node}")).ok_or("it has no task")?;
    let output = cluster.inside(task, &["sh", "-ec", script]);
    if output.status.success() { Ok(programs::said(&output)) } else { Err(programs::said(&output)) }
}

/// Waits until the task on each of these nodes has fetched 1 MB from each.
#[track_caller]
pub(super) fn all_paths_carry(cluster: &Ctl<'_>, nodes: &[usize]) {
    let script: String = nodes
        .iter()
        .map(|to| format!("echo n{to}; [ $(timeout 20 wget -qO- http://n{to}/big | wc -c) = 1000000 ];"))
        .collect();
    for from in nodes {
        wait::until(&format!("n{from} fetches from all"), SOON, || in_task(cluster, *from, &script));
    }
}

/// Causes a fault, and prints for how long one task then did not reach another.
#[track_caller]
pub(super) fn recovers(cluster: &Ctl<'_>, from: usize, to: usize, what: &str, fault: impl FnOnce()) {
    let tasks = cluster.running("web");
    let on = |node| tasks.iter().find(|task| task["node"] == format!("n{node}")).expect("one on each node");
    let line = format!(
        "--net=/proc/{}/ns/net curl -sSf --connect-timeout 0.5 -m 5 {}",
        on(from)["pid"],
        itest::ctl::text(on(to), "address")
    );
    fault();
    let began = Instant::now();
    wait::closely(what, SOON, || programs::outcome(std::process::Command::new("nsenter").args(words(&line))));
    eprintln!("{what}: traffic is back after {:.1?}", began.elapsed());
}

/// Waits until `ctl node inspect` shows such a path, and returns it.
#[track_caller]
pub(super) fn path(cluster: &Ctl<'_>, from: usize, to: usize, holds: impl Fn(&Value) -> bool) -> Value {
    wait::until(&format!("the path from n{from} to n{to}"), SOON, || {
        let paths = cluster.try_json(&["node", "inspect", &format!("n{from}")])?[0]["paths"].take();
        let found = paths
            .as_array()
            .into_iter()
            .flatten()
            .find(|path| path["node"] == format!("n{to}") && holds(path));
        found.cloned().ok_or_else(|| paths.to_string())
    })
}
