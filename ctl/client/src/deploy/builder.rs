//! The agent that builds a stack's images, and that has those which were built or loaded before.
//!
//! It is this machine's agent. Without one it is that of the active node that joined first: always the same node, because
//! that has the cache.

use proto::v1::ListImageBlobsRequest;
use tonic::Code;

use crate::build::{self, Outcome, Request};
use crate::client::Client;
use crate::error::{CommandError, Reason};
use crate::event::Event;
use crate::ship;

#[derive(Debug)]
pub(super) struct Builder {
    /// Its host is the builder.
    client: Client,
    /// The node's name; `None` for this machine.
    node: Option<String>,
}

impl Builder {
    /// `None` when there is neither a local agent nor a ready node.
    pub(super) async fn find(client: &Client) -> Result<Option<Self>, CommandError> {
        let target = &client.target;
        if target.node.is_none() && target.agent_socket.is_none() {
            match target.host().await {
                Ok(_) => {}
                Err(error) if error.is_no_agent() => {
                    let first = ship::ready_nodes(target).await?.into_iter().next();
                    return Ok(
                        first.map(|node| Self { client: client.on_node(&node.id), node: Some(node.name) })
                    );
                }
                Err(error) => return Err(error),
            }
        }
        Ok(Some(Self { client: client.clone(), node: target.node.clone() }))
    }

    pub(super) async fn build(&self, image: &str, request: &Request) -> Result<Outcome, CommandError> {
        self.client.report(Event::Building { image, node: self.node.as_deref() });
        match Box::pin(build::run(&self.client, request)).await {
            Err(error) if error.reason == Some(Reason::RoleTooLow) => {
                let place = self.node.as_ref().map(|node| format!(" on node {node}")).unwrap_or_default();
                Err(CommandError::new(error.kind, format!("building{place} needs the role admin"))
                    .hint("build on a machine whose agent you may use, or name an image from a registry"))
            }
            built => built,
        }
    }

    /// The reference that an image will have in the cluster; nothing is sent. `None` when the builder has no such image,
    /// or pulled it from a registry.
    ///
    /// For an image that the project does not build, a builder that this user cannot use has no images either.
    pub(super) async fn reference(
        &self,
        image: &str,
        is_built: bool,
    ) -> Result<Option<String>, CommandError> {
        let mut images = match self.client.target.images().await {
            Err(error) if !is_built && error.is_no_agent() => return Ok(None),
            images => images?,
        };
        let status = match images.list_image_blobs(ListImageBlobsRequest { image: tagged(image) }).await {
            Ok(listed) => {
                return Ok(Some(listed.into_inner()).filter(|it| !it.from_registry).map(|it| it.reference));
            }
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

    /// Sends an image to the cluster; blobs that it has already are not sent again.
    pub(super) async fn send(&self, image: &str) -> Result<(), CommandError> {
        ship::distribute(&self.client, &tagged(image), ship::DEFAULT_COPIES.into()).await.map(drop)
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
