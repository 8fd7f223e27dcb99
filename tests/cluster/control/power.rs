//! The power goes while a controller writes: what it had acknowledged is there afterwards.
//!
//! Its data directory is on a file system of its own, in a file. For a cut the controller is stopped where it is, and the
//! file copied: that has what was written to the disk, and nothing of what the kernel still meant to write. Another
//! controller then starts from the copy.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use itest::controllers::Controllers;
use itest::disk::Disk;
use itest::host::Lan;
use itest::{processes, programs, suite, wait};
use parking_lot::Mutex;

use super::{Stopping, create};
use crate::SOON;

/// Of the file system, in megabytes.
const SIZE: u64 = 96;

#[test]
fn nothing_acknowledged_is_lost_when_the_power_goes() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let one = dir.path().join("one");
    let other = dir.path().join("other");
    let image = dir.path().join("image");
    std::fs::create_dir_all(&other).expect("the test's directory is writable");
    let _disk = Disk::make(&image, &one, SIZE);
    let hosts = lan.hosts(2);
    let mut group = Controllers::start(&hosts[..1], &one);
    let pid = group.pid(0).expect("it runs");
    let cuts = suite::setting("ROADSTEAD_POWER_CUTS", suite::sized(1, 10));
    let acknowledged = Mutex::new(BTreeSet::new());
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for number in 0.. {
                if stop.load(Ordering::Relaxed) {
                    break;
                }
                let name = format!("s{number}");
                if programs::output(&mut itest::ctl::ctl(&hosts[0], &one, &create(&name))).status.success() {
                    acknowledged.lock().insert(name);
                }
            }
        });
        let _stopping = Stopping(&stop);
        for cut in 0..cuts {
            let have = || acknowledged.lock().clone();
            let before = have().len();
            wait::closely("more is written", SOON, || {
                if have().len() > before + 3 { Ok(()) } else { Err(String::new()) }
            });
            // A new file each time: a loop device that still has the last one would show its cached contents.
            let copy = dir.path().join(format!("copy{cut}"));
            processes::kill(pid, "STOP");
            let expected = have();
            let copied = std::fs::copy(&image, &copy);
            processes::kill(pid, "CONT");
            copied.expect("there is room");
            let found = after_the_cut(&hosts[1], &copy, &other);
            std::fs::remove_file(&copy).expect("it is ours");
            let lost: Vec<_> = expected.difference(&found).collect();
            assert!(lost.is_empty(), "cut {cut}: of {} were lost {lost:?}", expected.len());
            if cut % 10 == 9 {
                eprintln!("{} cuts, {} services, none lost", cut + 1, expected.len());
            }
        }
    });
    // Its disk goes after it.
    group.kill(0, "KILL");
}

/// The services that a controller knows which starts from the copy.
fn after_the_cut(host: &itest::host::Host, copy: &Path, at: &Path) -> BTreeSet<String> {
    let _disk = Disk::mount(copy, at);
    let mut group = Controllers::found_again(std::slice::from_ref(host), at);
    let list = wait::until("the copy is a cluster", SOON, || group.try_json(&["service", "ls"]));
    group.kill(0, "KILL");
    let names = list.as_array().into_iter().flatten().filter_map(|service| service["name"].as_str());
    names.map(str::to_owned).collect()
}
