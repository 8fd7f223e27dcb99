//! The agent of an ordinary user. Before it does anything else it enters namespaces in which that user is root. They
//! belong to the [`holder`], so that they outlive the agent as its containers do.

pub mod holder;
mod ids;
mod uplink;

use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use agent_node::rootless::{NO_CLUSTER, enter_network};
use clap::ArgMatches;
use clap::parser::ValueSource;
use rustix::process::{Resource, Rlimit};

use self::holder::Holder;
use self::ids::Ids;
use crate::config::Config;

/// In a rootless data directory: the first subordinate IDs that its files were stored with.
pub(crate) const MARKER: &str = "rootless";
/// Set for an agent that has started itself again under the user's systemd.
const IN_SCOPE: &str = "ROADSTEAD_IN_SCOPE";

/// A missing requirement of rootless mode, with its remedy.
#[derive(Debug, thiserror::Error)]
#[error("cannot run without root: {0}")]
pub struct Error(String);

impl Error {
    /// For `map_err`.
    fn cannot<E: Into<io::Error>>(action: &str) -> impl FnOnce(E) -> Self {
        move |error| Self(format!("cannot {action}: {}", error.into()))
    }
}

/// Replaces the defaults that only root can use.
///
/// # Errors
/// For a user without a home directory.
pub fn set_defaults(config: &mut Config, given: &ArgMatches) -> Result<(), Error> {
    let is_default = |option: &str| given.value_source(option) == Some(ValueSource::DefaultValue);
    let homeless = || Error("HOME is not set; set it, or use --data-dir and --run-dir".to_owned());
    if is_default("data_dir") {
        config.data_dir = user_dirs::data().ok_or_else(homeless)?.join("agent");
    }
    if is_default("run_dir") {
        config.run_dir = user_dirs::run().ok_or_else(homeless)?;
    }
    if config.docker_sockets.is_empty() {
        config
            .docker_sockets
            .extend(user_dirs::docker_socket().map(crate::config::docker_socket::DockerSocket::optional));
    }
    let first_port = fs::read_to_string("/proc/sys/net/ipv4/ip_unprivileged_port_start").unwrap_or_default();
    if is_default("http")
        && is_default("https")
        && !first_port.trim().parse().is_ok_and(|port: u16| port <= 80)
    {
        config.router.use_unprivileged_ports();
    }
    Ok(())
}

/// Moves this process, which must have one thread, into the agent's namespaces. They stay while the answer is kept, and
/// afterwards while containers run.
///
/// # Errors
/// With everything that the host lacks, before anything is created.
pub fn enter(config: &Config) -> Result<Holder, Error> {
    if config.join.as_deref().is_some_and(|controller| !is_local(controller)) {
        return Err(Error(NO_CLUSTER.to_owned()));
    }
    let ids = Ids::read();
    require(&[ids.lacks(), uplink::lacks()].concat())?;
    let program = std::env::current_exe().map_err(Error::cannot("find the agent's program"))?;
    let has_systemd =
        scope(&[]).arg("true").stdin(Stdio::null()).output().is_ok_and(|ran| ran.status.success());
    // Only a process under the user's systemd may move others into the cgroups that this delegates.
    if has_systemd && !own_cgroup().contains("/user@") && std::env::var_os(IN_SCOPE).is_none() {
        let error = scope(&[]).arg(&program).args(std::env::args_os().skip(1)).env(IN_SCOPE, "1").exec();
        return Err(Error::cannot("run systemd-run")(error));
    }
    let data_dir = private_directory(&config.data_dir)?;
    let run_dir = private_directory(&config.run_dir)?;
    claim(&data_dir, &ids)?;
    let maximum = rustix::process::getrlimit(Resource::Nofile).maximum;
    // Each relayed connection takes two descriptors. With the limit as it was, fewer fit.
    let _ = rustix::process::setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });

    let holder = Holder::find_or_start(&program, &data_dir, &run_dir, has_systemd)?;
    holder.enter().map_err(Error::cannot("enter the agent's namespaces"))?;
    enter_network(&run_dir).map_err(Error::cannot("enter the agent's network"))?;
    agent_engine::track_processes(&run_dir);
    Ok(holder)
}

/// `agent unshare`: becomes a program that has the IDs of this user's containers. Returns only if it cannot.
pub fn unshare(program: &OsString, arguments: &[OsString]) -> Error {
    let ids = Ids::read();
    if !rustix::process::geteuid().is_root()
        && let Err(error) = require(&ids.lacks()).and_then(|()| ids.become_root())
    {
        return error;
    }
    Error::cannot(&format!("start {}", program.display()))(Command::new(program).args(arguments).exec())
}

fn require(lacks: &[String]) -> Result<(), Error> {
    match lacks.is_empty() {
        true => Ok(()),
        false => Err(Error(format!("use sudo, or ask an administrator to {}", lacks.join(", and to ")))),
    }
}

fn is_installed(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_else(|| "/usr/bin:/bin".into());
    std::env::split_paths(&path).any(|directory| directory.join(program).is_file())
}

fn is_local(address: &str) -> bool {
    address.starts_with("localhost:")
        || address.parse().is_ok_and(|parsed: std::net::SocketAddr| parsed.ip().is_loopback())
}

/// Runs a program in a new scope of the user's systemd.
fn scope(properties: &[&str]) -> Command {
    let mut command = Command::new("systemd-run");
    command.args(["--user", "--scope", "--quiet", "--collect", "--description=Roadstead"]);
    command.args(properties.iter().map(|property| format!("--property={property}"))).arg("--");
    command
}

/// This process's, of version 2.
fn own_cgroup() -> String {
    let all = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    all.lines().find_map(|line| line.strip_prefix("0::")).unwrap_or_default().to_owned()
}

fn private_directory(path: &Path) -> Result<PathBuf, Error> {
    let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(path);
    made.and_then(|()| std::path::absolute(path))
        .map_err(Error::cannot(&format!("create {}", path.display())))
}

/// Under other subordinate IDs, all stored files would have other owners.
fn claim(data_dir: &Path, ids: &Ids) -> Result<(), Error> {
    let marker = data_dir.join(MARKER);
    let first = ids.first();
    match fs::read_to_string(&marker).unwrap_or_default().trim() {
        "" => fs::write(&marker, first)
            .and_then(|()| File::open(&marker)?.sync_all())
            .map_err(Error::cannot(&format!("write to {}", data_dir.display()))),
        stored if stored == first => Ok(()),
        stored => Err(Error(format!(
            "{} was written with subordinate IDs from {stored}, but yours now begin at {first}; restore /etc/subuid and \
             /etc/subgid, or choose another --data-dir",
            data_dir.display()
        ))),
    }
}
