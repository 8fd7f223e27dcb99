//! A pull does not push the trash out, and says how to go on.

use itest::disk::Disk;
use itest::host::Host;
use itest::registry::{ADDRESS, Registry};
use itest::solo::Solo;
use itest::{image, programs};

use crate::scratch;

#[test]
fn a_pull_that_would_cost_the_trash_is_refused_until_that_is_purged() {
    let host = Host::new("trsh");
    let dir = scratch();
    let root = dir.path().join("disk");
    let disk = Disk::make(&dir.path().join("image"), &root, 500);
    let registry = Registry::start(&host, dir.path());
    registry.push("new", "1", &image::busybox(&["true"]));
    let solo = Solo::start(&host, &root);

    solo.run("volume create old");
    solo.run("volume create new");
    let said = programs::said(&solo.try_ctl(&["volume", "rename", "--replace", "new", "old"]));
    assert!(said.contains("ctl volume undelete old.trash-"), "{said}");
    assert!(solo.run("volume trash").contains("replaced by a rename"));

    // Between 2 % and 3 % of the disk.
    disk.leave(11 << 20);
    let pull = ["image", "pull", &format!("{ADDRESS}/new:1")];
    let (_, said) = solo.refused(&pull);
    assert!(said.contains("no room for the pull") && said.contains("ctl volume purge"), "{said}");

    solo.run("volume purge old");
    solo.ctl(&pull);
}
