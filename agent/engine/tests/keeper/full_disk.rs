//! Programs whose log cannot be written for a while: the filesystem of their state has no room left.

use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_runtime::container::LogPolicy;
use rustix::mount::{MountFlags, UnmountFlags};
use testkit::wait::until_true;

use super::{Scratch, wait_for};

const LINES: usize = 20_000;

/// A small filesystem on a keeper's data directory.
pub(super) struct Disk {
    at: PathBuf,
}

impl Disk {
    pub(super) fn new(at: &Path) -> Disk {
        std::fs::create_dir_all(at).unwrap();
        rustix::mount::mount("tmpfs", at, "tmpfs", MountFlags::empty(), c"size=512k").unwrap();
        Disk { at: at.to_owned() }
    }

    fn fill(&self) {
        let written = std::fs::write(self.at.join("filler"), vec![0; 1 << 20]);
        assert_eq!(written.unwrap_err().raw_os_error(), Some(28), "there is no room left");
    }

    fn free(&self) {
        std::fs::remove_file(self.at.join("filler")).unwrap();
        rustix::mount::mount_remount(&self.at, MountFlags::empty(), c"size=16m").unwrap();
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = rustix::mount::unmount(&self.at, UnmountFlags::DETACH);
    }
}

/// Writes many lines to a full disk; answers whether it got through them while the disk was full, and its log.
fn write_to_a_full_disk(policy: LogPolicy) -> (bool, String) {
    // Mounted before the keeper starts, which keeps the mounts of its data directory only.
    let (scratch, disk) = Scratch::prepared(|dir| Disk::new(&dir.join("data")));
    let script = format!(
        "i=0; while [ $i -lt {LINES} ]; do echo line $i; i=$((i+1)); done; >/through; \
         while [ ! -e /go ]; do sleep 0.05; done; echo after"
    );
    let mut spec = scratch.spec("full", &script);
    spec.state_dir = disk.at.join("full");
    std::fs::create_dir(&spec.state_dir).unwrap();
    spec.log = LogPolicy { driver: spec.log.driver, ..policy };
    let mut client = scratch.client();
    let mut events = scratch.client().events().unwrap();
    client.create(&spec, None).unwrap();
    disk.fill();
    client.start("full").unwrap();
    let root = scratch.dir.path().join("rootfs");
    let journal = || scratch.journal();
    // It waits with a full pipe, or it has come to its end.
    if spec.log.buffer.is_some() {
        until_true("the program is through", || root.join("through").exists());
    } else {
        std::thread::sleep(Duration::from_secs(2));
    }
    let is_through = root.join("through").exists();
    disk.free();
    until_true("the program is through", || root.join("through").exists());
    // Or what comes after could be missing too.
    if is_through {
        let log = spec.state_dir.join("full-json.log");
        until_true("the log is written again", || {
            std::fs::read_to_string(&log).unwrap().contains("missing here")
        });
    }
    std::fs::write(root.join("go"), "").unwrap();
    assert_eq!(wait_for(&mut events, "full").code, 0, "{}", journal());
    client.delete("full").unwrap();
    let log = super::read_log(&spec.state_dir, "full");
    (is_through, log)
}

#[test]
fn a_program_waits_for_a_full_disk_and_every_line_is_kept() {
    let (is_through, log) = write_to_a_full_disk(LogPolicy::default());
    assert!(!is_through, "it did not wait");
    let expected: String = (0..LINES).map(|number| format!("line {number}\n")).collect();
    assert!(log == expected + "after\n", "lines are missing: {} of them are there", log.lines().count());
}

#[test]
fn a_program_that_never_waits_gets_through_and_its_log_says_what_is_missing() {
    let (is_through, log) = write_to_a_full_disk(LogPolicy { buffer: Some(50_000), ..LogPolicy::default() });
    assert!(is_through);
    let said = log.lines().find(|line| line.contains("are missing here")).expect("the log says it");
    let missing: usize = said.split(' ').nth(1).and_then(|word| word.parse().ok()).expect("a number");
    let kept = log.lines().filter(|line| line.starts_with("line ")).count();
    assert!(kept > 100 && missing > 100, "{said}");
    assert_eq!(kept + missing, LINES, "{said}");
    assert!(log.ends_with("after\n"));
}
