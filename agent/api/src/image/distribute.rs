//! Images on their way into a cluster: their blobs to a client, and from a client or other nodes into the store.

use std::time::Duration;

use agent_distribution::hello;
use agent_engine::image::{Blob, Receiving};
use agent_node::error;
use bytes::Bytes;
use futures::StreamExt as _;
use proto::v1::receive_image_request::Message;
use proto::v1::receive_image_response::Message as Answer;
use proto::{Responses, Streaming, v1};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tracing::{Instrument as _, info};

use crate::Api;

/// Pieces of a blob that wait for the disk.
const PIECES: usize = 4;
/// A client that sends nothing for so long is gone.
const SILENCE: Duration = Duration::from_secs(60);

type Requests = Streaming<v1::ReceiveImageRequest>;

fn shown(blob: &Blob) -> v1::ImageBlob {
    v1::ImageBlob { digest: blob.digest.to_string(), size_bytes: blob.size }
}

pub(super) async fn list(
    api: &Api,
    request: &v1::ListImageBlobsRequest,
) -> Result<v1::ListImageBlobsResponse, Status> {
    let shipment = api.engine.images().shipment(&request.image).await.map_err(|fault| error::pull(&fault))?;
    // Every agent brings its own.
    let is_built_in = super::reference(&request.image).is_ok_and(|name| name.full() == hello::NAME);
    Ok(v1::ListImageBlobsResponse {
        id: shipment.id.to_string(),
        reference: shipment.reference.to_string(),
        from_registry: shipment.is_from_registry || is_built_in,
        blobs: shipment.blobs.iter().map(shown).collect(),
    })
}

pub(super) async fn read(
    api: &Api,
    request: &v1::ReadImageBlobRequest,
) -> Result<Responses<v1::ReadImageBlobResponse>, Status> {
    let digest = request.digest.parse().map_err(|fault| error::invalid_field("digest", fault))?;
    let pieces = api.engine.images().read_blob(&request.image, digest).await;
    let pieces = ReceiverStream::new(pieces.map_err(|fault| error::pull(&fault))?);
    Ok(Box::pin(pieces.map(|piece| match piece {
        Ok(data) => Ok(v1::ReadImageBlobResponse { data: data.into() }),
        Err(fault) => Err(error::pull(&fault)),
    })))
}

pub(super) async fn receive(
    api: &Api,
    mut requests: Requests,
) -> Result<Responses<v1::ReceiveImageResponse>, Status> {
    let Some(Message::Open(open)) = next(&mut requests).await? else {
        return Err(error::invalid_field("open", "must be the first message"));
    };
    let name = super::reference(&open.reference)?;
    let blob = |blob: &v1::ImageBlob| -> Result<Blob, Status> {
        let digest = blob.digest.parse().map_err(|fault| error::invalid_field("blobs", fault))?;
        Ok(Blob { digest, size: blob.size_bytes })
    };
    let blobs = open.blobs.iter().map(blob).collect::<Result<_, _>>()?;
    let mut receiving =
        api.engine.images().receive(&name, blobs).await.map_err(|fault| error::pull(&fault))?;
    let holder = |v1::ImageHolder { node_id, address }| v1::PeerNode { node_id, address, has_image: true };
    let peers = api.fetcher.neighbours().among(&open.peers.into_iter().map(holder).collect::<Vec<_>>(), "");
    let (answers, stream) = mpsc::channel(2);
    let work = async move {
        let answer = |message| v1::ReceiveImageResponse { message: Some(message) };
        let storing = async {
            let peer_bytes = receiving.ask(&peers).await;
            let blobs = receiving.missing().iter().map(shown).collect();
            // A client that has hung up is noticed below.
            let _ = answers.send(Ok(answer(Answer::Missing(v1::MissingBlobs { blobs })))).await;
            for blob in receiving.missing() {
                upload(&receiving, blob, &mut requests).await?;
            }
            let runnable = receiving.finish().await.map_err(|fault| error::pull(&fault))?;
            info!(image = name.full(), peer_bytes, "stored an image for the cluster");
            Ok::<_, Status>(answer(Answer::Stored(v1::StoredImage { runnable, peer_bytes })))
        };
        tokio::select! {
            last = Box::pin(storing) => drop(answers.send(last).await),
            // The client has hung up: complete blobs wait for the next try.
            () = answers.closed() => {}
        }
    };
    tokio::spawn(work.in_current_span());
    Ok(Box::pin(ReceiverStream::new(stream)))
}

async fn next(requests: &mut Requests) -> Result<Option<Message>, Status> {
    let silent =
        |_| Status::deadline_exceeded(format!("the client sent nothing for {} s", SILENCE.as_secs()));
    Ok(timeout(SILENCE, requests.message()).await.map_err(silent)??.and_then(|request| request.message))
}

/// Takes one blob from the client.
async fn upload(receiving: &Receiving, blob: &Blob, requests: &mut Requests) -> Result<(), Status> {
    let (sink, pieces) = mpsc::channel(PIECES);
    let feed = async move {
        let mut left = blob.size;
        while left > 0 {
            let Some(Message::Data(data)) = next(requests).await? else {
                return Err(error::invalid_field(
                    "data",
                    format!("{left} bytes of {} are missing", blob.digest),
                ));
            };
            left = left.saturating_sub(data.len() as u64);
            if sink.send(Bytes::from(data)).await.is_err() {
                // The store takes no more, and says why.
                break;
            }
        }
        Ok(())
    };
    let (taken, fed) = tokio::join!(receiving.take(blob, pieces), feed);
    fed?;
    taken.map_err(|fault| error::pull(&fault))
}
