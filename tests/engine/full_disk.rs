//! The disk of an agent fills up: it starts again whatever that has interrupted, with all that it had acknowledged, and
//! what lies on the disk can be removed by it.

mod sweep;
mod trash;

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use itest::disk::Disk;
use itest::host::Host;
use itest::registry::{ADDRESS, Registry};
use itest::solo::Solo;
use itest::{image, programs};

use crate::scratch;

/// What is left on the disk in each round, in KiB: it fills up at another write each time.
const LEFT: [u64; 8] = [0, 4, 8, 20, 36, 64, 150, 600];

/// Starts an agent and kills it a moment later, if it still runs.
fn try_to_start(host: &Host, root: &Path) {
    let mut command = host.command(programs::ours("agent"));
    command.arg("--data-dir").arg(root.join("data/agent")).arg("--run-dir").arg(root.join("data/run"));
    let mut agent = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("nsenter starts");
    std::thread::sleep(Duration::from_millis(700));
    agent.kill().and_then(|()| agent.wait()).expect("it was our child");
}

/// What an agent has, by kind and name.
fn kept(solo: &Solo<'_>) -> BTreeSet<String> {
    let names = |kind: &str, line: &[&str]| -> Vec<String> {
        solo.ctl(line).lines().map(|name| format!("{kind} {name}")).collect()
    };
    let mut all = names("container", &["ps", "--all", "--format", "{{.Names}}"]);
    all.extend(names("volume", &["volume", "ls", "--quiet"]));
    all.extend(names("image", &["image", "ls", "--format", "{{.Repository}}:{{.Tag}}"]));
    all.into_iter().collect()
}

/// Does what takes room; answers what was acknowledged.
fn work(solo: &Solo<'_>, round: u64) -> BTreeSet<String> {
    let busybox = format!("{ADDRESS}/busybox:1");
    let mut done = BTreeSet::new();
    let mut attempt = |what: String, line: &[&str]| {
        if solo.try_ctl(line).status.success() {
            done.insert(what);
        }
    };
    for number in 0..4 {
        let name = format!("r{round}-{number}");
        attempt(format!("volume {name}"), &["volume", "create", &name]);
        let script = "dd if=/dev/zero of=/big bs=1k count=200; sleep 1000";
        attempt(format!("container {name}"), &["run", "-d", "--name", &name, &busybox, "sh", "-c", script]);
        attempt(format!("image mine:{name}"), &["container", "commit", &name, &format!("mine:{name}")]);
        let context = scratch();
        let built = format!("built:{name}");
        let dockerfile =
            format!("FROM {busybox}\nCOPY . /{name}\nRUN dd if=/dev/urandom of=/big bs=1k count=20");
        std::fs::write(context.path().join("Dockerfile"), dockerfile).expect("another disk has room");
        attempt(format!("image {built}"), &["build", "--tag", &built, &context.path().to_string_lossy()]);
        let image = format!("{ADDRESS}/more{number}:{round}");
        attempt(format!("image {image}"), &["image", "pull", &image]);
    }
    done
}

#[test]
fn what_a_full_disk_interrupts_starts_again_with_all_that_was_acknowledged() {
    let host = Host::new("full");
    let dir = scratch();
    let root = dir.path().join("disk");
    // Too small for a reserve.
    let disk = Disk::make(&dir.path().join("image"), &root, 200);
    let registry = Registry::with_busybox(&host, dir.path());
    let mut solo = Solo::start(&host, &root);
    solo.ctl(&["image", "pull", &format!("{ADDRESS}/busybox:1")]);
    let mut all = 0;
    for left in LEFT {
        for number in 0..4 {
            let command = format!("{left}-{number}");
            registry.push(&format!("more{number}"), &left.to_string(), &image::busybox(&[&command]));
        }
        disk.fill(left << 10);
        let acknowledged = work(&solo, left);
        all += acknowledged.len();
        solo.kill_agent();
        try_to_start(&host, &root);
        try_to_start(&host, &root);
        disk.free();
        solo.start_again();
        let found = kept(&solo);
        let lost: Vec<_> = acknowledged.difference(&found).collect();
        assert!(lost.is_empty(), "{left} KiB were left: lost {lost:?} of {acknowledged:?}, found {found:?}");
        assert_eq!(solo.ctl(&["run", "--rm", &format!("{ADDRESS}/busybox:1"), "echo", "works"]), "works\n");
        let made: Vec<String> =
            found.iter().filter_map(|one| one.strip_prefix("container ")).map(str::to_owned).collect();
        // The agent removes those of builds by itself.
        for name in made.iter().filter(|name| name.starts_with(&format!("r{left}-"))) {
            solo.ctl(&["container", "rm", "--force", name]);
        }
        solo.ctl(&["image", "prune", "--all", "--force"]);
    }
    assert!(all > 10, "{all}");
}

#[test]
fn a_full_disk_is_freed_by_the_agent_whose_images_fill_it() {
    let host = Host::new("free");
    let dir = scratch();
    let root = dir.path().join("disk");
    let disk = Disk::make(&dir.path().join("image"), &root, 1024);
    let _registry = Registry::with_busybox(&host, dir.path());
    let mut solo = Solo::start(&host, &root);
    let busybox = format!("{ADDRESS}/busybox:1");
    let fill = "dd if=/dev/urandom of=/big bs=1M count=100; sleep 1000";
    solo.ctl(&["run", "-d", "--name", "greedy", &busybox, "sh", "-c", fill]);
    disk.fill(0);
    solo.kill_agent();
    solo.start_again();
    assert_eq!(solo.ctl(&["ps", "--format", "{{.Names}}"]), "greedy\n");
    solo.ctl(&["container", "rm", "--force", "greedy"]);
    solo.ctl(&["run", "--rm", &busybox, "true"]);
}

/// Such a disk refuses writes while it still counts tens of megabytes as free.
#[test]
fn an_agent_starts_on_a_full_disk_of_real_size() {
    let host = Host::new("large");
    let dir = scratch();
    let root = dir.path().join("disk");
    let disk = Disk::make(&dir.path().join("image"), &root, 12 << 10);
    let mut solo = Solo::start(&host, &root);
    solo.ctl(&["volume", "create", "old"]);
    disk.fill(0);
    solo.kill_agent();
    solo.start_again();
    assert_eq!(solo.ctl(&["volume", "rm", "old"]), "old\n");
    disk.free();
}
