//! Images for services without a registry: sends them to the cluster's nodes, and removes them from there.

mod layer;
mod source;
mod transfer;

use std::time::{Duration, Instant};

use proto::v1::{ListImageBlobsRequest, ListImagesRequest, RemoveImageRequest};
use tonic::Code;

pub(crate) use self::layer::{Hashed, Layer};
pub(crate) use self::source::{Part, Source};
pub use self::transfer::{Distributed, distribute};
pub(crate) use self::transfer::{no_node, ready_nodes, ready_nodes_matching, refusal, send};
use crate::client::Client;
use crate::error::CommandError;
use crate::target::Target;

/// How references to distributed images begin.
const PREFIX: &str = "cluster.invalid/";
/// How many nodes keep an image unless the user says otherwise.
pub const DEFAULT_COPIES: u16 = 2;
/// How long the containers of a service that was just removed may still use its image.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// Whether one of the nodes that should hold a distributed image has it.
pub(crate) async fn is_in_cluster(target: &Target, reference: &str) -> Result<bool, CommandError> {
    for node in ready_nodes(target).await?.iter().take(DEFAULT_COPIES.into()) {
        let Ok(mut images) = target.on_node(&node.id).images().await else { continue };
        if images.list_image_blobs(ListImageBlobsRequest { image: reference.to_owned() }).await.is_ok() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Removes all versions of a distributed image from the nodes that are ready. What stays is a warning; the reference of
/// a registry's image is ignored.
pub async fn forget(client: &Client, reference: &str) -> Result<(), CommandError> {
    if reference.starts_with(PREFIX) {
        let repository = reference.split('@').next().unwrap_or(reference);
        for failure in withdraw(&client.target, repository, false, STOP_TIMEOUT).await?.failures {
            client.warn(&failure.message);
        }
    }
    Ok(())
}

/// What [`withdraw`] did.
#[derive(Debug, Default)]
pub struct Withdrawn {
    /// References that are gone, each with its node.
    pub removed: Vec<(String, String)>,
    /// One error for each copy that stays, and for each node that could not be asked.
    pub failures: Vec<CommandError>,
}

/// Removes a distributed image from all nodes that are ready; without a digest, all its versions. Containers that use
/// it get `timeout` to stop.
pub async fn withdraw(
    target: &Target,
    image: &str,
    force: bool,
    timeout: Duration,
) -> Result<Withdrawn, CommandError> {
    let image = format!("{PREFIX}{}", image.strip_prefix(PREFIX).unwrap_or(image));
    let mut done = Withdrawn::default();
    let deadline = Instant::now() + timeout;
    for node in ready_nodes(target).await? {
        let failed = |error: CommandError| {
            CommandError::new(error.kind, format!("cannot remove {image} from node {}: {error}", node.name))
        };
        let there = target.on_node(&node.id);
        let list = async {
            let listed = there.agent().await?.list_images(ListImagesRequest::default()).await?;
            Ok::<_, CommandError>(listed.into_inner().images)
        };
        let images = list.await.map_err(|error| done.failures.push(failed(error))).unwrap_or_default();
        for name in
            images.into_iter().flat_map(|image| image.names).filter(|name| is_version_of(name, &image))
        {
            match remove(&there, &name, force, deadline).await {
                Ok(()) => done.removed.push((name, node.name.clone())),
                Err(error) => done.failures.push(failed(error)),
            }
        }
    }
    Ok(done)
}

async fn remove(node: &Target, name: &str, force: bool, deadline: Instant) -> Result<(), CommandError> {
    let mut images = node.images().await?;
    loop {
        match images.remove_image(RemoveImageRequest { image: name.to_owned(), force }).await {
            Err(status) if status.code() == Code::FailedPrecondition && Instant::now() < deadline => {
                tokio::time::sleep(RETRY_DELAY).await;
            }
            Err(status) if status.code() != Code::NotFound => return Err(status.into()),
            _ => return Ok(()),
        }
    }
}

/// Whether a reference is `image` itself, or `image` with a digest.
fn is_version_of(reference: &str, image: &str) -> bool {
    reference == image || reference.split_once('@').is_some_and(|(repository, _)| repository == image)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_means_all_its_versions_and_a_digest_only_one() {
        assert!(is_version_of("web@sha256:a", "web") && is_version_of("web@sha256:a", "web@sha256:a"));
        assert!(!is_version_of("web@sha256:a", "web@sha256:b") && !is_version_of("webs@sha256:a", "web"));
    }
}
