//! Cluster volumes, on three nodes and from a machine without an agent: moves, copies, failovers, backups and plugins.
//! `ROADSTEAD_ROUNDS` repeats the moves and the power cuts so often.

mod backups;
mod containers;
mod failover;
mod moves;
mod plugins;
mod snapshots;
mod sweep;
mod writer;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use itest::host::{Host, Lan};
use itest::{dev, programs, stand_ins, wait};
use serde_json::Value;
use tempfile::TempDir;

use crate::endurance::node::Node;
use crate::two_nodes::Controller;

/// Only so that a test that has failed ends.
const TIMEOUT: Duration = Duration::from_secs(180);

/// A task with nothing to do, for files that use `<<: *task`.
const TASK: &str = "x-task: &task {image: busybox, command: sleep 9999, init: true}\n";

struct Site<'h> {
    lan: &'h Lan,
    manager: &'h Host,
    laptop: &'h Host,
    /// The project, whose stack is `app`.
    project: PathBuf,
    controller: Controller<'h>,
    nodes: Vec<Node<'h>>,
}

fn rounds(by_default: usize) -> usize {
    std::env::var("ROADSTEAD_ROUNDS").ok().and_then(|rounds| rounds.parse().ok()).unwrap_or(by_default)
}

/// Runs a test on the nodes `n0` and so on, which have busybox.
fn on_nodes(count: usize, test: impl FnOnce(&mut Site<'_>)) {
    on_nodes_in(&crate::scratch(), count, test);
}

/// As [`on_nodes`], with disks that a power cut takes unsynced writes from.
fn on_disks(count: usize, test: impl FnOnce(&mut Site<'_>)) {
    let dir = crate::scratch();
    (0..count).for_each(|number| Node::make_disk(&format!("n{number}"), dir.path()));
    on_nodes_in(&dir, count, test);
}

fn on_nodes_in(dir: &TempDir, count: usize, test: impl FnOnce(&mut Site<'_>)) {
    let lan = Lan::new();
    let hosts: Vec<Host> = (0..count).map(|number| lan.host(&format!("n{number}"))).collect();
    let manager = lan.host("controller");
    let laptop = lan.host("laptop");
    let project = dir.path().join("laptop/app");
    std::fs::create_dir_all(&project).expect("/tmp is writable");
    let controller = Controller::start(&manager, dir.path(), &controller_address(&manager));
    let mut site =
        Site { lan: &lan, manager: &manager, laptop: &laptop, project, controller, nodes: Vec::new() };
    site.join(hosts.iter().collect(), dir.path());
    test(&mut site);
}

fn controller_address(manager: &Host) -> String {
    format!("{}:7443", manager.address())
}

impl<'h> Site<'h> {
    /// Makes these hosts the nodes of the controller that has its data in `dir`, and the laptop its client.
    fn join(&mut self, hosts: Vec<&'h Host>, dir: &Path) {
        let address = controller_address(self.manager);
        let token = self.controller.ctl(&["cluster", "token"]);
        let join = ["--join", &address, "--token", token.trim()];
        let start = |(number, host)| Node::start(format!("n{number}"), host, dir, &join);
        self.nodes = hosts.into_iter().enumerate().map(start).collect();
        self.controller.wait_for_nodes(self.nodes.len());
        let bundle = dir.join("controller/admin");
        self.ctl(&format!("context create cluster --controller {address} --bundle {}", bundle.display()));
        self.write("busybox.tar.gz", stand_ins::busybox());
        for node in &self.nodes {
            self.ctl(&format!("image import --node {} busybox.tar.gz busybox", node.name));
        }
    }

    /// Loses the controller and all nodes with their disks, and sets up a new cluster on their hosts.
    fn replace_cluster(&mut self) {
        let hosts: Vec<&Host> = self.nodes.drain(..).map(|node| node.host).collect();
        hosts.iter().for_each(|host| self.lan.restart(host));
        self.controller.stop();
        std::fs::remove_file(self.root().join("config.json")).expect("the laptop has a context");
        let dir = self.root().with_file_name("new");
        std::fs::create_dir(&dir).expect("/tmp is writable");
        self.controller = Controller::start(self.manager, &dir, &controller_address(self.manager));
        self.join(hosts, &dir);
    }

    fn root(&self) -> &Path {
        self.project.parent().expect("it is in the laptop's folder")
    }

    fn write(&self, file: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.project.join(file), content).expect("/tmp is writable");
    }

    /// `ctl` on the laptop; its words are separated by spaces.
    fn command(&self, line: &str) -> Command {
        let mut command = dev::ctl(self.laptop, self.root(), &line.split(' ').collect::<Vec<_>>());
        command.current_dir(&self.project);
        command
    }

    #[track_caller]
    fn ctl(&self, line: &str) -> String {
        programs::succeed(&mut self.command(line))
    }

    #[track_caller]
    fn refused(&self, line: &str, text: &str) {
        let (_, said) = crate::failure(&programs::output(&mut self.command(line)));
        assert!(said.contains(text), "ctl {line}: {said}");
    }

    /// Runs a script in a task, or in a container with `--node NODE NAME`.
    #[track_caller]
    fn sh(&self, task: &str, script: &str) -> String {
        programs::succeed(self.command(&format!("exec {task} sh -ec")).arg(script))
    }

    /// Runs a script on a volume, in `/data` of a new container.
    #[track_caller]
    fn on_volume(&self, node: &str, volume: &str, script: &str) -> String {
        programs::succeed(
            self.command(&format!("run --rm --node {node} -v {volume}:/data -w /data busybox sh -ec"))
                .arg(script),
        )
    }

    #[track_caller]
    fn deploy(&self, file: &str) {
        self.write("compose.yaml", format!("{TASK}{file}"));
        self.ctl("deploy --yes");
    }

    /// Its row in `volume ls`, also while a node is down.
    fn volume(&self, name: &str) -> Value {
        let listed = programs::output(&mut self.command("volume ls --output json"));
        let rows: Vec<Value> = serde_json::from_slice(&listed.stdout).unwrap_or_default();
        rows.into_iter().find(|row| row["name"] == name).unwrap_or_default()
    }

    #[track_caller]
    fn wait_for(&self, name: &str, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
        wait::until(what, TIMEOUT, || {
            Some(self.volume(name)).filter(&holds).ok_or_else(|| self.volume(name).to_string())
        })
    }

    /// The number of the node that has a volume.
    #[track_caller]
    fn holder(&self, name: &str) -> usize {
        let row = self.wait_for(name, "it is listed", Value::is_object);
        self.nodes.iter().position(|node| row["node"] == node.name).expect("it is on one of the nodes")
    }

    /// The node on which the one task of a service runs, once it does.
    #[track_caller]
    fn runs_on(&self, service: &str) -> String {
        wait::until(&format!("{service} runs"), TIMEOUT, || {
            let tasks = self.controller.json(&["service", "ps", service]);
            let mut all = tasks.as_array().into_iter().flatten();
            let task = all.find(|task| task["state"] == "running" && task["desired_state"] == "running");
            task.and_then(|task| task["node"].as_str()).map(str::to_owned).ok_or_else(|| tasks.to_string())
        })
    }
}
