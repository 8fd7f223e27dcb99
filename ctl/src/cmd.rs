//! One file per command: its arguments, its help text, and what it does.

pub mod audit;
pub mod builder;
pub mod cluster;
pub mod completion;
pub mod container;
pub mod context;
pub mod controller;
pub mod dev;
pub mod image;
pub mod import;
pub mod info;
pub mod inspect;
mod lines;
mod listing;
pub mod logging;
pub mod login;
pub mod network;
pub mod node;
mod program;
pub mod secret;
pub mod service;
pub mod stack;
pub mod system;
pub mod user;
pub mod version;
pub mod volume;

use crate::client;
use crate::context::Config;
use crate::error::CommandError;
use crate::global::Global;

/// A client of the selected context's cluster.
pub(crate) async fn control(global: &Global) -> Result<client::Control, CommandError> {
    let config = Config::known()?;
    client::control(config.select(global.context.as_deref())?, global.stale).await
}

/// A client for the controllers themselves.
pub(crate) async fn controllers(global: &Global) -> Result<client::Controllers, CommandError> {
    let config = Config::known()?;
    client::controllers(config.select(global.context.as_deref())?, global.stale).await
}

/// The same cluster, for steering services and nodes.
pub(crate) async fn steer(global: &Global) -> Result<client::Steer, CommandError> {
    let config = Config::known()?;
    client::steer(config.select(global.context.as_deref())?, global.stale).await
}

/// The selected context's cluster, for any of its services.
pub(crate) async fn controller(global: &Global) -> Result<client::Cluster, CommandError> {
    let config = Config::known()?;
    client::cluster(config.select(global.context.as_deref())?, global.stale).await
}

/// The agent of this host, or of the node that was asked for.
pub(crate) async fn host(global: &Global) -> Result<client::Host, CommandError> {
    if let Some(node) = &global.node {
        let config = Config::known()?;
        return client::node(config.select(global.context.as_deref())?, node).await;
    }
    if global.agent_socket.is_none()
        && let Some(host) = Config::known()?.ssh(global.context.as_deref())?
    {
        return client::agent_over_ssh(&host).await;
    }
    client::agent(&agent_socket(global)?).await
}

/// Where the agent of this host listens.
pub(crate) fn agent_socket(global: &Global) -> Result<std::path::PathBuf, CommandError> {
    match &global.agent_socket {
        Some(socket) => Ok(socket.clone()),
        None => Config::known()?.agent(global.context.as_deref()),
    }
}

/// A client for the containers and images of [`host`].
pub(crate) async fn agent(global: &Global) -> Result<client::Node, CommandError> {
    host(global).await.map(client::Node::new)
}
