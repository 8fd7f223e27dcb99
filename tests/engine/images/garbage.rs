//! What a crash or a failure leaves, and who removes it.

use std::time::Duration;

use itest::disk::Disk;
use itest::host::Host;
use itest::registry::{ADDRESS, Registry};
use itest::solo::Solo;
use itest::{image, wait};

use super::{contents, load, names};
use crate::{SOON, scratch};

#[test]
fn the_next_start_removes_what_a_crash_left_and_keeps_the_rest() {
    let host = Host::new("imgc");
    let dir = scratch();
    let mut solo = Solo::start(&host, dir.path());
    load(&solo, "box:1", &["sleep", "1000"]);
    solo.ctl(&["run", "-d", "--name", "web", "box:1"]);
    solo.ctl(&["image", "rm", "--force", "box:1"]);
    let whole = contents(dir.path());
    solo.kill_agent();
    // A blob that no image came to name, one that was still coming, and layers of the same kinds.
    let agent = dir.path().join("data/agent");
    std::fs::write(agent.join("content/blobs/sha256").join("ab".repeat(32)), "nobody's").unwrap();
    std::fs::write(agent.join("content/ingest/7"), "half").unwrap();
    for folder in ["layers/".to_owned() + &"cd".repeat(32), "incoming/3".to_owned(), "trash/4".to_owned()] {
        std::fs::create_dir_all(agent.join("snapshots").join(folder).join("etc")).unwrap();
    }
    solo.start_again();
    wait::until("only what is in use is left", SOON, || {
        let now = contents(dir.path());
        if now == whole { Ok(()) } else { Err(format!("{:?}", now.symmetric_difference(&whole))) }
    });
    assert_eq!(solo.ctl(&["exec", "web", "echo", "alive"]), "alive\n");
    solo.ctl(&["container", "rm", "--force", "web"]);
}

/// Two images of a registry, of which one is run, and one that was loaded; then the agent is one that finds the disk
/// full whatever is on it.
#[test]
fn for_want_of_room_only_what_can_be_pulled_again_goes() {
    let host = Host::new("imgf");
    let dir = scratch();
    let registry = Registry::start(&host, dir.path());
    for name in ["used", "unused"] {
        registry.push(name, "1", &image::busybox(&["sleep", "1000", name]));
    }
    let mut solo = Solo::start_with(
        &host,
        dir.path(),
        &["--image-gc-high", "1", "--image-gc-low", "0", "--image-gc-interval", "1", "--image-gc-spare", "3"],
    );
    let begun = std::time::Instant::now();
    for name in ["used", "unused"] {
        solo.ctl(&["image", "pull", &format!("{ADDRESS}/{name}:1")]);
    }
    load(&solo, "loaded:1", &["true"]);
    solo.ctl(&["run", "-d", "--name", "web", &format!("{ADDRESS}/used:1"), "sleep", "1000"]);

    let unused = format!("{ADDRESS}/unused:1");
    wait::until("the unused image goes", SOON, || {
        let now = names(&solo);
        if now.contains(&unused) { Err(format!("{now:?}")) } else { Ok(()) }
    });
    assert!(begun.elapsed().as_secs() >= 3, "an image that was just pulled is spared");
    // Time to remove too much.
    std::thread::sleep(Duration::from_secs(3));
    let stay = ["loaded:1".to_owned(), format!("{ADDRESS}/used:1"), "roadstead/hello:latest".to_owned()];
    assert_eq!(names(&solo), stay);
    assert_eq!(solo.ctl(&["exec", "web", "echo", "alive"]), "alive\n");
    assert_eq!(solo.ctl(&["run", "--rm", "loaded:1", "echo", "here"]), "here\n");
    solo.ctl(&["container", "rm", "--force", "web"]);
    solo.stop();
}

#[test]
fn a_host_frees_disk_space_only_while_it_is_in_a_cluster() {
    let host = Host::new("imgj");
    let dir = scratch();
    let root = dir.path().join("disk");
    let disk = Disk::make(&dir.path().join("image"), &root, 500);
    let registry = Registry::start(&host, dir.path());
    registry.push("unused", "1", &image::busybox(&["true"]));
    let unused = format!("{ADDRESS}/unused:1");
    let solo = Solo::start_with(&host, &root, &["--image-gc-interval", "1", "--image-gc-spare", "0"]);
    let stays = || {
        solo.ctl(&["image", "pull", &unused]);
        std::thread::sleep(Duration::from_secs(3));
        assert!(names(&solo).contains(&unused));
    };
    disk.fill(55 << 20);
    stays();

    solo.ctl(&["cluster", "init", "--advertise", "127.0.0.1"]);
    wait::until("the unused image is removed", SOON, || {
        let now = names(&solo);
        if now.contains(&unused) { Err(format!("{now:?}")) } else { Ok(()) }
    });
    solo.ctl(&["cluster", "leave", "--force"]);
    stays();
}
