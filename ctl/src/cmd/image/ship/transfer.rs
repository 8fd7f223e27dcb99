//! Stores an image on a few nodes, one after the other. Each takes what it lacks from those before it, and only the rest
//! passes through this program.

use proto::v1::images_client::ImagesClient;
use proto::v1::receive_image_request::Message;
use proto::v1::receive_image_response::Message as Answer;
use proto::v1::{
    GetNodeRequest, ImageBlob, ImageHolder, ListImageBlobsRequest, ListImageBlobsResponse, Node,
    ReadImageBlobRequest, ReceiveImageOpen, ReceiveImageRequest, ReceiveImageResponse, StoredImage,
    TransferPhase,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

use crate::client::Host;
use crate::cmd::image::images;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::transfer::Transfers;
use crate::output::{self, rows};

/// Messages that wait for the node.
const QUEUE: usize = 4;
/// Nodes that may fail before no further one is tried.
const FAILURES: usize = 3;

/// An image that is in the cluster.
#[derive(Debug, serde::Serialize)]
pub(in crate::cmd::image) struct Distributed {
    pub(in crate::cmd::image) reference: String,
    /// The nodes that keep it.
    nodes: Vec<Stored>,
}

#[derive(Debug, serde::Serialize)]
struct Stored {
    node: String,
    /// What this program sent to it.
    sent_bytes: u64,
    /// What it got from other nodes.
    peer_bytes: u64,
}

/// The image, and the agent that has it.
struct Source {
    client: ImagesClient<Host>,
    image: ListImageBlobsResponse,
}

/// Has `copies` nodes keep an image of the agent that `global` leads to. Fewer than that, but not none, is a warning.
pub(in crate::cmd::image) async fn distribute(
    global: &Global,
    name: &str,
    copies: usize,
) -> Result<Distributed, CommandError> {
    let mut client = images(global).await?;
    let image = client.list_image_blobs(ListImageBlobsRequest { image: name.to_owned() }).await;
    let source = Source { image: image.map_err(refusal)?.into_inner(), client };
    let own = crate::cmd::agent(global).await?.get_node(GetNodeRequest {}).await?.into_inner().node_id;
    let mut nodes = super::ready(global).await?;
    // A node that has it already goes first: then nothing needs to pass through here.
    nodes.sort_by_key(|node| node.id != own);
    let mut holders = Vec::new();
    let mut stored = Vec::new();
    let mut failures = Vec::new();
    for node in &nodes {
        if stored.len() >= copies || failures.len() >= FAILURES {
            break;
        }
        match Box::pin(store(global, &source, node, &holders)).await {
            Ok(done) => {
                output::note(&format!("{name}: {}", done.summary()));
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
    let fatal = stored.is_empty().then(|| failures.pop().unwrap_or_else(super::no_node));
    output::warnings(&failures.into_iter().map(|failure| failure.message).collect::<Vec<_>>());
    if let Some(error) = fatal {
        return Err(error);
    }
    let wanted = copies.min(nodes.len());
    if stored.len() < wanted {
        output::warnings(&[format!(
            "{name} is on {} of {wanted} nodes; repeat the command to add copies",
            stored.len()
        )]);
    }
    Ok(Distributed { reference: source.image.reference, nodes: stored })
}

impl Stored {
    fn summary(&self) -> String {
        let sent = format!("{} sent", rows::bytes(self.sent_bytes));
        let fetched = format!("{} from other nodes", rows::bytes(self.peer_bytes));
        let detail = match (self.sent_bytes, self.peer_bytes) {
            (0, 0) => "nothing to send".to_owned(),
            (_, 0) => sent,
            (0, _) => fetched,
            _ => format!("{sent}, {fetched}"),
        };
        format!("stored on node {} ({detail})", self.node)
    }
}

/// What an agent's refusal means for the user.
pub(super) fn refusal(status: Status) -> CommandError {
    match status.code() {
        Code::Unimplemented => {
            CommandError::new(Kind::Environment, "the agent is too old to distribute images")
                .hint("upgrade it, or push the image to a registry")
        }
        _ => status.into(),
    }
}

async fn store(
    global: &Global,
    source: &Source,
    node: &Node,
    peers: &[ImageHolder],
) -> Result<Stored, CommandError> {
    let (requests, stream) = mpsc::channel(QUEUE);
    let reference = source.image.reference.clone();
    let blobs = source.image.blobs.clone();
    let open = Message::Open(ReceiveImageOpen { reference, blobs, peers: peers.to_vec() });
    // There is room, and its reader is right here.
    let _ = requests.try_send(ReceiveImageRequest { message: Some(open) });
    let answers = images(&super::on(global, node)).await?.receive_image(ReceiverStream::new(stream)).await;
    let mut answers = answers.map_err(refusal)?.into_inner();
    let Answer::Missing(missing) = next(&mut answers).await? else { return Err(unexpected()) };
    // The first failure of either side ends both.
    let ((), last) = tokio::try_join!(upload(source, &missing.blobs, node, &requests), next(&mut answers))?;
    let Answer::Stored(StoredImage { runnable, peer_bytes }) = last else { return Err(unexpected()) };
    if !runnable {
        let name = &node.name;
        let architecture = &node.architecture;
        output::warnings(&[format!(
            "the image is not built for node {name} ({architecture}); build it for that platform"
        )]);
    }
    let sent_bytes = missing.blobs.iter().fold(0, |sum: u64, blob| sum.saturating_add(blob.size_bytes));
    Ok(Stored { node: node.name.clone(), sent_bytes, peer_bytes })
}

async fn next(answers: &mut Streaming<ReceiveImageResponse>) -> Result<Answer, CommandError> {
    answers.message().await?.and_then(|answer| answer.message).ok_or_else(unexpected)
}

fn unexpected() -> CommandError {
    CommandError::new(Kind::Unavailable, "the node ended the transfer before the image was stored")
}

async fn upload(
    source: &Source,
    blobs: &[ImageBlob],
    node: &Node,
    requests: &mpsc::Sender<ReceiveImageRequest>,
) -> Result<(), CommandError> {
    if blobs.is_empty() {
        return Ok(());
    }
    // A node gets nothing but this image, whatever it asks for.
    if let Some(other) = blobs.iter().find(|blob| !source.image.blobs.contains(blob)) {
        return Err(CommandError::internal(format!(
            "the node asks for {:?}, which is not in the image",
            other.digest
        )));
    }
    let title =
        format!("sending {} of {} blobs to node {}", blobs.len(), source.image.blobs.len(), node.name);
    let mut shown = Transfers::start("sending", &title);
    let mut client = source.client.clone();
    for blob in blobs {
        // By id: the name may move to another image meanwhile.
        let request = ReadImageBlobRequest { image: source.image.id.clone(), digest: blob.digest.clone() };
        let mut pieces = client.read_image_blob(request).await?.into_inner();
        let mut bytes = 0;
        while let Some(piece) = pieces.message().await? {
            bytes += piece.data.len() as u64;
            if requests.send(ReceiveImageRequest { message: Some(Message::Data(piece.data)) }).await.is_err()
            {
                // The node takes no more, and says why.
                return Ok(());
            }
            shown.layer(&blob.digest, TransferPhase::Moving, bytes, blob.size_bytes, "");
        }
    }
    shown.finish();
    Ok(())
}
