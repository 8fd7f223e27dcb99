//! Which cluster and which host to talk to. Each method reads the context file and opens a new connection.

use std::path::PathBuf;

use proto::v1::cluster_registry_client::ClusterRegistryClient;
use proto::v1::cluster_status_client::ClusterStatusClient;
use proto::v1::git_client::GitClient;
use proto::v1::images_client::ImagesClient;
use proto::v1::trust_client::TrustClient;
use proto::v1::variables_client::VariablesClient;

use crate::connect::{self, Cluster, Control, Controllers, Host, Node, Stacks, Steer};
use crate::context::{Config, Context};
use crate::error::CommandError;

/// A cluster and a host. The default is the current context, and this machine.
///
/// Methods fail when the context does not exist or its server cannot be reached.
#[derive(Debug, Clone, Default)]
pub struct Target {
    /// The name of the context to use instead of the current one.
    pub context: Option<String>,
    /// The agent's socket, overriding the context's.
    pub agent_socket: Option<PathBuf>,
    /// The name or ID of a node, whose agent is reached through a controller.
    pub node: Option<String>,
    /// Allows stale reads from any controller.
    pub stale: bool,
    /// Used instead of the context file.
    pub config: Option<std::sync::Arc<Config>>,
}

impl Target {
    /// The same cluster, with one of its nodes as the host.
    #[must_use]
    pub fn on_node(&self, node: &str) -> Self {
        Self { node: Some(node.to_owned()), ..self.clone() }
    }

    fn config(&self) -> Result<Config, CommandError> {
        self.config.as_deref().cloned().map_or_else(Config::known, Ok)
    }

    fn selected(&self) -> Result<Context, CommandError> {
        self.config()?.select(self.context.as_deref()).cloned()
    }

    /// A connection for any gRPC service of the cluster.
    pub async fn cluster(&self) -> Result<Cluster, CommandError> {
        connect::cluster(&self.selected()?, self.stale).await
    }

    /// A client for the cluster's services, tasks and nodes.
    pub async fn control(&self) -> Result<Control, CommandError> {
        connect::control(&self.selected()?, self.stale).await
    }

    /// A client that manages the controllers.
    pub async fn controllers(&self) -> Result<Controllers, CommandError> {
        connect::controllers(&self.selected()?, self.stale).await
    }

    /// A client that steers services and nodes.
    pub async fn steer(&self) -> Result<Steer, CommandError> {
        connect::steer(&self.selected()?, self.stale).await
    }

    /// Whether a context names a cluster. One that the user has asked for by name counts in any case.
    pub fn has_cluster(&self) -> bool {
        self.context.is_some() || self.selected().is_ok()
    }

    /// A client for the cluster's own registry.
    pub async fn registry(&self) -> Result<ClusterRegistryClient, CommandError> {
        Ok(ClusterRegistryClient::new(self.cluster().await?)
            .max_decoding_message_size(connect::MAX_MESSAGE_BYTES))
    }

    /// A client for the cluster's trust rules.
    pub async fn trust(&self) -> Result<TrustClient, CommandError> {
        Ok(TrustClient::new(self.cluster().await?).max_decoding_message_size(connect::MAX_MESSAGE_BYTES))
    }

    /// A client for the cluster's stacks.
    pub async fn stacks(&self) -> Result<Stacks, CommandError> {
        Ok(Stacks::new(self.cluster().await?).max_decoding_message_size(connect::MAX_MESSAGE_BYTES))
    }

    /// A client for the variables of stacks.
    pub async fn variables(&self) -> Result<VariablesClient, CommandError> {
        Ok(VariablesClient::new(self.cluster().await?).max_decoding_message_size(connect::MAX_MESSAGE_BYTES))
    }

    /// A client for the stacks that follow git.
    pub async fn git(&self) -> Result<GitClient, CommandError> {
        Ok(GitClient::new(self.cluster().await?).max_decoding_message_size(connect::MAX_MESSAGE_BYTES))
    }

    /// A client for the cluster's health and events. It never asks for stale reads: only the leader knows all findings,
    /// and without one any controller answers anyway.
    pub async fn status(&self) -> Result<ClusterStatusClient, CommandError> {
        Ok(ClusterStatusClient::new(connect::cluster(&self.selected()?, false).await?)
            .max_decoding_message_size(connect::MAX_MESSAGE_BYTES))
    }

    /// A connection for any gRPC service of the host's agent.
    pub async fn host(&self) -> Result<Host, CommandError> {
        if let Some(node) = &self.node {
            return connect::node(&self.selected()?, node).await;
        }
        if self.agent_socket.is_none()
            && let Some(host) = self.config()?.ssh(self.context.as_deref())?
        {
            return connect::agent_over_ssh(&host).await;
        }
        connect::agent(&self.agent_socket()?).await
    }

    /// A client for the host's containers.
    pub async fn agent(&self) -> Result<Node, CommandError> {
        self.host().await.map(Node::new)
    }

    /// A client for the host's images.
    pub async fn images(&self) -> Result<ImagesClient, CommandError> {
        self.host().await.map(ImagesClient::new)
    }

    /// Where the agent of this machine listens.
    pub fn agent_socket(&self) -> Result<PathBuf, CommandError> {
        match &self.agent_socket {
            Some(socket) => Ok(socket.clone()),
            None => self.config()?.agent(self.context.as_deref()),
        }
    }
}
