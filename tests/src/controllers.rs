//! A cluster with several controllers, each on a host of its own, and agents where a test wants them.
//!
//! ```no_run
//! let lan = itest::host::Lan::new();
//! let root = std::path::Path::new("/tmp/x");
//! let hosts: Vec<_> = (0..3).map(|number| lan.host(&format!("c{number}"))).collect();
//! let mut group = itest::controllers::Controllers::start(&hosts, root);
//! let leader = group.leader();
//! group.kill(leader, "KILL");
//! group.ctl(&["cluster", "info"]); // Another one answers.
//! group.restart(leader);
//! ```

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Output, Stdio};

use serde_json::{Value, json};

use crate::host::Host;
use crate::wait::SOON;
use crate::{dev, node, programs, wait};

/// The running controllers; they end with it.
#[derive(Debug)]
pub struct Controllers<'h> {
    hosts: &'h [Host],
    root: PathBuf,
    children: Vec<Option<Child>>,
}

impl<'h> Controllers<'h> {
    /// Founds a cluster on the first host, lets the others join, and waits until all of them vote. Everything is kept
    /// below `root`, with a context of all of them.
    ///
    /// # Panics
    /// When they do not come to that.
    #[track_caller]
    pub fn start(hosts: &'h [Host], root: &Path) -> Self {
        let children = hosts.iter().map(|_| None).collect();
        let mut group = Self { hosts, root: root.to_owned(), children };
        group.ask_only(None);
        group.run(0, &["init"], &[]);
        group.keep_admin();
        group.wait_for_voters(1);
        for place in 1..hosts.len() {
            group.join(place);
            group.wait_for_voters(place + 1);
        }
        group
    }

    /// Starts the first controller from what is below `root` already.
    ///
    /// # Panics
    /// When it cannot be started.
    pub fn found_again(hosts: &'h [Host], root: &Path) -> Self {
        let mut group = Self { hosts, root: root.to_owned(), children: hosts.iter().map(|_| None).collect() };
        group.ask_only(None);
        // What the harness had copied may be gone with the power; what the controller wrote is not.
        group.keep_admin();
        group.restart(0);
        group
    }

    /// Lets the controller of a host join, with whatever its data directory holds.
    ///
    /// # Panics
    /// When the cluster gives no token.
    #[track_caller]
    pub fn join(&mut self, place: usize) {
        let token = self.ctl(&["cluster", "token", "--role", "controller"]).trim().to_owned();
        let running = (0..self.hosts.len()).filter(|other| self.children[*other].is_some());
        let others: Vec<String> = running.map(|other| self.address(other)).collect();
        let others: Vec<&str> = others.iter().map(String::as_str).collect();
        self.run(place, &["join", "--token", &token], &others);
    }

    /// Starts the controller of a host from its data directory.
    ///
    /// # Panics
    /// When it cannot be started.
    pub fn restart(&mut self, place: usize) {
        self.run(place, &[], &[]);
    }

    /// As [`Self::restart`], with more flags.
    ///
    /// # Panics
    /// When it cannot be started.
    pub fn restart_with(&mut self, place: usize, flags: &[&str]) {
        self.run(place, &[], flags);
    }

    fn run(&mut self, place: usize, before: &[&str], after: &[&str]) {
        let mut command = self.hosts[place].command(programs::ours("controller"));
        command.args(before).arg("--data-dir").arg(self.data(place));
        command.args(["--listen", &self.address(place), "--name", &format!("c{place}")]).args(after);
        let opened = File::options().create(true).append(true).open(self.log(place));
        let log = opened.expect("the test's directory is writable");
        let quiet = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        self.children[place] = Some(quiet.spawn().expect("nsenter starts"));
    }

    /// The data directory of a controller.
    pub fn data(&self, place: usize) -> PathBuf {
        self.root.join(format!("c{place}"))
    }

    /// Where a controller writes what it says.
    pub fn log(&self, place: usize) -> PathBuf {
        self.root.join(format!("c{place}.log"))
    }

    /// `host:port` of a controller.
    pub fn address(&self, place: usize) -> String {
        format!("{}:7443", self.hosts[place].address())
    }

    /// Starts the agent `n<place>` on the host of a controller, of which it hears about the others.
    ///
    /// # Panics
    /// When the cluster gives no token.
    #[track_caller]
    pub fn agent(&self, place: usize) -> Child {
        let host = &self.hosts[place];
        let name = format!("n{place}");
        let listen = format!("{}:7444", host.address());
        node::agent_with(host, &self.root, &name, &self.address(place), &listen, &["--network-pool", "0"])
    }

    /// Waits until so many nodes are ready.
    ///
    /// # Panics
    /// When they do not come to that.
    #[track_caller]
    pub fn wait_for_nodes(&self, count: usize) {
        wait::until(&format!("{count} nodes are ready"), SOON, || {
            let nodes = self.json(&["node", "ls"])?;
            let ready = nodes.as_array().into_iter().flatten().filter(|node| node["status"] == "ready");
            if ready.count() == count { Ok(()) } else { Err(nodes.to_string()) }
        });
    }

