//! Images that were built on one machine reach the nodes from there and from each other. No registry runs.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Child;

use itest::host::{Host, Lan};
use itest::solo::Solo;
use itest::{dev, image, programs, wait};
use serde_json::{Value, json};

use crate::net::hosts::text;
use crate::two_nodes::{Controller, agent_with};
use crate::{SOON, failure, scratch};

/// Bytes that a changed file costs at most, with manifest and configuration; busybox is far larger.
const SMALL: u64 = 16 << 10;

/// A controller on a host of its own, and nodes that come and go.
struct Rig<'h> {
    controller: Controller<'h>,
    front: &'h Host,
    root: &'h Path,
    agents: BTreeMap<String, Child>,
}

impl<'h> Rig<'h> {
    fn start(front: &'h Host, root: &'h Path) -> Self {
        let controller = Controller::start(front, root, &format!("{}:7443", front.address()));
        let context = root.join("context");
        std::fs::create_dir(&context).expect("the test's directory is writable");
        std::fs::write(context.join("root.tar"), image::busybox(&[]).layer).expect("it is writable");
        let steps =
            "FROM scratch\nADD root.tar /\nCOPY version /\nSTOPSIGNAL KILL\nCMD [\"sleep\", \"1000\"]\n";
        std::fs::write(context.join("Dockerfile"), steps).expect("it is writable");
        Self { controller, front, root, agents: BTreeMap::new() }
    }

    fn join(&mut self, host: &Host, name: &str) {
        let controller = format!("{}:7443", self.front.address());
        let listen = format!("{}:7444", host.address());
        let agent = agent_with(host, self.root, name, &controller, &listen, &["--network-pool", "0"]);
        self.agents.insert(name.to_owned(), agent);
        self.wait_for(name, "ready");
    }

    fn lose(&mut self, name: &str) {
        let mut agent = self.agents.remove(name).expect("it has joined");
        drop(agent.stdin.take());
        agent.wait().expect("it was our child");
        self.wait_for(name, "down");
    }

    fn wait_for(&self, name: &str, status: &str) {
        wait::until(&format!("node {name} is {status}"), SOON, || {
            let nodes = self.controller.json(&["node", "ls"]);
            let is_it = |node: &Value| node["name"] == name && node["status"] == status;
            if nodes.as_array().into_iter().flatten().any(is_it) { Ok(()) } else { Err(nodes.to_string()) }
        });
    }

    /// Builds `shop-web` on the agent that the flags in `on` lead to.
    fn build(&self, on: &[&str], version: &str) {
        let context = self.root.join("context");
        std::fs::write(context.join("version"), version).expect("it is writable");
        self.controller
            .ctl(&[&["image", "build", "-t", "shop-web", &context.to_string_lossy()], on].concat());
    }

    fn distribute(&self, on: &[&str]) -> Value {
        self.controller.json(&[&["image", "distribute", "shop-web"], on].concat())
    }

    /// Waits until `web` runs on these nodes, and reads this version in each of its containers.
    #[track_caller]
    fn runs(&self, nodes: &[&str], version: &str) {
        let tasks = wait::until(&format!("web runs on {nodes:?}"), SOON, || {
            let all = self.controller.json(&["service", "ps", "web"]);
            let runs = |task: &&Value| task["state"] == "running" && task["desired_state"] == "running";
            let mut tasks: Vec<_> = all.as_array().into_iter().flatten().filter(runs).cloned().collect();
            tasks.sort_by_key(|task| text(task, "node"));
            let is_so = tasks.iter().map(|task| text(task, "node")).eq(nodes.iter().copied());
            if is_so { Ok(tasks) } else { Err(all.to_string()) }
        });
        for task in tasks {
            let node = text(&task, "node");
            let id = text(&task, "id");
            let read = self.controller.ctl(&["container", "exec", "--node", &node, &id, "cat", "/version"]);
            assert_eq!(read.trim(), version, "on {node}");
        }
    }

    /// What the tasks of a service say whose image no node gives.
    #[track_caller]
    fn rejection(&self, service: &str, image: &str, node: &str) -> String {
        let constraint = format!("node.hostname=={node}");
        self.controller.ctl(&[
            "service",
            "create",
            "-d",
            "--name",
            service,
            "--constraint",
            &constraint,
            image,
        ]);
        let error = wait::until("a task is rejected", SOON, || {
            let all = self.controller.json(&["service", "ps", service]);
            let rejected = all.as_array().into_iter().flatten().find(|task| task["state"] == "rejected");
            rejected.map(|task| text(task, "error")).ok_or_else(|| all.to_string())
        });
        self.controller.ctl(&["service", "rm", service]);
        error
    }

