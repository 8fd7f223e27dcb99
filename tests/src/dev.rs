//! `ctl dev` on a host, and `ctl` beside it: the product as a user has it.

use std::io::{BufRead, BufReader};
use std::ops::Deref;
use std::path::Path;
use std::process::{Child, Stdio};
use std::sync::mpsc;

use crate::ctl::{Ctl, ctl};
use crate::host::Host;
use crate::processes::{kill, processes_of};
use crate::{inventory, programs, wait};

/// A running `ctl dev`.
#[derive(Debug)]
pub struct Dev<'h> {
    client: Ctl<'h>,
    child: Child,
    /// What it wrote to stderr, as lines.
    notes: mpsc::Receiver<String>,
}

/// The arguments that create the service `web`: tasks of the embedded image, published on port 8080.
pub fn create_web(replicas: &str) -> [&str; 9] {
    ["service", "create", "--name", "web", "--replicas", replicas, "--publish", "8080:80", "roadstead/hello"]
}

impl<'h> Dev<'h> {
    /// Starts it with its data below `root` and waits until it says that it is ready.
    ///
    /// # Panics
    /// When it does not become ready.
    pub fn start(host: &'h Host, root: &Path, arguments: &[&str]) -> Self {
        Self::start_with(host, root, arguments, &[])
    }

    /// As [`Dev::start`], with variables in the environment of all its programs.
    ///
    /// # Panics
    /// When it does not become ready.
    pub fn start_with(host: &'h Host, root: &Path, arguments: &[&str], variables: &[(&str, String)]) -> Self {
        let mut dev = Self::spawn_with(host, root, arguments, variables);
        let said = dev.wait_for_note("ready");
        assert!(said.is_ok(), "ctl dev is not ready: {}", said.unwrap_err());
        dev.wait_for_network();
        dev
    }

    /// The cluster's own network comes a moment after the node: whoever compares the host before and after needs it there.
    fn wait_for_network(&self) {
        let log = self.root().join("data/logs/agent.log");
        wait::closely("the cluster's network is on the host", wait::SOON, || {
            let text = std::fs::read_to_string(&log).map_err(|error| error.to_string())?;
            if text.contains("routes of the cluster's networks") { Ok(()) } else { Err(text) }
        });
    }

    /// Starts it and does not wait.
    ///
    /// # Panics
    /// When the program is not there.
    pub fn spawn(host: &'h Host, root: &Path, arguments: &[&str]) -> Self {
        Self::spawn_with(host, root, arguments, &[])
    }

    fn spawn_with(host: &'h Host, root: &Path, arguments: &[&str], variables: &[(&str, String)]) -> Self {
        let data = root.join("data").display().to_string();
        let line = [&["dev", "--data-dir", &data], arguments].concat();
        let mut command = ctl(host, root, &line);
        // What tests find on the host afterwards is a container's or nobody's.
        command.env("ROADSTEAD_NETWORK_POOL", "0");
        command.envs(variables.iter().map(|(name, value)| (name, value)));
        command.stderr(Stdio::piped()).stdout(Stdio::null());
        let mut child = command.spawn().expect("nsenter starts");
        let stderr = child.stderr.take().expect("stderr is piped");
        let (sender, notes) = mpsc::channel();
        std::thread::spawn(move || {
            for line in BufReader::new(stderr).lines().map_while(Result::ok) {
                let _ = sender.send(line);
            }
        });
        Self { client: Ctl::new(host, root), child, notes }
    }

    /// Waits for a line on stderr that contains `text`.
    ///
    /// # Errors
    /// With all lines so far, when the program ends or stays silent.
    pub fn wait_for_note(&mut self, text: &str) -> Result<String, String> {
        let mut seen = Vec::new();
        while let Ok(line) = self.notes.recv_timeout(wait::SOON) {
            if line.contains(text) {
                return Ok(line);
            }
            seen.push(line);
        }
        Err(seen.join("\n"))
    }

    /// The process id of a program of this cluster.
    ///
    /// # Panics
    /// When it does not run.
    #[track_caller]
    pub fn pid_of(&self, program: &str, argument: &str) -> u32 {
        let found = processes_of(self.root()).into_iter().find(|(_, line)| {
            line.first().is_some_and(|first| first.ends_with(program))
                && line.iter().any(|word| word == argument)
        });
        found.unwrap_or_else(|| panic!("{program} {argument} does not run")).0
    }

    /// Ends it as Ctrl-C does and waits for its end.
    ///
    /// # Panics
    /// When it does not end, or leaves a process.
    pub fn stop(&mut self) {
        self.end(|| {});
    }

    /// Calls `meanwhile` again and again until it has ended.
    fn end(&mut self, meanwhile: impl Fn()) {
        kill(self.child.id(), "INT");
        programs::wait_for_exit(&mut self.child, meanwhile);
        let left = processes_of(self.root());
        assert!(left.is_empty(), "ctl dev left {left:?}");
    }
}

impl<'h> Deref for Dev<'h> {
    type Target = Ctl<'h>;

    fn deref(&self) -> &Ctl<'h> {
        &self.client
    }
}

impl Drop for Dev<'_> {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            if std::thread::panicking() {
                self.print_events();
                kill(self.child.id(), "INT");
                let _ = self.child.wait();
            } else {
                let cgroups = inventory::cgroups(self.root());
                self.end(|| _ = cgroups.kill());
            }
        }
    }
}

/// Whether a process has exited, reaped or not.
pub fn has_exited(pid: u32) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"));
    status.map_or(true, |status| status.contains("State:\tZ") && status.contains("Threads:\t1\n"))
}
