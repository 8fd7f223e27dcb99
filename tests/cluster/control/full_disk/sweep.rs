//! The disk fills up before each single write of a controller. Once there is room again it starts, with everything that it had
//! acknowledged. `make test` takes some of the writes, `make full-disk` all.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use itest::controllers::Controllers;
use itest::disk::{self, Disk};
use itest::host::Lan;
use itest::trace::{Seen, Trace};
use itest::{dev, programs, wait};

use crate::SOON;
use crate::control::create;

/// One controller, on a disk that is too small for a reserve.
struct Bench<'h> {
    group: Controllers<'h>,
    disk: &'h Disk,
    acknowledged: BTreeSet<String>,
}

fn on_bench(test: impl FnOnce(&mut Bench<'_>)) {
    let lan = Lan::new();
    let dir = crate::scratch();
    let disk = Disk::make(&dir.path().join("image"), &dir.path().join("one"), 200);
    // What the controller says is read here, so it goes to a disk with room.
    symlink(dir.path().join("log"), dir.path().join("one/c0.log")).expect("the disk is writable");
    let hosts = lan.hosts(1);
    let group = Controllers::start(&hosts, &dir.path().join("one"));
    let mut bench = Bench { group, disk: &disk, acknowledged: BTreeSet::new() };
    bench.create("before");
    test(&mut bench);
}

impl Bench<'_> {
    fn create(&mut self, name: &str) {
        if self.group.try_ctl(&create(name)).status.success() {
            self.acknowledged.insert(name.to_owned());
        }
    }

    fn fill_before_write(&self, at: usize) -> Trace {
        self.disk.fill_before_write(self.group.pid(0).expect("it was started"), at)
    }

    /// Starts the controller on a disk that is full from write `at` on, and waits until it has exited or `is_done`.
    fn attempt_start(&mut self, at: usize, is_done: impl Fn(&Self) -> bool) -> Seen {
        self.group.restart(0);
        let trace = self.fill_before_write(at);
        wait::until("the controller is done or exits", SOON * 4, || {
            let has_exited = self.group.pid(0).is_none_or(dev::has_exited);
            if has_exited || is_done(self) { Ok(()) } else { Err(format!("neither, at write {at}")) }
        });
        self.recover(trace)
    }

    /// Whether the controller's log has these words.
    fn has_logged(&self, words: &str) -> bool {
        fs::read_to_string(self.group.log(0)).is_ok_and(|log| log.contains(words))
    }

    fn stop(&mut self) {
        if self.group.pid(0).is_some() {
            self.group.kill(0, "KILL");
        }
        fs::write(self.group.log(0), "").expect("the test's directory is writable");
    }

    /// Ends trace and controller, makes room, and sees the next controller work.
    fn recover(&mut self, trace: Trace) -> Seen {
        let seen = trace.end();
        eprintln!("{seen:?}");
        self.group.kill(0, "KILL");
        if seen.stopped_before.is_some() {
            self.disk.free();
        }
        self.group.restart(0);
        let found = wait::until("it answers when there is room again", SOON * 4, || {
            // A first start makes the administrator's certificate.
            self.group.keep_admin();
            self.group.try_json(&["service", "ls"])
        });
        let found = found.to_string();
        let lost: Vec<_> =
            self.acknowledged.iter().filter(|name| !found.contains(&format!("\"{name}\""))).collect();
        assert!(lost.is_empty(), "{seen:?}: lost {lost:?}");
        seen
    }
}

#[test]
fn a_first_start_is_completed_by_the_next() {
    on_bench(|bench| {
        bench.acknowledged.clear();
        disk::sweep("the first start of a controller", |at| {
            bench.stop();
            fs::remove_dir_all(bench.group.data(0)).expect("nothing uses it");
            bench.attempt_start(at, |bench| bench.has_logged("controller is ready"))
        });
    });
}

#[test]
fn a_restart_loses_nothing() {
    on_bench(|bench| {
        disk::sweep("a restart of a controller", |at| {
            bench.stop();
            bench.attempt_start(at, |bench| bench.has_logged("controller is ready"))
        });
    });
}

#[test]
fn commands_lose_nothing() {
    on_bench(|bench| {
        disk::sweep("commands", |at| {
            let trace = bench.fill_before_write(at);
            for number in 0..2 {
                if !bench.group.pid(0).is_some_and(dev::has_exited) {
                    bench.create(&format!("s{at}-{number}"));
                }
            }
            bench.recover(trace)
        });
    });
}

/// A snapshot is due after 64 MiB of entries, also of those that a start reads.
#[test]
fn a_snapshot_loses_nothing() {
    on_bench(|bench| {
        let data = bench.group.data(0);
        let saved = crate::scratch();
        let copy = |from: &_, to: &_| programs::succeed(Command::new("cp").arg("-aT").args([from, to]));
        let obstacle = data.join("raft/snapshot.new");
        let value = saved.path().join("value");
        fs::create_dir(&obstacle).expect("the disk is writable");
        let names = (0..).map(|number| format!("large-{number}"));
        fs::write(&value, vec![b'x'; 1000 << 10]).expect("the test's directory is writable");
        for name in names.take_while(|_| !bench.has_logged("cannot write a snapshot")) {
            bench.group.ctl(&["config", "create", &name, &value.to_string_lossy()]);
            bench.group.ctl(&["config", "rm", &name]);
        }
        bench.stop();
        fs::remove_dir(&obstacle).expect("it is empty");
        let before = saved.path().join("data");
        copy(&data, &before);
        disk::sweep("a start with a snapshot", |at| {
            bench.stop();
            fs::remove_dir_all(&data).expect("nothing uses it");
            copy(&before, &data);
            bench.attempt_start(at, |bench| {
                data.join("raft/snapshot").exists() || bench.has_logged("cannot write a snapshot")
            })
        });
    });
}
