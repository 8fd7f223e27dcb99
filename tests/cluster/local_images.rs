//! Images that were built on one machine reach the nodes from there and from each other. No registry runs.

use std::path::Path;

use itest::cluster::Cluster;
use itest::ctl::text;
use itest::host::{Host, Lan};
use itest::solo::Solo;
use itest::{image, programs, wait};
use serde_json::{Value, json};

use crate::{SOON, failure, scratch};

/// Bytes that a changed file costs at most, with manifest and configuration; busybox is far larger.
const SMALL: u64 = 16 << 10;

/// A controller without nodes, and the build context of `shop-web`.
fn start<'h>(front: &'h [Host], root: &Path) -> Cluster<'h> {
    let context = root.join("context");
    std::fs::create_dir(&context).expect("the test's directory is writable");
    std::fs::write(context.join("root.tar"), image::busybox(&[]).layer).expect("it is writable");
    let steps = "FROM scratch\nADD root.tar /\nCOPY version /\nSTOPSIGNAL KILL\nCMD [\"sleep\", \"1000\"]\n";
    std::fs::write(context.join("Dockerfile"), steps).expect("it is writable");
    Cluster::builder(&[], root).controllers(front).loses_nodes().start()
}

fn join<'h>(cluster: &mut Cluster<'h>, hosts: &'h [Host]) {
    for host in hosts {
        cluster.add_node(host, &[]);
        cluster.wait_for_nodes(cluster.nodes.len());
    }
}

fn lose(cluster: &mut Cluster<'_>, node: usize) {
    cluster.nodes[node].stop();
    cluster.wait_for_nodes(cluster.nodes.len() - 1);
}

/// Builds `shop-web` on the agent that the flags in `on` lead to.
fn build(cluster: &Cluster<'_>, on: &[&str], version: &str) {
    let context = cluster.root().join("context");
    std::fs::write(context.join("version"), version).expect("it is writable");
    cluster.ctl(&[&["image", "build", "-t", "shop-web", &context.to_string_lossy()], on].concat());
}

fn distribute(cluster: &Cluster<'_>, on: &[&str]) -> Value {
    cluster.json(&[&["image", "distribute", "shop-web"], on].concat())
}

/// Waits until `web` runs on these nodes, and reads this version in each of its containers.
#[track_caller]
fn runs(cluster: &Cluster<'_>, nodes: &[&str], version: &str) {
    let tasks = wait::until(&format!("web runs on {nodes:?}"), SOON, || {
        let all = cluster.json(&["service", "ps", "web"]);
        let runs = |task: &&Value| task["state"] == "running" && task["desired_state"] == "running";
        let mut tasks: Vec<_> = all.as_array().into_iter().flatten().filter(runs).cloned().collect();
        tasks.sort_by_key(|task| text(task, "node"));
        let is_so = tasks.iter().map(|task| text(task, "node")).eq(nodes.iter().copied());
        if is_so { Ok(tasks) } else { Err(all.to_string()) }
    });
    for task in tasks {
        let node = text(&task, "node");
        let id = text(&task, "id");
        let read = cluster.ctl(&["container", "exec", "--node", &node, &id, "cat", "/version"]);
        assert_eq!(read.trim(), version, "on {node}");
    }
}

/// What the tasks of a service say whose image no node gives.
#[track_caller]
fn rejection(cluster: &Cluster<'_>, service: &str, image: &str, node: &str) -> String {
    let constraint = format!("node.hostname=={node}");
    cluster.ctl(&["service", "create", "-d", "--name", service, "--constraint", &constraint, image]);
    let error = wait::until("a task is rejected", SOON, || {
        let all = cluster.json(&["service", "ps", service]);
        let rejected = all.as_array().into_iter().flatten().find(|task| task["state"] == "rejected");
        rejected.map(|task| text(task, "error")).ok_or_else(|| all.to_string())
    });
    cluster.ctl(&["service", "rm", service]);
    error
}