    /// The tasks of a service that run and are to.
    ///
    /// # Errors
    /// With what `ctl` said.
    pub fn running(&self, service: &str) -> Result<Vec<Value>, String> {
        let tasks = self.json(&["service", "ps", service])?;
        let runs = |task: &&Value| task["state"] == "running" && task["desired_state"] == "running";
        Ok(tasks.as_array().into_iter().flatten().filter(runs).cloned().collect())
    }

    /// Sends a signal to a controller and waits for its end.
    ///
    /// # Panics
    /// When it does not run.
    pub fn kill(&mut self, place: usize, signal: &str) {
        let mut child = self.children[place].take().expect("it runs");
        // One that has exited by itself may have been reaped by a tracer.
        if matches!(child.try_wait(), Ok(None)) {
            dev::kill(child.id(), signal);
            child.wait().expect("it was our child");
        }
    }

    /// Waits until a controller ends by itself; answers its exit code.
    ///
    /// # Panics
    /// When it does not.
    #[track_caller]
    pub fn wait_for_end(&mut self, place: usize) -> Option<i32> {
        let mut child = self.children[place].take().expect("it runs");
        wait::until("the controller ends", SOON, || match child.try_wait() {
            Ok(Some(status)) => Ok(status.code()),
            other => Err(format!("{other:?}")),
        })
    }

    /// The process of a controller.
    pub fn pid(&self, place: usize) -> Option<u32> {
        self.children[place].as_ref().map(Child::id)
    }

    /// Copies the administrator's certificate: the founder may lose its directory.
    ///
    /// # Panics
    /// When the founder does not write it.
    #[track_caller]
    pub fn keep_admin(&self) {
        let from = self.data(0).join("admin");
        let to = self.root.join("admin");
        std::fs::create_dir_all(&to).expect("the test's directory is writable");
        wait::until("the founder writes the administrator's certificate", SOON, || {
            // The certificate comes last.
            for file in ["cert.pem", "key.pem", "root.pem"] {
                std::fs::copy(from.join(file), to.join(file)).map_err(|error| error.to_string())?;
            }
            Ok(())
        });
    }

    /// From now on `ctl` knows only this controller; `None`: all of them.
    ///
    /// # Panics
    /// When the test's directory is not writable.
    pub fn ask_only(&self, place: Option<usize>) {
        let places = (0..self.hosts.len()).filter(|one| place.is_none_or(|place| place == *one));
        let addresses: Vec<String> = places.map(|place| self.address(place)).collect();
        let admin = |file: &str| self.root.join("admin").join(file);
        let context = json!({ "current": "test", "contexts": { "test": {
            "controllers": addresses,
            "root": admin("root.pem"),
            "cert": admin("cert.pem"),
            "key": admin("key.pem"),
        } } });
        let written = std::fs::write(self.root.join("config.json"), context.to_string());
        written.expect("the test's directory is writable");
    }

    /// Runs `ctl` on the first host.
    ///
    /// # Panics
    /// When it can't be started.
    pub fn try_ctl(&self, arguments: &[&str]) -> Output {
        programs::output(&mut dev::ctl(&self.hosts[0], &self.root, arguments))
    }

    /// Runs `ctl`, which must succeed, and answers what it printed.
    ///
    /// # Panics
    /// When it fails, with all that it said.
    #[track_caller]
    pub fn ctl(&self, arguments: &[&str]) -> String {
        programs::succeed(&mut dev::ctl(&self.hosts[0], &self.root, arguments))
    }

    /// What `ctl --output json` printed.
    ///
    /// # Errors
    /// With all that it said, when it fails.
    pub fn json(&self, arguments: &[&str]) -> Result<Value, String> {
        let output = self.try_ctl(&[arguments, &["--output", "json"]].concat());
        serde_json::from_slice(&output.stdout).map_err(|_| programs::said(&output))
    }

    /// The controllers as the cluster lists them.
    ///
    /// # Errors
    /// With what `ctl` said.
    pub fn list(&self) -> Result<Vec<Value>, String> {
        self.json(&["controller", "ls"]).map(|list| list.as_array().cloned().unwrap_or_default())
    }

    /// Waits until so many controllers vote and can be reached, and no others are there.
    ///
    /// # Panics
    /// When that does not come.
    #[track_caller]
    pub fn wait_for_voters(&self, count: usize) {
        wait::until(&format!("{count} controllers vote"), SOON, || {
            let list = self.list()?;
            let votes = |one: &&Value| {
                matches!(one["status"].as_str(), Some("leader" | "voter")) && one["reachable"] == true
            };
            let voters = list.iter().filter(votes).count();
            if voters == count && list.len() == count { Ok(()) } else { Err(format!("{list:?}")) }
        });
    }

    /// The place of the controller that leads.
    ///
    /// # Panics
    /// When there is none in time.
    #[track_caller]
    pub fn leader(&self) -> usize {
        wait::until("there is a leader", SOON, || {
            let list = self.list()?;
            let leader = list.iter().find(|one| one["status"] == "leader").ok_or("none")?;
            let name = leader["name"].as_str().unwrap_or_default().to_owned();
            name.trim_start_matches('c').parse().map_err(|_| name)
        })
    }
}

impl Drop for Controllers<'_> {
    fn drop(&mut self) {
        for child in self.children.iter_mut().flatten() {
            dev::kill(child.id(), "KILL");
            let _ = child.wait();
        }
    }
}
