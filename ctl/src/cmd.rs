//! One file per command: its arguments, its help text, and what it does.

pub mod alert;
pub mod audit;
pub mod backup;
pub mod builder;
pub mod cluster;
pub mod completion;
pub mod container;
pub mod context;
pub mod controller;
pub mod dashboard;
#[cfg_attr(not(target_os = "linux"), path = "cmd/dev/elsewhere.rs")]
pub mod dev;
pub mod env;
pub mod events;
mod folder;
pub mod image;
pub mod import;
pub mod info;
pub mod inspect;
pub mod issuer;
mod lines;
mod listing;
pub mod logging;
pub mod login;
pub mod network;
pub(crate) mod no_context;
pub mod node;
mod program;
pub mod project;
mod recovery;
pub mod registry;
pub mod route;
pub mod secret;
pub mod service;
pub mod stack;
pub mod status;
pub mod support;
pub mod system;
pub mod top;
pub mod trust;
pub mod user;
pub mod version;
pub mod volume;

use ctl_client::Target;

use crate::client;
use crate::context::Config;
use crate::error::CommandError;
use crate::global::Global;

/// A client of the selected context's cluster.
pub(crate) async fn control(global: &Global) -> Result<client::Control, CommandError> {
    Target::from(global).control().await
}

/// A client for the controllers themselves.
pub(crate) async fn controllers(global: &Global) -> Result<client::Controllers, CommandError> {
    Target::from(global).controllers().await
}

/// The same cluster, for steering services and nodes.
pub(crate) async fn steer(global: &Global) -> Result<client::Steer, CommandError> {
    Target::from(global).steer().await
}

/// The selected context's cluster, for any of its services.
pub(crate) async fn controller(global: &Global) -> Result<client::Cluster, CommandError> {
    Target::from(global).cluster().await
}

/// The agent of this host, or of the node that was asked for.
pub(crate) async fn host(global: &Global) -> Result<client::Host, CommandError> {
    host_target(global).host().await
}

/// The target of a command that is about a host. If the current context names no agent, that is the agent which runs on this
/// machine. A context that was asked for by name may be a cluster elsewhere, and gets no such default.
fn host_target(global: &Global) -> Target {
    let mut target = Target::from(global);
    if target.context.is_some() || !target.agent_socket().is_err_and(|error| error.is_no_agent()) {
        return target;
    }

    let is_over_ssh = Config::known().is_ok_and(|config| config.ssh(None).is_ok_and(|host| host.is_some()));
    if !is_over_ssh {
        target.agent_socket = Config::default().agent(None).ok().filter(|socket| socket.exists());
    }
    target
}

/// Where the agent of this host listens.
pub(crate) fn agent_socket(global: &Global) -> Result<std::path::PathBuf, CommandError> {
    host_target(global).agent_socket()
}

/// A client for the containers and images of [`host`].
pub(crate) async fn agent(global: &Global) -> Result<client::Node, CommandError> {
    host_target(global).agent().await
}

/// Refuses `--node` beside `--cluster`. The parser sees that conflict only if both follow the last word of the command.
fn check_no_node(global: &Global) -> Result<(), CommandError> {
    match global.node {
        Some(_) => Err(usage("--node cannot be used with --cluster")),
        None => Ok(()),
    }
}

/// The command line is wrong.
fn usage(message: impl Into<String>) -> CommandError {
    CommandError::new(crate::error::Kind::Usage, message)
}
