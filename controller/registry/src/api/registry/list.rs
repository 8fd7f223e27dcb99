//! What the cluster's registry holds, and which images only one node has.

use std::collections::BTreeSet;
use std::time::Duration;

use controller_api::error::ApiError;
use controller_api::find;
use controller_ca::node_client::Destination;
use controller_core::image::distribution;
use controller_core::image::registry::copies;
use controller_core::object::registry::Repository;
use controller_core::{Availability, Node, State, Timestamp};
use proto::v1;

use crate::Context;

const MAX_LISTED_COPIES: usize = 10;
/// For a node to list its images.
const NODE_TIMEOUT: Duration = Duration::from_secs(3);
/// Other nodes that are asked for distributed images, the holders first.
const MAX_ASKED: usize = 3;

pub(super) fn repositories(state: &State) -> Vec<v1::RegistryRepository> {
    let shown = |(name, repository): (&String, &Repository)| {
        let manifests = || repository.manifests().map(|(_, manifest)| manifest);
        v1::RegistryRepository {
            name: name.clone(),
            tags: repository.tags_after("").count() as u64,
            size_bytes: repository.size(repository.manifests().map(|(digest, _)| digest)),
            copies: manifests()
                .map(|it| copies::ready_holders(state, it).count() as u64)
                .min()
                .unwrap_or_default(),
            pushed_at_ms: manifests().map(|manifest| manifest.pushed_at.0).max().unwrap_or_default(),
        }
    };
    state.registry().repositories.iter().map(shown).collect()
}

/// The newest first.
pub(super) fn images(state: &State, name: &str, untagged: bool) -> Result<Vec<v1::RegistryImage>, ApiError> {
    let repository =
        state.registry().repositories.get(name).ok_or_else(|| ApiError::not_found("repository", name))?;
    let in_use = state.registry_images_in_use();
    let shown = |tag: &str, digest: &str, pushed_at: Timestamp| {
        let holders =
            repository.find(digest).into_iter().flat_map(|(_, it)| copies::ready_holders(state, it));
        v1::RegistryImage {
            tag: tag.to_owned(),
            digest: digest.to_owned(),
            size_bytes: repository.size([digest].into_iter()),
            nodes: holders.map(|node| node.name.clone()).collect::<BTreeSet<_>>().into_iter().collect(),
            pushed_at_ms: pushed_at.0,
            in_use: in_use.contains(&format!("{name}@{digest}")),
        }
    };
    let mut images: Vec<_> =
        repository.tags_after("").map(|(name, tag)| shown(name, &tag.digest, tag.pushed_at)).collect();
    let others = repository.manifests().filter(|(digest, _)| untagged && !repository.is_tagged(digest));
    images.extend(others.map(|(digest, manifest)| shown("", digest, manifest.pushed_at)));
    images.sort_by_key(|image| std::cmp::Reverse(image.pushed_at_ms));
    Ok(images)
}

pub(super) async fn last_copies(
    context: &Context,
    name: &str,
) -> Result<v1::ListLastCopiesResponse, ApiError> {
    let state = context.store.state();
    let node = find::node(&state, name)?;
    let mut others = distribution::holders_first(&state);
    others.retain(|other| other.id != node.id);
    // The State does not say who has distributed images.
    let mut last = distribution::cluster_images(&state).references;
    if !last.is_empty() {
        last = &last & &image_names(context, node).await;
    }
    for other in others.iter().take(MAX_ASKED) {
        if !last.is_empty() {
            last = &last - &image_names(context, other).await;
        }
    }
    last.extend(copies::last_on(&state, &node.id));
    Ok(v1::ListLastCopiesResponse {
        count: last.len() as u64,
        images: last.into_iter().take(MAX_LISTED_COPIES).collect(),
        can_move: node.is_ready() && others.iter().any(|other| other.availability == Availability::Active),
    })
}

/// The distributed images of a node; none if it does not answer.
async fn image_names(context: &Context, node: &Node) -> BTreeSet<String> {
    let list = async {
        let mut client = context.nodes.node(&Destination::of(node)).ok().filter(|_| node.is_ready())?;
        let listed = client.list_images(v1::ListImagesRequest::default()).await.ok()?;
        Some(listed.into_inner().images.into_iter().flat_map(|image| image.names).collect())
    };
    tokio::time::timeout(NODE_TIMEOUT, list).await.ok().flatten().unwrap_or_default()
}
