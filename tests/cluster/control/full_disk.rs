//! The disk of a controller fills up: it opens again whatever that has interrupted, and what it had acknowledged is there.

mod sweep;

use std::collections::BTreeSet;
use std::time::Duration;

use itest::controllers::Controllers;
use itest::disk::Disk;
use itest::host::Lan;
use itest::{programs, wait};

use super::create;
use crate::SOON;

/// What is left on the disk in each round, in KiB: it fills up at another write each time.
const LEFT: [u64; 8] = [0, 4, 8, 16, 28, 40, 64, 120];

#[test]
fn what_a_full_disk_interrupts_opens_again_with_all_that_was_acknowledged() {
    let lan = Lan::new();
    let dir = crate::scratch();
    // Too small for a reserve.
    let disk = Disk::make(&dir.path().join("image"), &dir.path().join("one"), 96);
    let hosts = lan.hosts(1);
    let mut group = Controllers::start(&hosts, &dir.path().join("one"));
    let mut acknowledged = BTreeSet::new();
    for left in LEFT {
        disk.fill(left << 10);
        for number in 0..12 {
            let name = format!("s{left}-{number}");
            if group.try_ctl(&create(&name)).status.success() {
                acknowledged.insert(name);
            }
        }
        group.kill(0, "KILL");
        // As a service manager does.
        for _ in 0..3 {
            group.restart(0);
            std::thread::sleep(Duration::from_millis(300));
            group.kill(0, "KILL");
        }
        disk.free();
        group.restart(0);
        let found =
            wait::until("it answers when there is room again", SOON, || group.try_json(&["service", "ls"]));
        let found = found.to_string();
        let lost: Vec<_> =
            acknowledged.iter().filter(|name| !found.contains(&format!("\"{name}\""))).collect();
        assert!(lost.is_empty(), "{left} KiB were left: of {} were lost {lost:?}", acknowledged.len());
    }
    assert!(acknowledged.len() > 8, "{acknowledged:?}");
    group.kill(0, "KILL");
}

#[test]
fn a_controller_works_on_a_disk_that_is_full() {
    let lan = Lan::new();
    let dir = crate::scratch();
    let disk = Disk::make(&dir.path().join("image"), &dir.path().join("one"), 512);
    let hosts = lan.hosts(1);
    let mut group = Controllers::start(&hosts, &dir.path().join("one"));
    group.ctl(&create("before"));
    for round in 0..3 {
        disk.fill(0);
        group.ctl(&create(&format!("s{round}")));
        group.kill(0, "KILL");
        disk.fill(0);
        group.restart(0);
        wait::until("it starts", SOON, || {
            let output = group.try_ctl(&["service", "rm", &format!("s{round}")]);
            if output.status.success() { Ok(()) } else { Err(programs::said(&output)) }
        });
    }
    assert_eq!(group.try_json(&["service", "ls"]).map(|list| list.as_array().map(Vec::len)), Ok(Some(1)));
    group.kill(0, "KILL");
}
