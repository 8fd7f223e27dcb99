//! A cluster for one example, a shell in the example's directory, and the check that nothing is left.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use itest::dev::Dev;
use itest::host::{Host, Lan};
use itest::node::Node;
use itest::{inventory, programs, stand_ins, wait};

/// The directory of all examples.
pub(crate) fn examples() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples")
}

/// An example and its cluster.
pub(crate) struct Stack<'h> {
    pub(crate) dev: Dev<'h>,
    lan: &'h Lan,
    host: &'h Host,
    folder: PathBuf,
}

/// Starts a cluster that has these images, runs `steps`, and expects the cluster and its host to be as they were before.
pub(crate) fn run(example: &str, images: &[&str], steps: impl FnOnce(&Stack<'_>)) {
    let lan = Lan::new();
    let host = lan.host("example");
    let dir = itest::scratch();
    let controller = format!("{}:7443", host.address());
    let agent = format!("{}:7444", host.address());
    let dev = Dev::start(&host, dir.path(), &["--controller", &controller, "--agent", &agent]);
    for image in images {
        stand_ins::provide(&dev, &[], image);
    }
    let stack = Stack { dev, lan: &lan, host: &host, folder: examples().join(example) };
    let before = stack.everything();
    steps(&stack);
    wait::until("the example leaves nothing behind", wait::SOON, || {
        let after = stack.everything();
        let changed: Vec<&String> = after.symmetric_difference(&before).collect();
        if changed.is_empty() { Ok(()) } else { Err(format!("{changed:#?}")) }
    });
}

impl Stack<'_> {
    fn shell(&self, line: &str) -> Command {
        let ctl = programs::ours("ctl");
        let ours = ctl.parent().expect("a program is in a directory").display();
        let root = self.dev.root();
        let mut command = self.host.command("sh");
        command.args(["-c", line]).current_dir(&self.folder).env_clear();
        command.env("PATH", format!("{ours}:/usr/local/bin:/usr/bin:/bin")).env("HOME", root);
        command.env("ROADSTEAD_CONFIG", root.join("config.json"));
        command.env("DOCKER_HOST", format!("unix://{}/data/run/docker.sock", root.display()));
        command
    }

    /// Runs a line in the example's directory, which must succeed, and returns its trimmed output.
    #[track_caller]
    pub(crate) fn sh(&self, line: &str) -> String {
        programs::succeed(&mut self.shell(line)).trim().to_owned()
    }

    /// Runs a line that may fail.
    pub(crate) fn try_sh(&self, line: &str) -> Output {
        programs::output(&mut self.shell(line))
    }

    /// The body of the first successful response: a server without a health check may not listen yet.
    #[track_caller]
    pub(crate) fn get(&self, url: &str) -> String {
        wait::until(url, wait::SOON, || {
            let output = self.try_sh(&format!("curl -fsS --max-time 20 {url}"));
            let said = programs::said(&output).trim().to_owned();
            if output.status.success() { Ok(said) } else { Err(said) }
        })
    }

    /// Waits until this is the response.
    #[track_caller]
    pub(crate) fn expect(&self, url: &str, body: &str) {
        wait::until(url, wait::SOON, || {
            let got = self.get(url);
            if got == body { Ok(()) } else { Err(got) }
        });
    }

    /// Runs a test while another host, which has busybox, is a node too. It must leave no container there.
    pub(crate) fn with_second_node(&self, test: impl FnOnce(&Host)) {
        let host = self.lan.host("second");
        let _node = Node::new(&self.dev, &host, "second").start();
        self.dev.wait_for_nodes(2);
        stand_ins::provide(&self.dev, &["--node", "second"], "busybox");
        test(&host);
        assert_eq!(self.dev.json(&["container", "ls", "--all", "--node", "second"]), serde_json::json!([]));
        self.dev.run("node rm --force second");
    }

    /// What `ctl` lists, and what is on the host.
    fn everything(&self) -> BTreeSet<String> {
        let mut found = inventory::of(self.host, self.dev.root());
        // The first build creates it; like the build cache, it is meant to stay.
        found.remove("file agent/build-history");
        for kind in ["service", "secret", "config", "network", "volume", "image"] {
            let listed = self.dev.json(&[kind, "ls"]);
            let objects = listed.as_array().expect("a list").iter();
            found.extend(objects.map(|object| format!("{kind} {} {}", object["id"], object["name"])));
        }
        found
    }
}
