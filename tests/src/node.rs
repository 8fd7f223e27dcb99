//! A node: an agent that joins a cluster. Its folder holds `data`, `run` and `agent.log`.

mod power;

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use crate::cgroups::Cgroups;
use crate::ctl::Ctl;
use crate::host::Host;
use crate::wait::{self, SOON};
use crate::{processes, programs};

/// A node. Dropping it ends its agent and its containers.
#[derive(Debug)]
pub struct Node<'h> {
    /// Its name in the cluster.
    pub name: String,
    /// Where it runs.
    pub host: &'h Host,
    /// More flags of its agent, from the next start on.
    pub flags: Vec<String>,
    /// Its agent is told no address, from the next start on.
    pub detects_address: bool,
    /// The cluster's administrator, who has the join token.
    admin: Ctl<'h>,
    controller: String,
    folder: PathBuf,
    variables: Vec<(String, OsString)>,
    /// Holds the mount namespace of a node that can lose power.
    boot: Option<Child>,
    agent: Option<Child>,
    /// The length of the log when the agent last started.
    log_start: usize,
}

impl<'h> Node<'h> {
    /// A node that will join the controller on the host of `admin`. Nothing runs before [`Node::start`].
    pub fn new(admin: &Ctl<'h>, host: &'h Host, name: &str) -> Self {
        let folder = admin.root().join(name);
        fs::create_dir_all(&folder).expect("the test's directory is writable");
        Self {
            name: name.to_owned(),
            host,
            flags: vec!["--stop-containers-on-exit".to_owned()],
            detects_address: false,
            admin: admin.clone(),
            controller: format!("{}:7443", admin.host.address()),
            folder,
            variables: Vec::new(),
            boot: None,
            agent: None,
            log_start: 0,
        }
    }

    /// Joins through the controller at this address instead.
    pub fn via(mut self, controller: String) -> Self {
        self.controller = controller;
        self
    }

    /// Adds flags of the agent.
    pub fn with_flags(mut self, flags: &[impl ToString]) -> Self {
        self.flags.extend(flags.iter().map(ToString::to_string));
        self
    }

    /// Adds a variable to the agent's environment.
    pub fn with_env(mut self, name: &str, value: impl Into<OsString>) -> Self {
        self.variables.push((name.to_owned(), value.into()));
        self
    }

    /// Starts the agent, and does not wait for it.
    #[track_caller]
    pub fn start(mut self) -> Self {
        self.start_agent();
        self
    }

    /// Starts the agent again, and does not wait for it.
    #[track_caller]
    pub fn start_agent(&mut self) {
        self.start_agent_with(&[]);
    }

    /// As [`Node::start_agent`], with a clock that is off by `offset`, such as `+20h`, until the agent ends.
    #[track_caller]
    pub fn start_agent_with_clock(&mut self, offset: &str) {
        programs::need("faketime", "faketime");
        let library = format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH);
        let wrong_clock =
            [("LD_PRELOAD", library.as_str()), ("FAKETIME", offset), ("FAKETIME_DONT_FAKE_MONOTONIC", "1")];

