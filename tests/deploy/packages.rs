//! The Debian packages of the programs that were built for the tests: lintian finds no error, and [`packages.sh`] installs
//! them on a copy of the sandbox's file system, runs a container, removes and purges them, and finds nothing left.
//!
//! [`packages.sh`]: ../packages.sh

use std::process::Command;

use itest::host::Host;
use itest::packages::PACKAGES;
use itest::programs;

use crate::root;

#[test]
fn lintian_finds_no_error() {
    programs::need("lintian", "lintian");
    for package in &PACKAGES.now {
        // Spelling in programs is never an error, and checking it takes half of the time.
        let options = ["--allow-root", "--fail-on", "error", "--dont-check-part", "binaries/spelling"];
        programs::succeed(Command::new("lintian").args(options).arg(package));
    }
}

#[test]
fn packages_install_run_and_leave_nothing() {
    programs::need("systemd-analyze", "systemd");
    let host = Host::new("deb");
    let mut command = host.command("unshare");
    command
        .args(["--mount", "--pid", "--fork", "--kill-child", "sh"])
        .arg(root().join("tests/deploy/packages.sh"));
    let said = programs::succeed(command.args(&PACKAGES.now));
    assert!(said.ends_with("nothing is left\n"), "{said}");
}
