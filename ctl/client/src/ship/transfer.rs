//! Stores an image on a few nodes, one after the other. Each takes what it lacks from those before it, and only the rest
//! passes through this program.

use proto::Streaming;
use proto::v1::receive_image_request::Message;
use proto::v1::receive_image_response::Message as Answer;
use proto::v1::{
    GetNodeRequest, ImageBlob, ImageHolder, ListNodesRequest, Node, ReceiveImageOpen, ReceiveImageRequest,
    ReceiveImageResponse, StoredImage, node,
};
use tokio::sync::mpsc;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

use super::source::{Part, Source};
use crate::client::Client;
use crate::error::{CommandError, Kind};
use crate::event::{Event, StoredCopy};
use crate::target::Target;

/// Messages that wait for the node.
const QUEUE: usize = 4;
/// Nodes that may fail before no further one is tried.
const MAX_FAILURES: usize = 3;

/// An image that is in the cluster.
#[derive(Debug, serde::Serialize)]
pub struct Distributed {
    /// What services name it by.
    pub reference: String,
    /// The nodes that keep it.
    pub nodes: Vec<StoredCopy>,
}

/// Has `copies` nodes keep an image of the client's host. Fewer than that, but not none, is a warning.
pub async fn distribute(client: &Client, name: &str, copies: usize) -> Result<Distributed, CommandError> {
    let part = Part::find(client.target.images().await?, name).await.map_err(refusal)?;
    let own = client.target.agent().await?.get_node(GetNodeRequest {}).await?.into_inner().node_id;
    send(client, name, &part.into(), &own, copies).await
}

/// Stores an image on `copies` nodes. `own` is the ID of a node that has it already, or empty.
pub(crate) async fn send(
    client: &Client,
    name: &str,
    source: &Source,
    own: &str,
    copies: usize,
) -> Result<Distributed, CommandError> {
    let mut nodes = ready_nodes(&client.target).await?;
    // A node that has it already goes first: then nothing needs to pass through here.
    nodes.sort_by_key(|node| node.id != own);
    let mut holders = Vec::new();
    let mut stored = Vec::new();
    let mut failures = Vec::new();
    for node in &nodes {
        if stored.len() >= copies || failures.len() >= MAX_FAILURES {
            break;
        }
        match Box::pin(store(client, source, node, &holders)).await {
            Ok((done, is_runnable)) => {
                // In a cluster of several architectures, a node keeps images that only others run.
                if !is_runnable && nodes.iter().all(|other| other.architecture == node.architecture) {
                    let Node { name, architecture, .. } = node;
                    client.warn(&format!(
                        "the image is not built for node {name} ({architecture}); build it for that platform"
                    ));
                }
                client.report(Event::ImageStored { image: name, copy: &done });
                holders.push(ImageHolder { node_id: node.id.clone(), address: node.address.clone() });
                stored.push(done);
            }
            Err(error) if error.kind == Kind::Denied => return Err(error),
            Err(error) => {
                let message = format!("cannot store {name} on node {}: {error}", node.name);
                failures.push(CommandError { message, ..error });
            }
        }
    }
    let fatal = stored.is_empty().then(|| failures.pop().unwrap_or_else(no_node));
    failures.iter().for_each(|failure| client.warn(&failure.message));
    if let Some(error) = fatal {
        return Err(error);
    }
    let wanted = copies.min(nodes.len());
    if stored.len() < wanted {
        client.warn(&format!(
            "{name} is on {} of {wanted} nodes; repeat the command to add copies",
            stored.len()
        ));
    }
    Ok(Distributed { reference: source.reference.clone(), nodes: stored })
}

/// The nodes that are ready: active ones before the others, then in the order in which they joined. Controllers name
/// the earliest ones to every node that looks for an image.
pub(crate) async fn ready_nodes(target: &Target) -> Result<Vec<Node>, CommandError> {
    ready_nodes_matching(target, Vec::new()).await
}