fn has_copy(cluster: &Cluster<'_>, node: &str) -> bool {
    cluster.ctl(&["image", "ls", "--no-trunc", "--node", node]).contains("cluster.invalid/shop-web")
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
    let front = [lan.host("front")];
    let hosts = [(); 4].map(|()| lan.host("node"));
    let mut cluster = start(&front, dir.path());
    join(&mut cluster, &hosts[..3]);
    let builder = ["--node", "n1"];
    // These images are indexes with an attestation; those of the other test are plain manifests.
    let attested = ["--node", "n1", "--provenance", "true"];
    build(&cluster, &attested, "one");
    let id = text(&cluster.json(&["image", "inspect", "--node", "n1", "shop-web"])[0], "id");
    let first = format!("cluster.invalid/shop-web@{id}");
    let error = rejection(&cluster, "early", &first, "n2");
    assert!(error.contains(&format!("no reachable node has image {first}")), "not shared unasked: {error}");

    let sent = distribute(&cluster, &builder);
    let whole = moved(&sent)[1].2;
    assert!(whole > 10 * SMALL, "{sent}");
    assert_eq!(sent["reference"], first);
    assert_eq!(moved(&sent), [("n1".into(), 0, 0), ("n0".into(), 0, whole)]);
    cluster.ctl(&["service", "create", "--name", "web", "--replicas", "3", &first]);
    runs(&cluster, &["n0", "n1", "n2"], "one");
    assert!(cluster.run("service ps web").contains(" shop-web@"));
    assert_eq!(cluster.run("service ls --filter name=web --format {{.Image}}").trim(), first);

    build(&cluster, &attested, "two");
    let sent = distribute(&cluster, &builder);
    assert!((1..SMALL).contains(&moved(&sent)[1].2), "only the changed layer travels: {sent}");
    cluster.ctl(&["service", "update", "--image", &text(&sent, "reference"), "web"]);
    runs(&cluster, &["n0", "n1", "n2"], "two");

    // The task of the builder's node moves to one that joined after the image was distributed.
    join(&mut cluster, &hosts[3..]);
    lose(&mut cluster, 1);
    runs(&cluster, &["n0", "n2", "n3"], "two");
    // No task runs the first version any more, and n3 never had it.
    cluster.ctl(&["service", "rollback", "web"]);
    runs(&cluster, &["n0", "n2", "n3"], "one");

    let (_, said) = failure(&cluster.try_ctl(&["image", "rm", "--cluster", &first]));
    assert!(said.contains("is used by web."), "{said}");
    cluster.ctl(&["service", "rm", "web"]);
    wait::until("no node has a copy", SOON, || {
        let said = programs::said(&cluster.try_ctl(&["image", "rm", "--cluster", "shop-web"]));
        if ["n0", "n2", "n3"].iter().any(|node| has_copy(&cluster, node)) { Err(said) } else { Ok(()) }
    });
    let error = rejection(&cluster, "late", &first, "n2");
    assert!(error.contains("distribute it again"), "{error}");
}

