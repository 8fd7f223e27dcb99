//! The two clients, which take the same words.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use itest::host::Host;
use itest::programs;
use itest::solo::Solo;

/// `ctl` or `docker`, pointed at one engine.
pub(crate) struct Client<'a> {
    /// What people type.
    pub(crate) name: &'static str,
    /// A network of its own, on which containers reach each other by name.
    pub(crate) network: String,
    /// Its engine is an ordinary user's, who has no cgroups.
    pub(crate) is_rootless: bool,
    command: Box<dyn Fn() -> Command + Sync + 'a>,
}

impl<'a> Client<'a> {
    /// Our own.
    pub(crate) fn ctl(solo: &'a Solo<'a>) -> Self {
        Self::new("ctl", Box::new(|| solo.command(&[])))
    }

    /// Docker's, and the socket that it talks to.
    pub(crate) fn docker(name: &'static str, host: &'a Host, socket: PathBuf) -> Self {
        Self::new(name, Box::new(move || docker(host, &socket)))
    }

    fn new(name: &'static str, command: Box<dyn Fn() -> Command + Sync + 'a>) -> Self {
        let client = Self { name, network: format!("harbor-{name}"), is_rootless: false, command };
        client.run(&["network", "create", &client.network]).expect("a network");
        client
    }

    /// Runs it with this on its standard input.
    pub(crate) fn output(&self, arguments: &[&str], input: &[u8]) -> Output {
        programs::output_of((self.command)().args(arguments), input)
    }

    /// Runs it, and answers the bytes that it printed.
    ///
    /// # Errors
    /// With the command and what it said, when it fails.
    pub(crate) fn bytes(&self, arguments: &[&str], input: &[u8]) -> Result<Vec<u8>, String> {
        let output = self.output(arguments, input);
        if output.status.success() {
            return Ok(output.stdout);
        }
        let said = programs::said(&output);
        let code = output.status.code().unwrap_or(-1);
        Err(format!("{} {}: {code}: {}", self.name, arguments.join(" "), said.trim()))
    }

    /// Runs it, and answers what it printed as text.
    ///
    /// # Errors
    /// With the command and what it said, when it fails.
    pub(crate) fn run(&self, arguments: &[&str]) -> Result<String, String> {
        self.bytes(arguments, b"").map(|bytes| String::from_utf8_lossy(&bytes).trim().to_owned())
    }
}

impl Drop for Client<'_> {
    fn drop(&mut self) {
        // Where it is not ours alone, nothing of ours is left.
        let _ = self.run(&["network", "rm", &self.network]);
    }
}

fn docker(host: &Host, socket: &Path) -> Command {
    let mut command = host.command("docker");
    command.arg("--host").arg(format!("unix://{}", socket.display()));
    for name in ["DOCKER_HOST", "DOCKER_CONTEXT", "DOCKER_API_VERSION", "DOCKER_TLS_VERIFY"] {
        command.env_remove(name);
    }
    command.env("DOCKER_CONFIG", socket.with_extension("config"));
    command
}
