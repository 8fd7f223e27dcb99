//! Docker's Swarm commands, by its real client, against a Roadstead cluster.

mod beside;
mod grants;
mod membership;
mod objects;
mod services;
mod stacks;

use std::path::Path;
use std::process::{Output, Stdio};

use itest::dev::Dev;
use itest::host::Host;
use itest::programs;
use itest::registry::{ADDRESS, Registry};

use crate::{Docker, clients, scratch};

/// A program that says who it is, and ends at once when it is told to.
const IDLE: &str = "trap exit TERM; echo out $WORD; echo err $WORD >&2; sleep 600 & wait";

/// A client of version 28 or later, at a socket.
fn client(socket: &Path) -> Docker {
    let program = clients().pop().expect("docker is installed");
    Docker { program, host: format!("unix://{}", socket.display()), config: socket.with_extension("config") }
}

/// Runs a test against `ctl dev`, with the name of an image of busybox.
fn with_cluster(label: &str, test: impl FnOnce(&Dev<'_>, &Docker, &str)) {
    let host = Host::new(label);
    let dir = scratch();
    let _registry = Registry::with_busybox(&host, dir.path());
    let dev = Dev::start(&host, dir.path(), &[]);
    test(&dev, &client(&crate::socket(&dev)), &format!("{ADDRESS}/busybox:1"));
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

impl Docker {
    /// Runs a line whose words have no spaces, and answers its stdout.
    #[track_caller]
    fn line(&self, line: &str) -> String {
        self.run(&words(line)).trim().to_owned()
    }

    /// Runs a command that may wait for the cluster, for two minutes at most.
    fn patiently(&self, arguments: &[&str]) -> Output {
        let mut command = std::process::Command::new("timeout");
        command.arg("120").arg(&self.program).args(["-H", &self.host]).args(arguments);
        programs::output(command.env("DOCKER_CONFIG", &self.config).stdin(Stdio::null()))
    }

    /// As [`Docker::patiently`]; answers whether it succeeded, and all it said.
    fn follow(&self, arguments: &[&str]) -> (bool, String) {
        let output = self.patiently(arguments);
        let said = [output.stdout, output.stderr].concat();
        (output.status.success(), String::from_utf8_lossy(&said).into_owned())
    }

    /// As [`Docker::follow`], for a command that must succeed and say `text`.
    #[track_caller]
    fn until(&self, text: &str, arguments: &[&str]) {
        let (has_succeeded, said) = self.follow(arguments);
        assert!(has_succeeded && said.contains(text), "{arguments:?} should say {text:?}: {said}");
    }

    #[track_caller]
    fn refuses(&self, line: &str, text: &str) {
        let said = self.refused(&words(line));
        assert!(said.contains(text), "{line} should say {text:?}: {said}");
    }

    /// The ids of the tasks of a service that are to run.
    #[track_caller]
    fn tasks(&self, service: &str) -> Vec<String> {
        let ids = self.line(&format!("service ps -q --filter desired-state=running {service}"));
        ids.lines().map(str::to_owned).collect()
    }
}
