//! `ctl deploy` and `ctl stack`, from a project directory as their users run them.

mod builds;
mod compose_keys;
mod data;
mod handover;
mod ports;
mod project_files;
mod protected;
mod refusals;
mod revisions;
mod routes;
mod shop;
mod task_rules;

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use itest::dev::Dev;
use itest::host::Host;
use itest::programs;

/// A directory with a Compose file, on a host with a cluster.
struct Project<'a> {
    dev: &'a Dev<'a>,
    host: &'a Host,
    folder: PathBuf,
    /// Where the contexts of the user are.
    contexts: PathBuf,
}

impl<'a> Project<'a> {
    /// An empty directory, which gives the stack its name.
    fn new(dev: &'a Dev<'a>, host: &'a Host, name: &str) -> Self {
        let folder = dev.root().join(name);
        std::fs::create_dir(&folder).expect("/tmp is writable");
        Self { dev, host, folder, contexts: dev.root().to_owned() }
    }

    fn write(&self, file: impl AsRef<Path>, text: &str) {
        std::fs::write(self.folder.join(file), text).expect("/tmp is writable");
    }

    /// Replaces a text that must be there.
    #[track_caller]
    fn edit(&self, file: &str, old: &str, new: &str) {
        let text = std::fs::read_to_string(self.folder.join(file)).expect("the file is there");
        assert!(text.contains(old), "{file} has no {old:?}");
        self.write(file, &text.replacen(old, new, 1));
    }

    fn command(&self, line: &str) -> Command {
        let mut command = itest::ctl::ctl(self.host, &self.contexts, &line.split(' ').collect::<Vec<_>>());
        command.current_dir(&self.folder);
        command
    }

    fn attempt(&self, line: &str) -> Output {
        programs::output(&mut self.command(line))
    }

    /// Runs `ctl`, which must succeed; its words are separated by spaces.
    #[track_caller]
    fn ctl(&self, line: &str) -> String {
        programs::succeed(&mut self.command(line))
    }

    /// Runs `ctl`, which must fail with this code and say this.
    #[track_caller]
    fn refused(&self, line: &str, code: i32, text: &str) -> String {
        let (exit, said) = crate::failure(&self.attempt(line));
        assert!(exit == code && said.contains(text), "ctl {line}: exit code {exit}: {said}");
        said
    }

    /// The names of all objects of a kind.
    fn names(&self, kind: &str) -> Vec<String> {
        let listed = self.dev.json(&[kind, "ls"]);
        let names = listed.as_array().into_iter().flatten().filter_map(|object| object["name"].as_str());
        names.map(str::to_owned).collect()
    }

    /// The IDs of the tasks that run.
    fn tasks(&self, service: &str) -> Vec<String> {
        self.dev.running(service).iter().map(|task| task["id"].to_string()).collect()
    }
}