#[test]
fn a_machine_outside_the_cluster_sends_each_layer_once() {
    let lan = Lan::new();
    let dir = scratch();
    let own = scratch();
    let front = [lan.host("front")];
    let hosts = [(); 3].map(|()| lan.host("node"));
    let mut cluster = start(&front, dir.path());
    let mut laptop = Solo::start(&front[0], own.path());
    let socket = own.path().join("data/run/agent.sock").display().to_string();
    let here = ["--agent-socket", socket.as_str()];
    build(&cluster, &here, "one");
    let (code, said) = failure(&cluster.try_ctl(&[&["image", "distribute", "shop-web"], &here[..]].concat()));
    assert_eq!((code, said.contains("no node of the cluster is ready")), (5, true), "{said}");
    join(&mut cluster, &hosts[..3]);

    let first = distribute(&cluster, &here);
    let whole = moved(&first)[0].1;
    assert!(whole > 10 * SMALL, "{first}");
    assert_eq!(moved(&first), [("n0".into(), whole, 0), ("n1".into(), 0, whole)]);
    assert!(!has_copy(&cluster, "n2"));
    build(&cluster, &here, "one");
    let again = distribute(&cluster, &here);
    assert_eq!(again["reference"], first["reference"], "an unchanged context gives the same digest");
    assert_eq!(again["nodes"][0], json!({"node": "n0", "sent_bytes": 0, "peer_bytes": 0}));
    build(&cluster, &here, "two");
    let second = distribute(&cluster, &here);
    assert!((1..SMALL).contains(&moved(&second)[0].1), "only the changed layer travels: {second}");

    check_roles(&cluster, &here);
    let (_, said) = laptop.refused(&["image", "pull", "cluster.invalid/shop-web:1"]);
    assert!(said.contains("cluster.invalid is not a registry"), "{said}");

    laptop.stop();
    lose(&mut cluster, 0);
    check_damage(&cluster, &text(&second, "reference"));
    check_upkeep(&cluster, &text(&first, "reference"), &text(&second, "reference"));
    cluster.ctl(&["service", "scale", "web=2"]);
    runs(&cluster, &["n1", "n2"], "two");
    cluster.ctl(&["service", "rm", "web"]);
}

/// Only n1 has the two images, and no task runs. They are copied to n2 and survive a prune while `web` can return to them.
fn check_upkeep(cluster: &Cluster<'_>, first: &str, second: &str) {
    let wait_until_on_both = |image: &str, is_wanted: bool| {
        for node in ["n1", "n2"] {
            wait::until(&format!("{node} has {image}: {is_wanted}"), SOON, || {
                let found = cluster.try_ctl(&["image", "inspect", "--node", node, image]);
                if found.status.success() == is_wanted { Ok(()) } else { Err(programs::said(&found)) }
            });
        }
    };
    cluster.ctl(&["service", "create", "--name", "web", "--replicas", "0", first]);
    cluster.ctl(&["service", "update", "--image", second, "web"]);
    wait_until_on_both(first, true);
    wait_until_on_both(second, true);
    let pruned = cluster.json(&["image", "prune", "--all", "--force", "--node", "n2"]);
    assert!(!pruned.to_string().contains("shop-web"), "{pruned}");
    for revision in 0..9 {
        cluster.ctl(&["service", "update", "-d", "--env-add", &format!("REVISION={revision}"), "web"]);
    }
    let third = format!("cluster.invalid/shop-web@sha256:{:064}", 3);
    cluster.ctl(&["service", "update", "--image", &third, "web"]);
    wait_until_on_both(first, false);
    cluster.ctl(&["service", "rollback", "web"]);
}

/// An operator may distribute images, a viewer may not.
fn check_roles(cluster: &Cluster<'_>, here: &[&str]) {
    for (role, may) in [("viewer", false), ("operator", true)] {
        let bundle = cluster.root().join(role).display().to_string();
        cluster.ctl(&["user", "create", role, "--role", role, "--out", &bundle]);
        let mut distribute = cluster.command(&[&["image", "distribute", "shop-web"], here].concat());
        let output = programs::output(distribute.env("ROADSTEAD_CONFIG", format!("{bundle}/config.json")));
        assert_eq!(output.status.code(), Some(if may { 0 } else { 8 }), "{}", programs::said(&output));
    }
}

/// Damages the only copy of the largest layer, on n1, and repairs it once n2 has refused it.
fn check_damage(cluster: &Cluster<'_>, image: &str) {
    let blobs =
        std::fs::read_dir(cluster.root().join("n1/data/content/blobs/sha256")).expect("n1 keeps the image");
    let layer = blobs.flatten().max_by_key(|blob| blob.metadata().map_or(0, |found| found.len()));
    let layer = layer.expect("it has layers").path();
    let mut bytes = std::fs::read(&layer).expect("it is readable");
    let mut flip = || {
        bytes[4] ^= 1;
        std::fs::write(&layer, &bytes).expect("root may");
    };
    flip();
    let error = rejection(cluster, "damaged", image, "n2");
    assert!(error.contains("is corrupt"), "{error}");
    flip();
}