    fn has_copy(&self, node: &str) -> bool {
        self.controller
            .ctl(&["image", "ls", "--no-trunc", "--node", node])
            .contains("cluster.invalid/shop-web")
    }
}

impl Drop for Rig<'_> {
    fn drop(&mut self) {
        self.agents.values_mut().for_each(|agent| drop(agent.stdin.take()));
        self.agents.values_mut().for_each(|agent| drop(agent.wait()));
    }
}

/// For each node that keeps the image: its name, the bytes from `ctl`, and those from other nodes.
fn moved(sent: &Value) -> Vec<(String, u64, u64)> {
    let bytes = |node: &Value, field: &str| node[field].as_u64().expect("a number");
    let nodes = sent["nodes"].as_array().into_iter().flatten();
    nodes.map(|node| (text(node, "node"), bytes(node, "sent_bytes"), bytes(node, "peer_bytes"))).collect()
}

#[test]
fn an_image_built_on_one_node_runs_on_all_and_outlives_that_node() {
    let lan = Lan::new();
    let dir = scratch();
    let front = lan.host("front");
    let hosts = [(); 4].map(|()| lan.host("node"));
    let mut rig = Rig::start(&front, dir.path());
    (0..3).for_each(|number| rig.join(&hosts[number], &format!("n{number}")));
    let builder = ["--node", "n1"];
    // These images are indexes with an attestation; those of the other test are plain manifests.
    let attested = ["--node", "n1", "--provenance", "true"];
    rig.build(&attested, "one");
    let id = text(&rig.controller.json(&["image", "inspect", "--node", "n1", "shop-web"])[0], "id");
    let first = format!("cluster.invalid/shop-web@{id}");
    let error = rig.rejection("early", &first, "n2");
    assert!(error.contains(&format!("no reachable node has image {first}")), "not shared unasked: {error}");

    let sent = rig.distribute(&builder);
    let whole = moved(&sent)[1].2;
    assert!(whole > 10 * SMALL, "{sent}");
    assert_eq!(sent["reference"], first);
    assert_eq!(moved(&sent), [("n1".into(), 0, 0), ("n0".into(), 0, whole)]);
    rig.controller.ctl(&["service", "create", "--name", "web", "--replicas", "3", &first]);
    rig.runs(&["n0", "n1", "n2"], "one");

    rig.build(&attested, "two");
    let sent = rig.distribute(&builder);
    assert!((1..SMALL).contains(&moved(&sent)[1].2), "only the changed layer travels: {sent}");
    rig.controller.ctl(&["service", "update", "--image", &text(&sent, "reference"), "web"]);
    rig.runs(&["n0", "n1", "n2"], "two");

    // The task of the builder's node moves to one that joined after the image was distributed.
    rig.join(&hosts[3], "n3");
    rig.lose("n1");
    rig.runs(&["n0", "n2", "n3"], "two");
    // No task runs the first version any more, and n3 never had it.
    rig.controller.ctl(&["service", "rollback", "web"]);
    rig.runs(&["n0", "n2", "n3"], "one");

    let (_, said) = failure(&rig.controller.attempt(&["image", "rm", "--cluster", &first]));
    assert!(said.contains("is used by web."), "{said}");
    rig.controller.ctl(&["service", "rm", "web"]);
    wait::until("no node has a copy", SOON, || {
        let said = programs::said(&rig.controller.attempt(&["image", "rm", "--cluster", "shop-web"]));
        if ["n0", "n2", "n3"].iter().any(|node| rig.has_copy(node)) { Err(said) } else { Ok(()) }
    });
    let error = rig.rejection("late", &first, "n2");
    assert!(error.contains("distribute it again"), "{error}");
}

