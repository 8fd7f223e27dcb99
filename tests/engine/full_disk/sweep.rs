//! The disk fills up before each single write of an agent. Once there is room again the same agent works, and the next one has
//! everything that was acknowledged. `make test` takes some of the writes, `make full-disk` all.

use std::collections::BTreeSet;

use itest::disk::{self, Disk};
use itest::host::Host;
use itest::registry::{ADDRESS, Registry};
use itest::solo::Solo;
use itest::trace::Seen;
use itest::{dev, image, programs, wait};

use super::kept;
use crate::{SOON, scratch};

/// An agent with an image, a volume and a running container `web`, on a disk that is too small for a reserve.
struct Bench<'h> {
    solo: Solo<'h>,
    disk: &'h Disk,
    registry: Registry<'h>,
    acknowledged: BTreeSet<String>,
}

fn on_bench(test: impl FnOnce(&mut Bench<'_>)) {
    let host = Host::new("sweep");
    let dir = scratch();
    let root = dir.path().join("disk");
    let disk = Disk::make(&dir.path().join("image"), &root, 200);
    let registry = Registry::start(&host, dir.path());
    registry.push("busybox", "1", &image::busybox(&["sleep", "100000"]));
    let solo = Solo::start(&host, &root);
    solo.ctl(&["run", "-d", "--name", "web", "--volume", "data:/data", &format!("{ADDRESS}/busybox:1")]);
    let acknowledged = kept(&solo);
    test(&mut Bench { solo, disk: &disk, registry, acknowledged });
}

impl Bench<'_> {
    /// Runs a line of `ctl` that makes `made`, on a disk that is full from write `at` on.
    fn attempt(&mut self, at: usize, made: &str, line: &str) -> Seen {
        let line: Vec<&str> = line.split(' ').collect();
        let trace = self.disk.fill_before_write(self.solo.agent_pid(), at);
        let output = self.solo.try_ctl(&line);
        let seen = trace.end();
        let said = programs::said(&output);
        let what = format!("{line:?}, {seen:?}: {said}");
        if output.status.success() {
            self.acknowledged.insert(made.to_owned());
        } else {
            assert!(said.to_lowercase().contains("no space left"), "the reason is not named: {what}");
        }
        if seen.stopped_before.is_some() {
            self.disk.free();
        }
        let output = self.solo.try_ctl(&["volume", "create", &format!("after-{at}")]);
        assert!(output.status.success(), "{what}\nwith room again: {}", programs::said(&output));
        self.acknowledged.insert(format!("volume after-{at}"));
        self.solo.kill_agent();
        self.restart(&what);
        seen
    }

    /// Starts an agent on a disk that is full from write `at` on.
    fn attempt_start(&mut self, at: usize) -> Seen {
        let agent = self.solo.launch();
        let trace = self.disk.fill_before_write(agent, at);
        wait::until("the agent answers or exits", SOON, || {
            let is_decided = dev::has_exited(agent) || self.solo.try_ctl(&["ps"]).status.success();
            if is_decided { Ok(()) } else { Err(format!("neither, at write {at}")) }
        });
        let seen = trace.end();
        if !dev::has_exited(agent) {
            self.solo.kill_agent();
        }
        if seen.stopped_before.is_some() {
            self.disk.free();
        }
        self.restart(&format!("start, {seen:?}"));
        seen
    }

    fn restart(&mut self, what: &str) {
        eprintln!("{what}");
        self.solo.start_again();
        let found = kept(&self.solo);
        let lost: Vec<_> = self.acknowledged.difference(&found).collect();
        assert!(lost.is_empty(), "{what}\nlost: {lost:?}");
    }

    /// The image can be made again, and is whole.
    fn check_image(&mut self, name: &str, line: &str) {
        self.solo.ctl(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(self.solo.ctl(&["run", "--rm", name, "cat", "/mark"]), "whole\n");
        self.solo.ctl(&["image", "rm", name]);
        self.acknowledged.remove(&format!("image {name}"));
    }
}

#[test]
fn a_first_start_is_completed_by_the_next() {
    on_bench(|bench| {
        bench.acknowledged.clear();
        disk::sweep("the first start of an agent", |at| {
            bench.solo.stop();
            std::fs::remove_dir_all(bench.solo.root().join("data")).expect("nothing uses it");
            bench.attempt_start(at)
        });
    });
}

#[test]
fn a_restart_loses_nothing() {
    on_bench(|bench| {
        disk::sweep("a restart of an agent", |at| {
            bench.solo.kill_agent();
            let seen = bench.attempt_start(at);
            assert_eq!(bench.solo.ctl(&["ps", "--format", "{{.Names}}"]), "web\n");
            seen
        });
    });
}

#[test]
fn creating_a_container_loses_nothing() {
    on_bench(|bench| {
        disk::sweep("run", |at| {
            let line = format!("run -d --name c{at} --volume v{at}:/etc {ADDRESS}/busybox:1");
            let seen = bench.attempt(at, &format!("container c{at}"), &line);
            if kept(&bench.solo).contains(&format!("container c{at}")) {
                bench.solo.ctl(&["container", "rm", "--force", &format!("c{at}")]);
            }
            bench.acknowledged.remove(&format!("container c{at}"));
            // A volume that was being filled from the image is whole.
            let volume = format!("v{at}:/etc");
            let image = format!("{ADDRESS}/busybox:1");
            let users = bench.solo.ctl(&["run", "--rm", "--volume", &volume, &image, "cat", "/etc/passwd"]);
            assert!(users.contains("nobody"), "at write {at}: {users:?}");
            seen
        });
    });
}

#[test]
fn a_pull_loses_nothing() {
    on_bench(|bench| {
        let mut tree = image::busybox_tree(&[]);
        tree.file("mark", 0o644, b"whole\n");
        bench.registry.push("marked", "1", &tree.image(&["true"]));
        let name = format!("{ADDRESS}/marked:1");
        let line = format!("image pull --quiet {name}");
        disk::sweep("pull", |at| {
            let seen = bench.attempt(at, &format!("image {name}"), &line);
            bench.check_image(&name, &line);
            seen
        });
    });
}

#[test]
fn a_commit_loses_nothing() {
    on_bench(|bench| {
        bench.solo.ctl(&["exec", "web", "sh", "-c", "echo whole > /mark"]);
        disk::sweep("commit", |at| {
            let seen = bench.attempt(at, "image mine:1", "commit web mine:1");
            bench.check_image("mine:1", "commit web mine:1");
            seen
        });
    });
}