/// Those of the [`ready_nodes`] that match these placement constraints.
pub(crate) async fn ready_nodes_matching(
    target: &Target,
    constraints: Vec<String>,
) -> Result<Vec<Node>, CommandError> {
    let mut nodes =
        target.control().await?.list_nodes(ListNodesRequest { constraints }).await?.into_inner().nodes;
    nodes.retain(|node| node.status() == node::Status::Ready);
    nodes.sort_by_key(|node| {
        (node.availability() != node::Availability::Active, node.joined_at_ms, node.id.clone())
    });
    Ok(nodes)
}

pub(crate) fn no_node() -> CommandError {
    CommandError::new(Kind::Unavailable, "no node of the cluster is ready").hint("see why:  ctl node ls")
}

/// What an agent's refusal means for the user.
pub(crate) fn refusal(status: Status) -> CommandError {
    match status.code() {
        Code::Unimplemented => {
            CommandError::new(Kind::Environment, "the agent is too old to distribute images")
                .hint("upgrade it, or push the image to a registry")
        }
        _ => status.into(),
    }
}

/// Also says whether the node can run the image.
async fn store(
    client: &Client,
    source: &Source,
    node: &Node,
    peers: &[ImageHolder],
) -> Result<(StoredCopy, bool), CommandError> {
    let (requests, stream) = mpsc::channel(QUEUE);
    let reference = source.reference.clone();
    let blobs = source.blobs.clone();
    let open = Message::Open(ReceiveImageOpen { reference, blobs, peers: peers.to_vec() });
    // There is room, and its reader is right here.
    let _ = requests.try_send(ReceiveImageRequest { message: Some(open) });
    let answers =
        client.target.on_node(&node.id).images().await?.receive_image(ReceiverStream::new(stream)).await;
    let mut answers = answers.map_err(refusal)?.into_inner();
    let Answer::Missing(missing) = next(&mut answers).await? else { return Err(unexpected()) };
    // The first failure of either side ends both.
    let ended = tokio::try_join!(upload(client, source, &missing.blobs, node, &requests), next(&mut answers));
    if !missing.blobs.is_empty() {
        client.report(Event::UploadEnded);
    }
    let ((), last) = ended?;
    let Answer::Stored(StoredImage { runnable, peer_bytes }) = last else { return Err(unexpected()) };
    let sent_bytes = missing.blobs.iter().fold(0, |sum: u64, blob| sum.saturating_add(blob.size_bytes));
    Ok((StoredCopy { node: node.name.clone(), sent_bytes, peer_bytes }, runnable))
}

async fn next(answers: &mut Streaming<ReceiveImageResponse>) -> Result<Answer, CommandError> {
    answers.message().await?.and_then(|answer| answer.message).ok_or_else(unexpected)
}

fn unexpected() -> CommandError {
    CommandError::new(Kind::Unavailable, "the node ended the transfer before the image was stored")
}

async fn upload(
    client: &Client,
    source: &Source,
    blobs: &[ImageBlob],
    node: &Node,
    requests: &mpsc::Sender<ReceiveImageRequest>,
) -> Result<(), CommandError> {
    if blobs.is_empty() {
        return Ok(());
    }
    // A node gets nothing but this image, whatever it asks for.
    if let Some(other) = blobs.iter().find(|blob| !source.blobs.contains(blob)) {
        return Err(CommandError::internal(format!(
            "the node asks for {:?}, which is not in the image",
            other.digest
        )));
    }
    client.report(Event::UploadStarted { node: &node.name, missing: blobs.len(), total: source.blobs.len() });
    for blob in blobs {
        let mut pieces = source.read(blob).await?;
        let mut bytes = 0;
        while let Some(piece) = pieces.next().await.transpose()? {
            bytes += piece.len() as u64;
            if requests.send(ReceiveImageRequest { message: Some(Message::Data(piece)) }).await.is_err() {
                // The node takes no more, and says why.
                return Ok(());
            }
            client.report(Event::UploadProgress { digest: &blob.digest, sent: bytes, size: blob.size_bytes });
        }
    }
    Ok(())
}
