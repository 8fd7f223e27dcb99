//! Builds of a context that changes between them.

use std::fs;

use itest::host::Host;
use itest::solo::Solo;

use crate::scratch;

#[test]
fn a_rebuild_has_the_changed_files_and_a_reverted_change_is_cached() {
    let host = Host::new("rebuild");
    let dir = scratch();
    let solo = Solo::start(&host, dir.path());
    let context = scratch();
    let write = |path: &str, text: &str| fs::write(context.path().join(path), text).expect("it is writable");
    let build = || solo.ctl(&["build", "--quiet", &context.path().to_string_lossy()]).trim().to_owned();
    let version = |image: &str| solo.ctl(&["run", "--rm", image, "/busybox", "cat", "/src/version"]);
    fs::create_dir(context.path().join("src")).expect("it is writable");
    fs::copy("/bin/busybox", context.path().join("busybox")).expect("busybox is installed");
    write("Dockerfile", "FROM scratch\nCOPY busybox /\nCOPY src /src\n");

    write("src/version", "one");
    let first = build();
    write("src/version", "two");
    let second = build();
    assert_eq!([version(&first), version(&second)], ["one", "two"]);

    write("src/version", "one");
    assert_eq!(build(), first);

    fs::remove_dir_all(context.path().join("src")).expect("it is writable");
    let (_, said) = solo.refused(&["build", &context.path().to_string_lossy()]);
    assert!(said.contains("not found in the build context"), "{said}");
}
