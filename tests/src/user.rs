//! An ordinary user, who exists only for the commands that `tests/as-user` runs.

use std::path::Path;
use std::process::Command;

use crate::host::Host;
use crate::{packages, programs};

/// Her user and group.
pub const ID: u32 = 4242;
/// The host's ID of user and group 1 in her containers.
pub const FIRST_SUBORDINATE_ID: u32 = 500_000;

/// A program that runs on this host as the user with this home. Ours are in her `PATH`.
///
/// # Panics
/// Without what a rootless agent needs.
pub fn command(host: &Host, home: &Path, program: &str) -> Command {
    programs::need("newuidmap", "uidmap");
    let mut command = host.command("unshare");
    command.args(["--mount", "--propagation", "slave"]).arg(packages::root().join("tests/as-user")).arg(home);
    command.arg(programs::ours("agent").with_file_name("")).arg(program);
    command
}
