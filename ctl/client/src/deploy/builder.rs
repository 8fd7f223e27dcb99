//! The agents that build a stack's images, and that have those which were built or loaded before.
//!
//! The usual one is this machine's agent. Without one it is that of the active node that joined first: always the same
//! node, because that has the cache. An image for another architecture is built on the first node of that architecture.

use std::collections::BTreeSet;

use container_spec::architecture::image_name;
use proto::v1::{GetInfoRequest, Node};
use tonic::Code;

use crate::build::{self, Outcome, Request};
use crate::client::Client;
use crate::error::{CommandError, Reason};
use crate::event::Event;
use crate::ship::{self, Part};

#[derive(Debug, Clone)]
pub(super) struct Builder {
    /// Its host is the builder.
    client: Client,
    /// The node's name; `None` for this machine.
    node: Option<String>,
    /// The ID of its node; empty if it is none, or has not been asked.
    pub(super) node_id: String,
    /// As images name it; empty if it has not been asked.
    pub(super) architecture: String,
}

/// What one agent builds of an image.
#[derive(Debug)]
pub(super) struct Share {
    pub(super) builder: Builder,
    /// Empty: its own.
    pub(super) platforms: Vec<String>,
}

impl Builder {
    fn on(client: &Client, node: &Node) -> Self {
        Self {
            client: client.on_node(&node.id),
            node: Some(node.name.clone()),
            node_id: node.id.clone(),
            architecture: image_name(&node.architecture).to_owned(),
        }
    }

    /// The usual builder; `None` when there is neither a local agent nor a ready node.
    pub(super) async fn find(client: &Client) -> Result<Option<Self>, CommandError> {
        let target = &client.target;
        if target.node.is_none() && target.agent_socket.is_none() {
            match target.host().await {
                Ok(_) => {}
                Err(error) if error.is_no_agent() => {
                    return Ok(ship::ready_nodes(target).await?.first().map(|node| Self::on(client, node)));
                }
                Err(error) => return Err(error),
            }
        }
        let node = target.node.clone();
        Ok(Some(Self { client: client.clone(), node, node_id: String::new(), architecture: String::new() }))
    }

    /// Asks the agent for its node and its architecture, unless they are known.
    pub(super) async fn identify(&mut self) -> Result<(), CommandError> {
        if self.architecture.is_empty() {
            let info = self.client.target.agent().await?.get_info(GetInfoRequest {}).await?.into_inner();
            image_name(&info.architecture).clone_into(&mut self.architecture);
            self.node_id = info.node_id;
        }
        Ok(())
    }

    /// Who builds for these platforms. What no node of `nodes` is made for stays with this builder, and needs an emulator.
    pub(super) fn share_out(&self, platforms: &BTreeSet<String>, nodes: &[Node]) -> Vec<Share> {
        let mut shares: Vec<Share> = Vec::new();
        for platform in platforms {
            let architecture = image_name(platform.split('/').nth(1).unwrap_or(platform));
            let native = nodes.iter().find(|node| image_name(&node.architecture) == architecture);
            let other = native.filter(|_| architecture != self.architecture);
            let builder = other.map_or_else(|| self.clone(), |node| Self::on(&self.client, node));
            match shares.iter_mut().find(|share| share.builder.architecture == builder.architecture) {
                Some(share) => share.platforms.push(platform.clone()),
                None => shares.push(Share { builder, platforms: vec![platform.clone()] }),
            }
        }
        if shares.is_empty() {
            shares.push(Share { builder: self.clone(), platforms: Vec::new() });
        }
        shares
    }

    pub(super) async fn build(&self, image: &str, request: &Request) -> Result<Outcome, CommandError> {
        self.client.report(Event::Building { image, node: self.node.as_deref() });
        match Box::pin(build::run(&self.client, request)).await {
            Err(error) if error.reason == Some(Reason::RoleTooLow) => {
                let place = self.node.as_ref().map(|node| format!(" on node {node}")).unwrap_or_default();
                Err(CommandError::new(
                    error.kind,
                    format!("building{place} needs the role operator, or admin with older controllers"),
                )
                .hint("build on a machine whose agent you may use, or name an image from a registry"))
            }
            built => built,
        }
    }

    /// An image by its name or ID. `None` when the builder has no such image, or pulled it from a registry.
    ///
    /// For an image that the project does not build, a builder that this user cannot use has no images either.
    pub(super) async fn image(&self, image: &str, is_built: bool) -> Result<Option<Part>, CommandError> {
        let images = match self.client.target.images().await {
            Err(error) if !is_built && error.is_no_agent() => return Ok(None),
            images => images?,
        };
        let status = match Part::find(images, &tagged(image)).await {
            Ok(part) => return Ok(Some(part).filter(|part| !part.listed.from_registry)),
            Err(status) => status,
        };
        match (status.code(), &self.node) {
            (Code::NotFound, _) => Ok(None),
            _ if is_built => Err(ship::refusal(status)),
            // An invalid name is for the controller to report, and an older agent cannot send images.
            (Code::PermissionDenied | Code::InvalidArgument | Code::Unimplemented, _) => Ok(None),
            // The local image of that name cannot be run; the registry's may.
            (Code::FailedPrecondition, _) => Ok(None),
            // One node that has just failed must not stop a deploy from a registry.
            (_, Some(node)) => {
                self.client.warn(&format!(
                    "cannot ask node {node} for image {image}, so it is pulled from its registry: {}",
                    status.message()
                ));
                Ok(None)
            }
            (_, None) => {
                let error = CommandError::from(status);
                let message = format!("cannot look for image {image} on this machine: {error}");
                Err(CommandError { message, ..error }
                    .hint("to take it from its registry, set:  pull_policy: always"))
            }
        }
    }
}

/// An agent would take a name such as `db` for the beginning of an ID, if it has no image of that name.
fn tagged(name: &str) -> String {
    let is_hex = name.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_hex { format!("{name}:latest") } else { name.to_owned() }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_name_that_could_be_an_id_gets_its_tag() {
        assert_eq!(["db", "web", "db:1"].map(super::tagged), ["db:latest", "web", "db:1"]);
    }
}
