//! Images for services without a registry: build one, name it, send it to the cluster, remove it from there. These are
//! the steps of `ctl deploy`.
//!
//! Builds run on this machine's agent. Without one they run on the active node that joined first: always the same node,
//! because only its cache makes an unchanged context give the same digest.

pub(super) mod transfer;

use std::time::{Duration, Instant};

use proto::v1::{ListImageBlobsRequest, ListImagesRequest, ListNodesRequest, Node, RemoveImageRequest, node};
use serde_json::Value;
use tonic::Code;

use crate::error::{CommandError, Kind, Reason};
use crate::global::Global;
use crate::output;

/// How references to images of the cluster begin.
const PREFIX: &str = "cluster.invalid/";
/// Nodes that keep an image.
pub(super) const COPIES: u16 = 2;
/// For the containers of a service that was just removed to go.
const STOPPING: Duration = Duration::from_secs(15);

/// Builds image `name` from a service's `build` in Compose's canonical form; `model` is the whole project.
///
/// # Errors
/// When a key cannot be honoured, or the build fails.
pub(crate) async fn build(
    global: &Global,
    name: &str,
    build: &Value,
    model: &Value,
) -> Result<(), CommandError> {
    let (args, _files) = super::build::compose::args(name, build, model)?;
    let (builder, node) = builder(global).await?.ok_or_else(no_node)?;
    let place = node.map(|node| format!(" on node {node}")).unwrap_or_default();
    output::note(&format!("building {name}{place}"));
    match Box::pin(super::build::run(&builder, args)).await {
        Err(error) if error.reason == Some(Reason::RoleTooLow) => {
            Err(CommandError::new(error.kind, format!("building{place} needs the role admin"))
                .hint("build on a machine whose agent you may use, or name an image from a registry"))
        }
        built => built.map(drop),
    }
}

/// The reference that image `name` gets in the cluster; nothing is sent. `None` when the agent that builds has no such
/// image, or pulled it from a registry.
///
/// # Errors
/// When that agent cannot be asked.
pub(crate) async fn reference(global: &Global, name: &str) -> Result<Option<String>, CommandError> {
    let Some((builder, _)) = builder(global).await? else { return Ok(None) };
    let mut images = super::images(&builder).await?;
    match images.list_image_blobs(ListImageBlobsRequest { image: tagged(name) }).await {
        Ok(listed) => Ok(Some(listed.into_inner()).filter(|it| !it.from_registry).map(|it| it.reference)),
        Err(status) if status.code() == Code::NotFound => Ok(None),
        Err(status) => Err(transfer::refusal(status)),
    }
}

/// Sends image `name` to the cluster, with progress on standard error, and returns its reference.
///
/// # Errors
/// When there is no such image, or no node takes it.
pub(crate) async fn send(global: &Global, name: &str) -> Result<String, CommandError> {
    let (builder, _) = builder(global).await?.ok_or_else(no_node)?;
    Ok(transfer::distribute(&builder, &tagged(name), COPIES.into()).await?.reference)
}

/// An agent would take a name such as `db` for the beginning of an ID, if it has no image of that name.
fn tagged(name: &str) -> String {
    let is_hex = name.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_hex { format!("{name}:latest") } else { name.to_owned() }
}

/// Removes all versions of a distributed image from the nodes that are ready. What stays is a warning; the reference of
/// a registry's image is ignored.
///
/// # Errors
/// When the nodes cannot be listed.
pub(crate) async fn forget(global: &Global, reference: &str) -> Result<(), CommandError> {
    if reference.starts_with(PREFIX) {
        let repository = reference.split('@').next().unwrap_or(reference);
        for failure in withdraw(global, repository, false, STOPPING).await?.failures {
            output::warnings(&[failure.message]);
        }
    }
    Ok(())
}

/// What [`withdraw`] did.
#[derive(Debug, Default)]
pub(super) struct Withdrawn {
    /// References that are gone, each with its node.
    pub(super) removed: Vec<(String, String)>,
    pub(super) failures: Vec<CommandError>,
}

/// Removes a distributed image from all nodes that are ready; without a digest, all its versions. Containers that use
/// it get `patience` to go.
pub(super) async fn withdraw(
    global: &Global,
    image: &str,
    force: bool,
    patience: Duration,
) -> Result<Withdrawn, CommandError> {
    let image = format!("{PREFIX}{}", image.strip_prefix(PREFIX).unwrap_or(image));
    let is_meant =
        |name: &String| *name == image || name.split_once('@').is_some_and(|(name, _)| name == image);
    let mut done = Withdrawn::default();
    let until = Instant::now() + patience;
    for node in ready(global).await? {
        let failed = |error: CommandError| {
            CommandError::new(error.kind, format!("cannot remove {image} from node {}: {error}", node.name))
        };
        let there = on(global, &node);
        let list = async {
            let listed = crate::cmd::agent(&there).await?.list_images(ListImagesRequest::default()).await?;
            Ok::<_, CommandError>(listed.into_inner().images)
        };
        let images = list.await.map_err(|error| done.failures.push(failed(error))).unwrap_or_default();
        for name in images.into_iter().flat_map(|image| image.names).filter(is_meant) {
            match remove(&there, &name, force, until).await {
                Ok(()) => done.removed.push((name, node.name.clone())),
                Err(error) => done.failures.push(failed(error)),
            }
        }
    }
    Ok(done)
}

async fn remove(node: &Global, name: &str, force: bool, until: Instant) -> Result<(), CommandError> {
    let mut images = super::images(node).await?;
    loop {
        match images.remove_image(RemoveImageRequest { image: name.to_owned(), force }).await {
            Err(status) if status.code() == Code::FailedPrecondition && Instant::now() < until => {
                tokio::time::sleep(Duration::from_millis(250)).await;
            }
            Err(status) if status.code() != Code::NotFound => return Err(status.into()),
            _ => return Ok(()),
        }
    }
}

/// The options that lead to the agent that builds, and its node's name if it is not this machine's. `None`
/// when there is neither a local agent nor a ready node.
async fn builder(global: &Global) -> Result<Option<(Global, Option<String>)>, CommandError> {
    if global.node.is_some() || global.agent_socket.is_some() || crate::cmd::host(global).await.is_ok() {
        return Ok(Some((global.clone(), global.node.clone())));
    }
    Ok(ready(global).await?.into_iter().next().map(|node| (on(global, &node), Some(node.name))))
}

/// The nodes that are ready: active ones before the others, then in the order in which they joined. Controllers name
/// the earliest ones to every node that looks for an image.
async fn ready(global: &Global) -> Result<Vec<Node>, CommandError> {
    let mut nodes =
        crate::cmd::control(global).await?.list_nodes(ListNodesRequest {}).await?.into_inner().nodes;
    nodes.retain(|node| node.status() == node::Status::Ready);
    nodes.sort_by_key(|node| {
        (node.availability() != node::Availability::Active, node.joined_at_ms, node.id.clone())
    });
    Ok(nodes)
}

fn on(global: &Global, node: &Node) -> Global {
    Global { node: Some(node.id.clone()), ..global.clone() }
}

fn no_node() -> CommandError {
    CommandError::new(Kind::Unavailable, "no node of the cluster is ready").hint("see why:  ctl node ls")
}
