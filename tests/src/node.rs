//! A node: an agent on a host, with its data below the test's directory.

use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::host::Host;
use crate::{dev, programs};

/// Starts an agent that joins; its containers end when its standard input does.
///
/// # Panics
/// When the cluster gives no token.
#[track_caller]
pub fn agent(host: &Host, root: &Path, name: &str, controller: &str, listen: &str) -> Child {
    agent_with(host, root, name, controller, listen, &[])
}

/// As [`agent`], with further options.
///
/// # Panics
/// When the cluster gives no token.
#[track_caller]
pub fn agent_with(
    host: &Host,
    root: &Path,
    name: &str,
    controller: &str,
    listen: &str,
    options: &[&str],
) -> Child {
    command(host, root, name, controller, listen, options).spawn().expect("nsenter starts")
}

/// As [`agent_with`], not started yet.
///
/// # Panics
/// When the cluster gives no token.
#[track_caller]
pub fn command(
    host: &Host,
    root: &Path,
    name: &str,
    controller: &str,
    listen: &str,
    options: &[&str],
) -> Command {
    let folder = root.join(name);
    let has_joined = folder.join("data/identity").exists();
    std::fs::create_dir_all(&folder).expect("the test's directory is writable");
    let path = |part: &str| folder.join(part).display().to_string();
    let mut command = host.command(programs::ours("agent"));
    command.args(["--data-dir", &path("data"), "--run-dir", &path("run"), "--name", name]);
    command.args(["--join", controller, "--listen", listen, "--advertise", listen]);
    if !has_joined {
        let token = programs::succeed(&mut dev::ctl(host, root, &["cluster", "token"]));
        command.args(["--token", token.trim()]);
    }
    command.args(["--exit-with-stdin", "--stop-containers-on-exit"]).args(options);
    let log = std::fs::File::create(folder.join("agent.log")).expect("the test's directory is writable");
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log);
    command
}
