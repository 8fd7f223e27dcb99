//! `ctl` on a host, with a test's own contexts. Everything that the harness starts dereferences to one.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use serde_json::Value;

use crate::host::Host;
use crate::programs;
use crate::wait::{self, SOON};

/// How many of the newest events a failed test prints.
const MAX_EVENTS: usize = 80;

/// A client. Methods that begin with `try_` return a failure of `ctl`; the others panic with all that it printed.
#[derive(Debug, Clone)]
pub struct Ctl<'h> {
    /// Where it runs.
    pub host: &'h Host,
    root: PathBuf,
    agent_socket: Option<PathBuf>,
}

/// The arguments in a line that has no quotes.
pub fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// A text field of an object that `ctl` printed.
#[track_caller]
pub fn text(object: &Value, field: &str) -> String {
    object[field].as_str().unwrap_or_else(|| panic!("{field} of {object}")).to_owned()
}

impl<'h> Ctl<'h> {
    /// A client whose contexts are in `root/config.json`.
    pub fn new(host: &'h Host, root: &Path) -> Self {
        Self { host, root: root.to_owned(), agent_socket: None }
    }

    /// The same client for the agent at this socket.
    pub fn for_agent(self, socket: PathBuf) -> Self {
        Self { agent_socket: Some(socket), ..self }
    }

    /// The test's folder.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// The command, not started yet, and without input.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = ctl(self.host, &self.root, &[]);
        if let Some(socket) = &self.agent_socket {
            command.arg("--agent-socket").arg(socket);
        }
        command.args(arguments);
        command
    }

    /// Runs `ctl`.
    #[track_caller]
    pub fn try_ctl(&self, arguments: &[&str]) -> Output {
        programs::output(&mut self.command(arguments))
    }

    /// Runs `ctl`, and returns its stdout.
    #[track_caller]
    pub fn ctl(&self, arguments: &[&str]) -> String {
        programs::succeed(&mut self.command(arguments))
    }

    /// As [`Ctl::ctl`], with the [`words`] of a line.
    #[track_caller]
    pub fn run(&self, line: &str) -> String {
        self.ctl(&words(line))
    }

    /// Runs `ctl`, which must fail, and returns its exit code and what it printed.
    #[track_caller]
    pub fn refused(&self, arguments: &[&str]) -> (i32, String) {
        let output = self.try_ctl(arguments);
        let said = programs::said(&output);
        assert!(!output.status.success(), "{arguments:?} should have failed: {said}");
        (output.status.code().unwrap_or(-1), said)
    }

    /// What `ctl --output json` prints, whatever its exit code.
    pub fn try_json(&self, arguments: &[&str]) -> Result<Value, String> {
        let output = self.try_ctl(&[arguments, &["--output", "json"]].concat());
        serde_json::from_slice(&output.stdout).map_err(|_| programs::said(&output))
    }

    /// What `ctl --output json` prints.
    #[track_caller]
    pub fn json(&self, arguments: &[&str]) -> Value {
        let text = self.ctl(&[arguments, &["--output", "json"]].concat());
        serde_json::from_str(&text)
            .unwrap_or_else(|error| panic!("{arguments:?} printed no JSON ({error}): {text}"))
    }

    /// The tasks of a service that run and are meant to, by slot.
    pub fn try_running(&self, service: &str) -> Result<Vec<Value>, String> {
        let all = self.try_json(&["service", "ps", service])?;
        let mut tasks = all.as_array().ok_or_else(|| all.to_string())?.clone();
        tasks.retain(|task| task["state"] == "running" && task["desired_state"] == "running");
        tasks.sort_by_key(|task| task["slot"].as_u64());
        Ok(tasks)
    }

    /// The tasks of a service that run and are meant to, by slot.
    #[track_caller]
    pub fn running(&self, service: &str) -> Vec<Value> {
        self.try_running(service).expect("the service's tasks are listed")
    }

    /// How many tasks of a service run on each node, by the node's name.
    #[track_caller]
    pub fn spread(&self, service: &str) -> BTreeMap<String, usize> {
        let mut count = BTreeMap::new();
        for task in self.running(service) {
            *count.entry(text(&task, "node")).or_default() += 1;
        }
        count
    }

    /// Runs a command, which may fail, in the container of a task.
    #[track_caller]
    pub fn inside(&self, task: &Value, command: &[&str]) -> Output {
        self.try_ctl(
            &[&["container", "exec", "--node", &text(task, "node"), &text(task, "id")], command].concat(),
        )
    }

    /// Requests `url` from the client's host. The error is curl's message.
    pub fn curl(&self, url: &str) -> Result<String, String> {
        programs::outcome(self.host.command("curl").args(["-sS", "--max-time", "30", url]))
    }

    /// Repeats a line of `ctl` until it succeeds.
    #[track_caller]
    pub fn wait_for_success(&self, line: &str) -> String {
        wait::until(&format!("ctl {line} succeeds"), SOON, || {
            programs::outcome(&mut self.command(&words(line)))
        })
    }

    /// Repeats a line of `ctl` until it prints `expected`, and returns all that it printed.
    #[track_caller]
    pub fn wait_for_output(&self, line: &str, expected: &str) -> String {
        wait::until(&format!("ctl {line} prints {expected}"), SOON, || {
            let said = programs::said(&self.try_ctl(&words(line)));
            if said.contains(expected) { Ok(said) } else { Err(said) }
        })
    }

    /// Waits until exactly so many tasks of a service run, and returns them.
    #[track_caller]
    pub fn wait_for_tasks(&self, service: &str, count: usize) -> Vec<Value> {
        wait::until(&format!("{count} tasks of {service} run"), SOON, || {
            let tasks = self.try_running(service)?;
            if tasks.len() == count { Ok(tasks) } else { Err(Value::Array(tasks).to_string()) }
        })
    }

    /// Succeeds if exactly so many nodes are ready.
    pub fn has_ready_nodes(&self, count: usize) -> Result<(), String> {
        let nodes = self.try_json(&["node", "ls"])?;
        let ready = nodes.as_array().into_iter().flatten().filter(|node| node["status"] == "ready");
        if ready.count() == count { Ok(()) } else { Err(nodes.to_string()) }
    }

    /// Waits until exactly so many nodes are ready.
    #[track_caller]
    pub fn wait_for_nodes(&self, count: usize) {
        wait::until(&format!("{count} nodes are ready"), SOON, || self.has_ready_nodes(count));
    }

    /// Prints the newest events, of the client's agent or else of the cluster. It is called during a panic, so it has none.
    pub(crate) fn print_events(&self) {
        let scope = if self.agent_socket.is_some() { "--until=0s" } else { "--cluster" };
        let events = self.command(&["events", "--since", "1d", scope]);
        let mut command = Command::new("timeout");
        command.arg("20").arg(events.get_program()).args(events.get_args());
        let output = command.env("ROADSTEAD_CONFIG", self.root.join("config.json")).output();
        let said = output.map_or_else(|error| error.to_string(), |output| programs::said(&output));
        let lines: Vec<&str> = said.lines().collect();
        eprintln!("==> events <==\n{}", lines[lines.len().saturating_sub(MAX_EVENTS)..].join("\n"));
    }
}

/// A `ctl` that uses the contexts below `root`, on `host`.
pub fn ctl(host: &Host, root: &Path, arguments: &[&str]) -> Command {
    let mut command = host.command(programs::ours("ctl"));
    command
        .args(arguments)
        .env("ROADSTEAD_CONFIG", root.join("config.json"))
        .env_remove("RUST_LOG")
        .stdin(Stdio::null());
    command
}
