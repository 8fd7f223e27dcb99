//! The controllers of a cluster, each on a host of its own. Tests of the control plane start them without nodes.

use std::fs::File;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use serde_json::{Value, json};

use crate::ctl::Ctl;
use crate::host::Host;
use crate::node::Node;
use crate::wait::{self, SOON};
use crate::{processes, programs};

/// Running controllers, and `ctl` on the first one's host. Dropping it kills them.
#[derive(Debug)]
pub struct Controllers<'h> {
    hosts: &'h [Host],
    client: Ctl<'h>,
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
        let mut group = Self { hosts, client: Ctl::new(&hosts[0], root), children };
        group.ask_only(None);
        group.spawn(0, &["init"], &[]);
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
        let mut group =
            Self { hosts, client: Ctl::new(&hosts[0], root), children: hosts.iter().map(|_| None).collect() };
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
        self.spawn(place, &["join", "--token", &token], &others);
    }

    /// Starts the controller of a host from its data directory.
    ///
    /// # Panics
    /// When it cannot be started.
    pub fn restart(&mut self, place: usize) {
        self.spawn(place, &[], &[]);
    }

    /// As [`Self::restart`], with more flags.
    ///
    /// # Panics
    /// When it cannot be started.
    pub fn restart_with(&mut self, place: usize, flags: &[&str]) {
        self.spawn(place, &[], flags);
    }

    /// Replaces the first controller by one that is restored with these arguments, and answers what that printed.
    #[track_caller]
    pub fn restore(&mut self, arguments: &[&str]) -> String {
        if self.children[0].is_some() {
            self.kill(0, "KILL");
        }
        std::fs::remove_dir_all(self.data(0)).expect("the controller had data");
        let mut restore = self.hosts[0].command(programs::ours("controller"));
        let restored =
            programs::output(restore.arg("restore").args(arguments).arg("--data-dir").arg(self.data(0)));
        assert!(restored.status.success(), "{}", programs::said(&restored));
        self.restart_and_wait(0);
        programs::said(&restored)
    }

    fn spawn(&mut self, place: usize, before: &[&str], after: &[&str]) {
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
        self.root().join(format!("c{place}"))
    }

    /// Where a controller writes what it says.
    pub fn log(&self, place: usize) -> PathBuf {
        self.root().join(format!("c{place}.log"))
    }

    /// `host:port` of a controller.
    pub fn address(&self, place: usize) -> String {
        format!("{}:7443", self.hosts[place].address())
    }

    /// Starts the node `n<place>` on the host of a controller, and does not wait for it.
    #[track_caller]
    pub fn node(&self, place: usize) -> Node<'h> {
        let node = Node::new(self, &self.hosts[place], &format!("n{place}"));
        node.via(self.address(place)).with_flags(&["--network-pool", "0"]).start()
    }

    /// As [`Self::restart`], and waits until the cluster answers.
    #[track_caller]
    pub fn restart_and_wait(&mut self, place: usize) {
        self.restart(place);
        self.wait_for_success("cluster info");
    }

    /// Waits until somebody else has killed a controller, and then does [`Self::restart_and_wait`].
    #[track_caller]
    pub fn revive(&mut self, place: usize) {
        programs::wait_until_killed(self.children[place].take().expect("it was started"));
        self.restart_and_wait(place);
    }

    /// Sends a signal to a controller and waits for its end.
    ///
    /// # Panics
    /// When it does not run.
    pub fn kill(&mut self, place: usize, signal: &str) {
        let mut child = self.children[place].take().expect("it runs");
        // One that has exited by itself may have been reaped by a tracer.
        if matches!(child.try_wait(), Ok(None)) {
            processes::kill(child.id(), signal);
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
        programs::wait_for_exit(&mut child, || {}).code()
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
        let to = self.root().join("admin");
        std::fs::create_dir_all(&to).expect("the test's directory is writable");
        wait::until("the founder writes the administrator's certificate", SOON, || {
            // The certificate comes last.
            for file in ["cert.pem", "key.pem", "root.pem"] {
                std::fs::copy(from.join(file), to.join(file)).map_err(|error| error.to_string())?;
            }
            Ok(())
        });
    }

    /// From now on `ctl` uses the certificates in the first controller's directory, which follow a change of the root.
    pub(crate) fn follow_admin(&self) {
        let admin = self.root().join("admin");
        std::fs::remove_dir_all(&admin).expect("the certificates were copied");
        std::os::unix::fs::symlink(self.data(0).join("admin"), admin)
            .expect("the test's directory is writable");
    }

    /// From now on `ctl` knows only this controller; `None`: all of them.
    ///
    /// # Panics
    /// When the test's directory is not writable.
    pub fn ask_only(&self, place: Option<usize>) {
        let places = (0..self.hosts.len()).filter(|one| place.is_none_or(|place| place == *one));
        let addresses: Vec<String> = places.map(|place| self.address(place)).collect();
        let admin = |file: &str| self.root().join("admin").join(file);
        let context = json!({ "current": "test", "contexts": { "test": {
            "controllers": addresses,
            "root": admin("root.pem"),
            "cert": admin("cert.pem"),
            "key": admin("key.pem"),
        } } });
        let written = std::fs::write(self.root().join("config.json"), context.to_string());
        written.expect("the test's directory is writable");
    }

    /// The controllers as the cluster lists them.
    ///
    /// # Errors
    /// With what `ctl` said.
    pub fn list(&self) -> Result<Vec<Value>, String> {
        self.try_json(&["controller", "ls"]).map(|list| list.as_array().cloned().unwrap_or_default())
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

impl<'h> Deref for Controllers<'h> {
    type Target = Ctl<'h>;

    fn deref(&self) -> &Ctl<'h> {
        &self.client
    }
}

impl Drop for Controllers<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.print_events();
        }
        for child in self.children.iter_mut().flatten() {
            processes::kill(child.id(), "KILL");
            let _ = child.wait();
        }
    }
}
