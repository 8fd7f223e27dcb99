//! A rebuild after a small edit unpacks only the difference. Nobody can tell from the image, and no prune takes what it needs.

use std::collections::BTreeSet;
use std::path::Path;

use itest::host::Host;
use itest::solo::Solo;

use super::{contents, load, settles, text};
use crate::scratch;

/// The file `d1/f1` also lies below the copied ones.
const DOCKERFILE: &str =
    "FROM box:1\nRUN mkdir -p /app/d1 && echo below >/app/d1/f1\nCOPY --chown=7:8 src /app\n";
const FILL: &str = "for d in 1 2 3; do mkdir d$d; for f in $(seq 20); do seq $d $f 99999 >d$d/f$f; done; done
    ln d3/f19 d3/linked; ln -s d1 link; truncate -s 1M holes";
const LIST: &str = "cd /app; busybox find . -mindepth 1 | busybox sort | while read -r path; do
    busybox stat -c '%N %a %u:%g %Y' $path; [ ! -f $path ] || { busybox stat -c %h $path; busybox md5sum $path; }; done";

struct Project<'a> {
    host: &'a Host,
    folder: &'a Path,
}

impl Project<'_> {
    fn build(&self, solo: &Solo<'_>, edit: &str, tag: &str) {
        let folder = text(self.folder);
        self.host.sh(&format!("mkdir -p {folder}/src; cd {folder}/src; {edit}"));
        std::fs::write(self.folder.join("Dockerfile"), DOCKERFILE).expect("/tmp is writable");
        solo.ctl(&["build", "--quiet", "--tag", tag, folder]);
    }
}

fn deltas(solo: &Solo<'_>) -> usize {
    std::fs::read_dir(solo.root().join("data/agent/snapshots/deltas")).expect("the agent has made it").count()
}

fn files(solo: &Solo<'_>, image: &str) -> String {
    solo.ctl(&["run", "--rm", image, "sh", "-ec", LIST])
}

#[test]
fn a_rebuilt_image_looks_the_same_on_a_host_that_unpacks_it_whole() {
    let dir = scratch();
    let hosts = [Host::new("delta"), Host::new("whole")];
    let solo = Solo::start(&hosts[0], &dir.path().join("delta"));
    let other = Solo::start(&hosts[1], &dir.path().join("whole"));
    let project = Project { host: &hosts[0], folder: &dir.path().join("project") };
    let archive = dir.path().join("saved.tar");
    load(&solo, "box:1", &["true"]);
    let mut seen = BTreeSet::new();
    for (edit, expected_deltas) in [
        (FILL, 0),
        ("echo edited >d2/f7", 1),
        (
            "mkdir -p d2/new/deep; echo new >d2/new/deep/file; chmod 700 d3; ln -sfn d2 link; echo end >>holes",
            2,
        ),
        ("rm d1/f1", 2),
        ("chmod 755 d1/f20", 3),
        ("echo both >d3/linked", 4),
    ] {
        project.build(&solo, edit, "app");
        assert_eq!(deltas(&solo), expected_deltas, "{edit}");
        solo.ctl(&["image", "save", "--output", text(&archive), "app"]);
        other.ctl(&["image", "load", "--input", text(&archive)]);
        let listed = files(&solo, "app");
        assert_eq!(listed, files(&other, "app"), "{edit}");
        assert!(seen.insert(listed), "{edit} has changed nothing");
    }
}

#[test]
fn a_base_stays_through_prunes_and_crashes_until_its_last_delta_is_removed() {
    let dir = scratch();
    let host = Host::new("base");
    let mut solo = Solo::start(&host, dir.path());
    let before = contents(dir.path());
    let project = Project { host: &host, folder: &dir.path().join("project") };
    load(&solo, "box:1", &["true"]);
    project.build(&solo, FILL, "app:1");
    let first = files(&solo, "app:1");
    project.build(&solo, "echo edited >d2/f7", "app:2");
    let second = files(&solo, "app:2");
    assert_eq!(deltas(&solo), 1);
    assert_eq!(files(&solo, "app:1"), first);

    solo.run("image rm app:1 box:1");
    solo.run("builder prune --all --force");
    solo.kill_agent();
    solo.start_again();
    solo.run("system prune --force");
    assert_eq!(files(&solo, "app:2"), second);
    for mount in ["type=volume,target=/app", "type=image,source=app:2,image-subpath=app,target=/app"] {
        let read =
            solo.run(&format!("run --rm --mount {mount} app:2 busybox head -qn1 /app/d2/f7 /app/d2/f8"));
        assert_eq!(read, "edited\n2\n", "{mount}");
    }
    solo.run("image rm app:2");
    solo.run("builder prune --all --force");
    settles(dir.path(), &before);
}
