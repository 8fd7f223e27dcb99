//! Why the agent ends without being told to, and its exit codes.

use std::net::SocketAddr;

use agent_distribution::hello::HelloError;
use agent_engine::EngineError;
use agent_engine::image::SettingsError;
use agent_identity::JoinError;
use agent_identity::server::ServerError;
use agent_identity::store::StoreError;
use agent_node::error::describe;

use crate::preflight::Obstacle;

/// Why the agent ended, other than by being told to.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The host is not fit.
    #[error(transparent)]
    Obstacle(#[from] Obstacle),
    /// The node's identity is unreadable or cannot be kept.
    #[error(transparent)]
    Identity(#[from] StoreError),
    /// `--join` without `--token`, before the node has joined.
    #[error("this node has not joined a cluster yet: --join needs --token; get one with `ctl cluster token`")]
    NoToken,
    /// The cluster does not want this node, or is not the token's.
    #[error(transparent)]
    Join(#[from] JoinError),
    /// The engine cannot run.
    #[error("{}", describe(.0))]
    Engine(#[from] EngineError),
    /// The file of registries.
    #[error(transparent)]
    Registries(#[from] SettingsError),
    /// The embedded image.
    #[error(transparent)]
    Hello(#[from] HelloError),
    /// The Node API.
    #[error(transparent)]
    Server(#[from] ServerError),
    /// The address of `--metrics` is taken, or not this host's.
    #[error("cannot listen on {0}: {1}; choose another address with --metrics")]
    Metrics(SocketAddr, #[source] std::io::Error),
    /// The controller does not accept `--controller-arg`.
    #[error("cannot use --controller-arg: {0}; see `controller --help`")]
    ControllerOptions(agent_membership::controller::InvalidOptions),
    /// Something the operating system refused.
    #[error("{0}: {1}")]
    System(&'static str, #[source] std::io::Error),
}

impl Failure {
    /// The process's exit code; see `main.rs` for the list.
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Obstacle(obstacle) => obstacle.exit_code(),
            Self::Identity(_) => 16,
            Self::NoToken | Self::Registries(_) | Self::ControllerOptions(_) => 2,
            Self::Metrics(..) => 15,
            Self::Join(_) => 17,
            // Like a kernel without overlayfs.
            Self::Engine(EngineError::DataDirectory { .. }) => 11,
            Self::Engine(_) | Self::Hello(_) => 18,
            Self::Server(_) => 19,
            Self::System(..) => 1,
        }
    }
}