#[test]
fn a_machine_outside_the_cluster_sends_each_layer_once() {
    let lan = Lan::new();
    let dir = scratch();
    let own = scratch();
    let front = lan.host("front");
    let hosts = [(); 3].map(|()| lan.host("node"));
    let mut rig = Rig::start(&front, dir.path());
    let mut laptop = Solo::start(&front, own.path());
    let socket = own.path().join("data/run/agent.sock").display().to_string();
    let here = ["--agent-socket", socket.as_str()];
    rig.build(&here, "one");
    let (code, said) =
        failure(&rig.controller.attempt(&[&["image", "distribute", "shop-web"], &here[..]].concat()));
    assert_eq!((code, said.contains("no node of the cluster is ready")), (5, true), "{said}");
    (0..3).for_each(|number| rig.join(&hosts[number], &format!("n{number}")));

    let first = rig.distribute(&here);
    let whole = moved(&first)[0].1;
    assert!(whole > 10 * SMALL, "{first}");
    assert_eq!(moved(&first), [("n0".into(), whole, 0), ("n1".into(), 0, whole)]);
    assert!(!rig.has_copy("n2"));
    rig.build(&here, "one");
    let again = rig.distribute(&here);
    assert_eq!(again["reference"], first["reference"], "an unchanged context gives the same digest");
    assert_eq!(again["nodes"][0], json!({"node": "n0", "sent_bytes": 0, "peer_bytes": 0}));
    rig.build(&here, "two");
    let second = rig.distribute(&here);
    assert!((1..SMALL).contains(&moved(&second)[0].1), "only the changed layer travels: {second}");

    check_roles(&rig, &here);
    let (_, said) = laptop.refused(&["image", "pull", "cluster.invalid/shop-web:1"]);
    assert!(said.contains("cluster.invalid is not a registry"), "{said}");

    laptop.stop();
    rig.lose("n0");
    check_damage(&rig, &text(&second, "reference"));
    check_upkeep(&rig, &text(&first, "reference"), &text(&second, "reference"));
    rig.controller.ctl(&["service", "scale", "web=2"]);
    rig.runs(&["n1", "n2"], "two");
    rig.controller.ctl(&["service", "rm", "web"]);
}

/// Only n1 has the two images, and no task runs. They are copied to n2 and survive a prune while `web` can return to them.
fn check_upkeep(rig: &Rig<'_>, first: &str, second: &str) {
    let wait_until_on_both = |image: &str, is_wanted: bool| {
        for node in ["n1", "n2"] {
            wait::until(&format!("{node} has {image}: {is_wanted}"), SOON, || {
                let found = rig.controller.attempt(&["image", "inspect", "--node", node, image]);
                if found.status.success() == is_wanted { Ok(()) } else { Err(programs::said(&found)) }
            });
        }
    };
    rig.controller.ctl(&["service", "create", "--name", "web", "--replicas", "0", first]);
    rig.controller.ctl(&["service", "update", "--image", second, "web"]);
    wait_until_on_both(first, true);
    wait_until_on_both(second, true);
    let pruned = rig.controller.json(&["image", "prune", "--all", "--force", "--node", "n2"]);
    assert!(!pruned.to_string().contains("shop-web"), "{pruned}");
    for revision in 0..9 {
        rig.controller.ctl(&["service", "update", "-d", "--env-add", &format!("REVISION={revision}"), "web"]);
    }
    let third = format!("cluster.invalid/shop-web@sha256:{:064}", 3);
    rig.controller.ctl(&["service", "update", "--image", &third, "web"]);
    wait_until_on_both(first, false);
    rig.controller.ctl(&["service", "rollback", "web"]);
}

/// An operator may distribute images, a viewer may not.
fn check_roles(rig: &Rig<'_>, here: &[&str]) {
    for (role, may) in [("viewer", false), ("operator", true)] {
        let bundle = rig.root.join(role).display().to_string();
        rig.controller.ctl(&["user", "create", role, "--role", role, "--out", &bundle]);
        let mut distribute =
            dev::ctl(rig.front, rig.root, &[&["image", "distribute", "shop-web"], here].concat());
        let output = programs::output(distribute.env("ROADSTEAD_CONFIG", format!("{bundle}/config.json")));
        assert_eq!(output.status.code(), Some(if may { 0 } else { 8 }), "{}", programs::said(&output));
    }
}

/// Damages the only copy of the largest layer, on n1, and repairs it once n2 has refused it.
fn check_damage(rig: &Rig<'_>, image: &str) {
    let blobs = std::fs::read_dir(rig.root.join("n1/data/content/blobs/sha256")).expect("n1 keeps the image");
    let layer = blobs.flatten().max_by_key(|blob| blob.metadata().map_or(0, |found| found.len()));
    let layer = layer.expect("it has layers").path();
    let mut bytes = std::fs::read(&layer).expect("it is readable");
    let mut flip = || {
        bytes[4] ^= 1;
        std::fs::write(&layer, &bytes).expect("root may");
    };
    flip();
    let error = rig.rejection("damaged", image, "n2");
    assert!(error.contains("is corrupt"), "{error}");
    flip();
}
