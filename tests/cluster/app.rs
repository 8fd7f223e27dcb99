//! A cluster of several nodes, and a laptop from which the stack `app` is deployed to it.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use itest::cluster::{Cluster, PowerCuts};
use itest::ctl::Ctl;
use itest::disk::Disk;
use itest::host::{Host, Lan};
use itest::{programs, stand_ins, suite, wait};
use serde_json::Value;

/// Only so that a test that has failed ends.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(180);

/// A task with nothing to do, for files that use `<<: *task`.
pub(crate) const TASK: &str = "x-task: &task {image: busybox, command: sleep 9999, init: true}\n";

/// The stack `app`, deployed from a laptop.
pub(crate) struct App<'h> {
    pub(crate) cluster: Cluster<'h>,
    pub(crate) lan: &'h Lan,
    pub(crate) hosts: &'h [Host],
    pub(crate) laptop: Ctl<'h>,
    /// Its folder on the laptop.
    pub(crate) project: PathBuf,
}

pub(crate) fn rounds(under_stress: usize) -> usize {
    suite::setting("ROADSTEAD_ROUNDS", suite::sized(1, under_stress))
}

/// Runs a test on the nodes `n0` and so on, which have busybox.
pub(crate) fn on_nodes(count: usize, test: impl FnOnce(&mut App<'_>)) {
    with_app(crate::scratch().path(), count, PowerCuts::KeepWrites, test);
}

/// As [`on_nodes`], with disks that a power cut takes unsynced writes from.
pub(crate) fn on_disks(count: usize, test: impl FnOnce(&mut App<'_>)) {
    with_app(crate::scratch().path(), count, PowerCuts::LoseUnsyncedWrites, test);
}

/// As [`on_nodes`], with a disk of so many MiB for each node, which the test can fill.
pub(crate) fn on_sized_disks(count: usize, mebibytes: u64, test: impl FnOnce(&mut App<'_>, &[Disk])) {
    let dir = crate::scratch();
    let make = |node| {
        let image = dir.path().join(format!("n{node}.ext4"));
        Disk::make(&image, &dir.path().join(format!("n{node}")), mebibytes)
    };
    let disks: Vec<Disk> = (0..count).map(make).collect();
    with_app(dir.path(), count, PowerCuts::KeepWrites, |app| test(app, &disks));
}

/// As [`on_nodes`], with disks that have reflinks.
pub(crate) fn on_xfs(count: usize, test: impl FnOnce(&mut App<'_>)) {
    let dir = crate::scratch();
    let make = |node| {
        let image = dir.path().join(format!("n{node}.xfs"));
        Disk::make_xfs(&image, &dir.path().join(format!("n{node}")), 4096)
    };
    let _disks: Vec<Disk> = (0..count).map(make).collect();
    with_app(dir.path(), count, PowerCuts::KeepWrites, test);
}

fn with_app(dir: &Path, count: usize, power_cuts: PowerCuts, test: impl FnOnce(&mut App<'_>)) {
    let lan = Lan::new();
    let hosts = lan.hosts(count + 1);
    let laptop = lan.host("laptop");
    let project = dir.join("laptop/app");
    std::fs::create_dir_all(&project).expect("/tmp is writable");
    let cluster = start_cluster(&hosts, dir, power_cuts);
    let laptop = cluster.client(&laptop, &dir.join("laptop"));
    test(&mut App { cluster, lan: &lan, hosts: &hosts, laptop, project });
}

/// The last host has the controller, and the others are nodes with busybox.
fn start_cluster<'h>(hosts: &'h [Host], root: &Path, power_cuts: PowerCuts) -> Cluster<'h> {
    let (nodes, controller) = hosts.split_at(hosts.len() - 1);
    let cluster = Cluster::builder(nodes, root)
        .controllers(controller)
        .agent_flags(&["--plugin-dir", &root.join("plugins").to_string_lossy()])
        .network_pool()
        .power_cuts(power_cuts)
        .start();
    let archive = root.join("busybox.tar.gz");
    std::fs::write(&archive, stand_ins::busybox()).expect("/tmp is writable");
    for node in &cluster.nodes {
        cluster.run(&format!("image import --node {} {} busybox", node.name, archive.display()));
    }
    cluster
}

impl App<'_> {
    /// Loses the controller and all nodes with their disks, and sets up a new cluster on their hosts.
    pub(crate) fn replace_cluster(&mut self) {
        self.cluster.nodes.clear();
        self.cluster.controllers.kill(0, "TERM");
        self.hosts.iter().for_each(|host| self.lan.restart(host));
        self.cluster = start_cluster(self.hosts, &self.root().with_file_name("new"), PowerCuts::KeepWrites);
        std::fs::remove_file(self.root().join("config.json")).expect("the laptop has a context");
        self.laptop = self.cluster.client(self.laptop.host, self.root());
    }

    pub(crate) fn root(&self) -> &Path {
        self.laptop.root()
    }

    /// Puts a node that is off back into the cluster under its name, after deleting this part of its data directory.
    pub(crate) fn join_again(&mut self, node: usize, deleted: &str) {
        let name = self.cluster.nodes[node].name.clone();
        // Restored controllers may not know it.
        programs::output(&mut self.command(&format!("node rm --force --yes {name}")));
        self.start_without(node, deleted);
    }

    /// Starts a node that is off, after deleting this part of its data directory, and gives it busybox.
    pub(crate) fn start_without(&mut self, node: usize, deleted: &str) {
        let name = self.cluster.nodes[node].name.clone();
        std::fs::remove_dir_all(self.cluster.nodes[node].data().join(deleted)).expect("the node had data");
        self.cluster.nodes[node].power_on(self.lan);
        let archive = self.cluster.root().join("busybox.tar.gz");
        self.cluster.wait_for_success(&format!("image import --node {name} {} busybox", archive.display()));
    }

    /// Replaces a node by an empty one of its name.
    pub(crate) fn reinstall(&mut self, node: usize) {
        self.cluster.nodes[node].power_off(self.lan);
        self.join_again(node, "");
    }

    /// Goes back to a file of `ctl cluster backup`, whose passphrase is the project's file `keys`.
    pub(crate) fn restore_controller(&mut self, file: &str) {
        let [file, keys] = [file, "keys"].map(|name| self.project.join(name).display().to_string());
        self.cluster.controllers.restore(&[&file, "--passphrase-file", &keys]);
    }

    /// All that a command prints, which has to succeed.
    #[track_caller]
    pub(crate) fn said(&self, line: &str) -> String {
        let output = programs::output(&mut self.command(line));
        assert!(output.status.success(), "ctl {line}: {}", programs::said(&output));
        programs::said(&output)
    }

    pub(crate) fn write(&self, file: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.project.join(file), content).expect("/tmp is writable");
    }

    /// `ctl` on the laptop; its words are separated by spaces.
    pub(crate) fn command(&self, line: &str) -> Command {
        let mut command = self.laptop.command(&line.split(' ').collect::<Vec<_>>());
        command.current_dir(&self.project);
        command
    }

    #[track_caller]
    pub(crate) fn ctl(&self, line: &str) -> String {
        programs::succeed(&mut self.command(line))
    }

    #[track_caller]
    pub(crate) fn refused(&self, line: &str, text: &str) {
        let (_, said) = crate::failure(&programs::output(&mut self.command(line)));
        assert!(said.contains(text), "ctl {line}: {said}");
    }

    /// Runs a script in a task, or in a container with `--node NODE NAME`.
    #[track_caller]
    pub(crate) fn sh(&self, task: &str, script: &str) -> String {
        programs::succeed(self.command(&format!("exec {task} sh -ec")).arg(script))
    }

    /// Runs a script on a volume, in `/data` of a new container.
    #[track_caller]
    pub(crate) fn on_volume(&self, node: &str, volume: &str, script: &str) -> String {
        programs::succeed(
            self.command(&format!("run --rm --node {node} -v {volume}:/data -w /data busybox sh -ec"))
                .arg(script),
        )
    }

    #[track_caller]
    pub(crate) fn deploy(&self, file: &str) {
        self.write("compose.yaml", format!("{TASK}{file}"));
        self.ctl("deploy --yes");
    }

    /// Its row in `volume ls`, also while a node is down.
    pub(crate) fn volume(&self, name: &str) -> Value {
        let listed = programs::output(&mut self.command("volume ls --output json"));
        let rows: Vec<Value> = serde_json::from_slice(&listed.stdout).unwrap_or_default();
        rows.into_iter().find(|row| row["name"] == name).unwrap_or_default()
    }

    #[track_caller]
    pub(crate) fn wait_for(&self, name: &str, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
        wait::until(what, TIMEOUT, || {
            let row = self.volume(name);
            if holds(&row) { Ok(row) } else { Err(row.to_string()) }
        })
    }

    /// The number of the node that has a volume.
    #[track_caller]
    pub(crate) fn holder(&self, name: &str) -> usize {
        let row = self.wait_for(name, "it is listed", Value::is_object);
        self.cluster
            .nodes
            .iter()
            .position(|node| row["node"] == node.name)
            .expect("it is on one of the nodes")
    }

    /// The node on which the one task of a service runs, once it does.
    #[track_caller]
    pub(crate) fn runs_on(&self, service: &str) -> String {
        wait::until(&format!("{service} runs"), TIMEOUT, || {
            let tasks = self.cluster.json(&["service", "ps", service]);
            let mut all = tasks.as_array().into_iter().flatten();
            let task = all.find(|task| task["state"] == "running" && task["desired_state"] == "running");
            task.and_then(|task| task["node"].as_str()).map(str::to_owned).ok_or_else(|| tasks.to_string())
        })
    }
}
