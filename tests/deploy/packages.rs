//! The Debian packages of the programs that were built for the tests: lintian finds no error, and [`packages.sh`] installs
//! them on a copy of this machine's file system, runs a container, removes and purges them, and finds nothing left.
//!
//! [`packages.sh`]: ../packages.sh

use std::process::Command;

use itest::host::Host;
use itest::{packages, programs};

use crate::root;

#[test]
fn packages_install_run_and_leave_nothing() {
    programs::need("lintian", "lintian");
    programs::need("systemd-analyze", "systemd");
    let programs_are = programs::ours("ctl");
    let beside = programs_are.parent().expect("a program is in a folder");
    let scratch = tempfile::tempdir_in(beside).expect("the folder of programs is writable");
    let packages = packages::build(scratch.path());
    for package in &packages {
        // Spelling in programs is never an error, and checking it takes half of the time.
        let options = ["--allow-root", "--fail-on", "error", "--dont-check-part", "binaries/spelling"];
        programs::succeed(Command::new("lintian").args(options).arg(package));
    }
    let host = Host::new("deb");
    let mut command = host.command("unshare");
    command
        .args(["--mount", "--pid", "--fork", "--kill-child", "sh"])
        .arg(root().join("tests/deploy/packages.sh"));
    let said = programs::succeed(command.args(&packages));
    assert!(said.ends_with("nothing is left\n"), "{said}");
}
