//! Which distributed images the cluster needs, and which nodes hold a copy of each. No registry has these images, so
//! they last only as long as nodes keep them.
//!
//! Nothing of this is stored. When a holder goes down or is drained, the next node becomes one and fetches what it lacks.

use std::collections::BTreeSet;
use std::sync::Arc;

use container_spec::image::with_digest;

use super::peers::{ImagePeer, MAX_CLUSTER_PEERS};
use crate::ids::NodeId;
use crate::object::{Availability, DISK_FULL, Node, Service, TaskSpec};
use crate::spec::image::CLUSTER;
use crate::spec::{ContainerSpec, Options, registry};
use crate::state::State;

/// Nodes that hold a copy of each image.
const COPIES: usize = 2;

/// What the nodes are told about distributed images.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterImages {
    /// The images that services and stacks run or can roll back to. No node prunes them.
    pub references: BTreeSet<String>,
    /// The nodes that are to have all of them.
    pub holders: Vec<NodeId>,
    /// The nodes that a holder asks for those that it lacks.
    pub peers: Vec<ImagePeer>,
}

/// Whether [`cluster_images`] may differ between two versions of the State.
#[must_use]
pub fn may_differ(old: &State, new: &State) -> bool {
    new.index.services_version.max(new.index.nodes_version) > old.version() || !old.stacks.ptr_eq(&new.stacks)
}

/// The distributed images of a cluster; without any, no nodes are named either.
#[must_use]
pub fn cluster_images(state: &State) -> ClusterImages {
    let references: BTreeSet<&String> =
        revisions(state).flat_map(|(container, options, _)| distributed(container, options)).collect();
    if references.is_empty() {
        return ClusterImages::default();
    }
    let mut nodes = holders_first(state);
    let holders = nodes.iter().take(COPIES).map(|node| node.id).collect();
    nodes.sort_by_key(|node| (node.joined_at, node.id));
    let peers = nodes.into_iter().take(MAX_CLUSTER_PEERS).map(|node| ImagePeer::from(&**node)).collect();
    ClusterImages { references: references.into_iter().cloned().collect(), holders, peers }
}

/// The ready nodes, beginning with those that hold the images. `ctl` sends images to the active nodes that joined
/// first, so these usually have them already.
#[must_use]
pub fn holders_first(state: &State) -> Vec<&Arc<Node>> {
    let mut nodes: Vec<&Arc<Node>> = state.nodes().filter(|node| node.is_ready()).collect();
    nodes.sort_by_key(|node| {
        let is_full = node.description.disk_percent >= DISK_FULL;
        (node.availability != Availability::Active, is_full, node.joined_at, node.id)
    });
    nodes
}

/// Every image that services and stacks run, mount or can roll back to, with its digest where that is known.
pub fn of_revisions(state: &State) -> impl Iterator<Item = String> {
    revisions(state).flat_map(|(container, options, digest)| {
        options
            .mounted_images()
            .chain(container.archive_images())
            .cloned()
            .chain([with_digest(&container.image, digest)])
    })
}

/// The latest service for which a registry resolved this image name without credentials. Any other service would have got
/// that digest too.
#[must_use]
pub fn public_twin<'a>(state: &'a State, image: &str) -> Option<&'a TaskSpec> {
    let same = state.services().filter(|service| service.template.container.image == image);
    let public = same.filter(|service| service.template.digest.is_some() && service.logins.is_empty());
    Some(&public.max_by_key(|service| service.revised_at)?.template)
}

/// The containers of all revisions, each with the digest that its image was resolved to.
fn revisions(state: &State) -> impl Iterator<Item = (&ContainerSpec, &Options, Option<&str>)> {
    let of_services = state.services().flat_map(|service| templates(state, service));
    let contents = state.stacks().flat_map(|stack| stack.contents());
    let of_stacks = contents.flat_map(|content| &content.services);
    of_services.map(|spec| (&spec.container, &spec.options, spec.digest.as_deref())).chain(
        of_stacks.map(|service| (&service.spec.container, &service.spec.options, service.digest.as_deref())),
    )
}

/// What a service runs or can return to. One of a stack goes back as far as its stack does, and at least one revision.
fn templates<'a>(state: &State, service: &'a Service) -> impl Iterator<Item = &'a Arc<TaskSpec>> + use<'a> {
    let oldest = state.stack_of(&service.template.container).and_then(|stack| stack.revisions.first());
    let start = oldest.map(|revision| revision.started_at).unwrap_or_default();
    let history = service.history.iter().filter(move |revision| revision.since >= start);
    let earlier = history.chain(&service.previous).chain(service.rollback_target(None));
    earlier.map(|revision| &revision.template).chain([&service.template])
}

/// The distributed images that a container runs or mounts.
fn distributed<'a>(container: &'a ContainerSpec, options: &'a Options) -> impl Iterator<Item = &'a String> {
    let named = options
        .mounts
        .iter()
        .map(|mount| &mount.source)
        .chain([&container.image])
        .chain(container.archive_images());
    named.filter(|image| registry(image) == CLUSTER && image.contains('@'))
}