        let lasting = self.variables.len();
        self.variables.extend(wrong_clock.map(|(name, value)| (name.to_owned(), value.into())));
        self.start_agent();
        self.variables.truncate(lasting);
    }

    /// As [`Node::start_agent`], with more flags for this start only.
    #[track_caller]
    pub fn start_agent_with(&mut self, flags: &[&str]) {
        assert!(self.agent.is_none(), "the agent of {} runs already", self.name);
        let listen = format!("{}:7444", self.host.address());
        let mut command = self.command(programs::ours("agent"));
        command.arg("--data-dir").arg(self.data()).arg("--run-dir").arg(self.folder.join("run"));
        command.args(["--name", &self.name, "--join", &self.controller]);
        command.arg("--exit-with-stdin");
        if !self.detects_address {
            command.args(["--listen", &listen, "--advertise", &listen]);
        }
        // Only the node's own mount namespace may have its disk.
        let has_joined =
            programs::outcome(self.command("test").arg("-e").arg(self.data().join("identity"))).is_ok();
        if !has_joined {
            command.args(["--token", self.admin.run("cluster token").trim()]);
        }
        command.args(&self.flags).args(flags).envs(self.variables.iter().cloned());
        self.log_start += self.log().len();
        let log = File::options().create(true).append(true).open(self.folder.join("agent.log"));
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log.expect("its folder is writable"));
        self.agent = Some(command.spawn().expect("nsenter starts"));
    }

    /// Its agent's data directory.
    pub fn data(&self) -> PathBuf {
        self.folder.join("data")
    }

    /// Its agent's process ID.
    #[track_caller]
    pub fn pid(&self) -> u32 {
        self.agent.as_ref().expect("the agent was started").id()
    }

    /// A program on its host, with its mounts.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let Some(boot) = &self.boot else { return self.host.command(program) };
        let mut command = self.host.command("nsenter");
        command.arg(format!("--mount=/proc/{}/ns/mnt", boot.id())).arg(program);
        command
    }

    /// `ctl` on its host, at its agent's socket.
    pub fn client(&self) -> Ctl<'h> {
        Ctl::new(self.host, self.admin.root()).for_agent(self.folder.join("run/agent.sock"))
    }

    /// What the agent has logged since its last start.
    fn log(&self) -> String {
        let all = fs::read(self.folder.join("agent.log")).unwrap_or_default();
        String::from_utf8_lossy(&all).get(self.log_start..).unwrap_or_default().to_owned()
    }

    /// Waits until the agent has logged `text` since its last start.
    #[track_caller]
    pub fn wait_for_log(&self, text: &str) {
        wait::closely(&format!("{} logs \"{text}\"", self.name), SOON, || {
            let log = self.log();
            if log.contains(text) { Ok(()) } else { Err(log) }
        });
    }

    /// Kills the agent. Its containers go on.
    pub fn kill_agent(&mut self) {
        if let Some(mut agent) = self.agent.take() {
            agent.kill().and_then(|()| agent.wait()).expect("it is our child");
        }
    }

    /// Waits until somebody else has killed the agent, and starts it again.
    #[track_caller]
    pub fn revive_agent(&mut self) {
        programs::wait_until_killed(self.agent.take().expect("the agent was started"));
        self.start_agent();
    }

    /// Tells the agent to stop its containers and exit.
    pub fn begin_stop(&mut self) {
        if let Some(agent) = &mut self.agent {
            drop(agent.stdin.take());
        }
    }

    /// As [`Node::begin_stop`], and waits for the agent's exit.
    pub fn stop(&mut self) {
        if let Some(mut agent) = self.agent.take() {
            // This closes its standard input.
            agent.wait().expect("it is our child");
        }
    }

    /// Sends a signal to the agent, the keeper and the router; returns how many of them there were.
    fn signal_daemons(&self, signal: &str) -> usize {
        let folder = format!("{}/", self.folder.display());
        let ours = processes::processes().filter(|(_, line)| line.iter().any(|word| word.contains(&folder)));
        ours.inspect(|(pid, _)| processes::kill(*pid, signal)).count()
    }

    fn kill_all(&mut self) {
        self.kill_agent();
        let cgroups = Cgroups::of(&self.data());
        wait::until_true("nothing runs on the node", || self.signal_daemons("KILL") + cgroups.kill() == 0);
        cgroups.remove();
        if let Some(mut boot) = self.boot.take() {
            boot.wait().expect("it ends with its standard input");
        }
    }
}

impl Drop for Node<'_> {
    fn drop(&mut self) {
        // A node with mounts of its own takes them along, so it needs no orderly end.
        if self.boot.is_none() && !std::thread::panicking() {
            self.signal_daemons("CONT");
            self.begin_stop();
            if let Some(mut agent) = self.agent.take() {
                let cgroups = Cgroups::of(&self.data());
                programs::wait_for_exit(&mut agent, || _ = cgroups.kill());
            }
        }
        self.kill_all();
    }
}
