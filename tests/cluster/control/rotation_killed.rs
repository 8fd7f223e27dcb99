//! Replacing the root certificate while somebody who follows it is killed at each step, which is: instead of putting the
//! next file in its place.

use std::path::Path;
use std::process::Child;

use itest::host::{Host, Lan};
use itest::trap::Trap;
use itest::{dev, wait};

use crate::two_nodes::{Controller, agent, killed};
use crate::{SOON, scratch};

/// What a controller puts in place when the root changes, in order. The last one only when there is a new root; when the
/// old one is retired it is as before.
const CONTROLLER: [&str; 6] = [
    "ca/.next.json.new",
    "ca/.state.key.new",
    "ca/.root.key.new",
    "ca/.root.pem.new",
    "admin/.root.pem.new",
    "admin/.cert.pem.new",
];
/// What an agent does.
const AGENT: [&str; 2] = ["identity/cluster.new", "identity/node.new"];

struct Cluster<'h> {
    root: &'h Path,
    hosts: [&'h Host; 2],
    address: String,
    controller: Controller<'h>,
    agents: [Child; 2],
}

impl<'h> Cluster<'h> {
    fn start(hosts: [&'h Host; 2], root: &'h Path) -> Self {
        let address = format!("{}:7443", hosts[0].address());
        let controller = Controller::start(hosts[0], root, &address);
        let agents = [0, 1].map(|place| start_agent(hosts, root, &address, place));
        controller.wait_for_nodes(2);
        Self { root, hosts, address, controller, agents }
    }

    fn revive_agent(&mut self, place: usize) {
        killed(&mut self.agents[place]);
        self.agents[place] = start_agent(self.hosts, self.root, &self.address, place);
    }

    fn replace_root(&self) {
        self.controller.ctl(&["cluster", "rotate-root", "--detach"]);
    }

    /// The same, while the controller is killed instead of putting this file in its place.
    fn replace_root_and_die_at(&mut self, file: &str) -> String {
        let trap = Trap::at_rename(self.controller.id(), &self.controllers_file(file));
        // It may die before it answers.
        let _ = self.controller.attempt(&["cluster", "rotate-root", "--detach"]);
        self.controller.revive();
        drop(trap);
        self.retired()
    }

    /// The new root's hash, as soon as the old one is retired.
    fn retired(&self) -> String {
        wait::until("the old root is retired", SOON, || {
            let root = &self.controller.json(&["cluster", "root"])[0];
            let sha256 = root["sha256"].as_str().filter(|_| root["replacing"] == false);
            sha256.map(str::to_owned).ok_or_else(|| root.to_string())
        })
    }

    fn controllers_file(&self, file: &str) -> std::path::PathBuf {
        self.root.join("controller").join(file)
    }

    fn agents_file(&self, place: usize, file: &str) -> std::path::PathBuf {
        self.root.join(NAMES[place]).join("data").join(file)
    }

    /// Begins to replace the root, which cannot end while the second agent stands still, and waits until `file` is new.
    fn replace_half(&self, file: &Path) {
        let before = std::fs::read(file).expect("it is there");
        dev::kill(self.agents[1].id(), "STOP");
        self.replace_root();
        wait::until("the new root is taken over", SOON, || {
            if std::fs::read(file).is_ok_and(|now| now != before) {
                Ok(())
            } else {
                Err(file.display().to_string())
            }
        });
    }

    fn end(mut self) {
        self.controller.wait_for_nodes(2);
        for agent in &mut self.agents {
            drop(agent.stdin.take());
            let _ = agent.wait();
        }
    }
}

const NAMES: [&str; 2] = ["one", "two"];

fn start_agent(hosts: [&Host; 2], root: &Path, controller: &str, place: usize) -> Child {
    let listen = format!("{}:7444", hosts[place].address());
    agent(hosts[place], root, NAMES[place], controller, &listen)
}

#[test]
fn a_new_root_is_taken_over_by_whoever_is_killed_at_whatever_step_and_by_who_was_away() {
    let lan = Lan::new();
    let dir = scratch();
    let first = lan.host("one");
    let second = lan.host("two");
    let mut cluster = Cluster::start([&first, &second], dir.path());
    let mut root = cluster.retired();
    for file in AGENT {
        // It may still be about to forget the root before, and die of that.
        let trap = Trap::at_rename(cluster.agents[0].id(), &cluster.agents_file(0, file));
        cluster.replace_root();
        cluster.revive_agent(0);
        drop(trap);
        let next = cluster.retired();
        assert_ne!(std::mem::replace(&mut root, next), root, "{file}");
    }
    dev::kill(cluster.agents[1].id(), "KILL");
    cluster.controller.wait_for_nodes(1);
    for file in CONTROLLER {
        // It may still be about to forget the root before, and die of that: then once more.
        let next = (0..3).map(|_| cluster.replace_root_and_die_at(file)).find(|next| *next != root);
        root = next.unwrap_or_else(|| panic!("{file}: the root stays"));
    }
    cluster.revive_agent(1);
    cluster.end();
}

#[test]
fn an_old_root_is_retired_by_whoever_is_killed_at_whatever_step() {
    let lan = Lan::new();
    let dir = scratch();
    let first = lan.host("one");
    let second = lan.host("two");
    let mut cluster = Cluster::start([&first, &second], dir.path());
    for file in AGENT {
        cluster.replace_half(&cluster.agents_file(0, "identity/node.pem"));
        let trap = Trap::at_rename(cluster.agents[0].id(), &cluster.agents_file(0, file));
        dev::kill(cluster.agents[1].id(), "CONT");
        cluster.revive_agent(0);
        drop(trap);
        cluster.retired();
    }
    for file in &CONTROLLER[..5] {
        cluster.replace_half(&cluster.controllers_file("admin/cert.pem"));
        let trap = Trap::at_rename(cluster.controller.id(), &cluster.controllers_file(file));
        dev::kill(cluster.agents[1].id(), "CONT");
        cluster.controller.revive();
        drop(trap);
        cluster.retired();
    }
    cluster.end();
}
