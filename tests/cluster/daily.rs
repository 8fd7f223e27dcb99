//! What a developer who knows Compose does all day, from a laptop: its verbs, variables, and deploys that fail.

mod failures;
mod migrations;
mod stopping;
mod variables;
mod verbs;

use std::io::Write as _;
use std::process::{Output, Stdio};

use itest::programs::{self, Daemon};
use itest::screen::{self, Screen};

use crate::app::{App, TASK};

impl App<'_> {
    /// Writes the Compose file, in which `<<: *task` is a task with nothing to do.
    fn compose(&self, file: &str) {
        self.write("compose.yaml", format!("{TASK}{file}"));
    }

    /// All that a command prints, which has to fail with this code.
    #[track_caller]
    fn fails(&self, line: &str, code: i32) -> String {
        let (exit, said) = crate::failure(&programs::output(&mut self.command(line)));
        assert_eq!(exit, code, "ctl {line}: {said}");
        said
    }

    /// Runs a command with this on its standard input.
    fn piped(&self, input: &str, line: &str) -> Output {
        let mut command = self.command(line);
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("ctl starts");

        child.stdin.take().expect("it is piped").write_all(input.as_bytes()).expect("ctl reads");
        child.wait_with_output().expect("ctl ends")
    }

    /// Runs a command on a terminal, and types the keys of each step when its text has appeared.
    #[track_caller]
    fn typed(&self, line: &str, steps: &[(&str, &[u8])]) -> (i32, String) {
        let mut command = self.laptop.host.command("script");
        command.args(["-qec", &format!("{} {line}", programs::ours("ctl").display()), "/dev/null"]);
        command
            .current_dir(&self.project)
            .env("ROADSTEAD_CONFIG", self.root().join("config.json"))
            .env("TERM", "dumb");

        screen::converse(&mut command, steps)
    }

    /// Starts a command, and shows all that it prints as it comes.
    fn watch(&self, line: &str) -> (Daemon, Screen) {
        let mut command = self.laptop.host.command("sh");
        command.args(["-c", &format!("exec {} {line} 2>&1", programs::ours("ctl").display())]);
        command.current_dir(&self.project).env("ROADSTEAD_CONFIG", self.root().join("config.json"));

        let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().expect("sh starts");
        let screen = Screen::of(&mut child);
        (Daemon(child), screen)
    }

    /// The value of a variable in a service's task, or `unset`.
    #[track_caller]
    fn variable(&self, service: &str, name: &str) -> String {
        self.sh(service, &format!("echo \"${{{name}-unset}}\"")).trim().to_owned()
    }

    /// The IDs of a service's running tasks.
    #[track_caller]
    fn task_ids(&self, service: &str) -> Vec<String> {
        self.cluster.running(service).iter().map(|task| itest::ctl::text(task, "id")).collect()
    }
}

#[track_caller]
fn assert_has(said: &str, text: &str) {
    assert!(said.contains(text), "{text:?} is missing in: {said}");
}
