//! A byte stream to a node's API, by way of another node's agent.

use std::io;

use futures::{StreamExt as _, TryStreamExt as _, future::ready, stream};
use hyper_util::rt::TokioIo;
use proto::v1::{RelayedBytes, node_link_client::NodeLinkClient};
use tokio_util::io::{ReaderStream, StreamReader};
use tonic::transport::Endpoint;

use super::{Connection, Stream};

const BUFFER_BYTES: usize = 64 << 10;

/// Has the agent at the other end of `relay` connect to the node with this ID.
pub(super) async fn open(relay: Connection, node_id: &str) -> io::Result<impl Stream + use<>> {
    let mut relay = Some(TokioIo::new(relay));
    let connector = tower::service_fn(move |_: http::Uri| {
        ready(relay.take().ok_or(io::Error::from(io::ErrorKind::NotConnected)))
    });
    let channel = Endpoint::from_static("http://node.roadstead").connect_with_connector_lazy(connector);
    let (writer, written) = tokio::io::duplex(BUFFER_BYTES);
    let target = RelayedBytes { node_id: node_id.to_owned(), ..RelayedBytes::default() };
    let pieces = ReaderStream::with_capacity(written, BUFFER_BYTES)
        .map(|data| RelayedBytes { data: data.unwrap_or_default(), ..RelayedBytes::default() });
    let replies = NodeLinkClient::new(channel)
        .relay_connection(stream::iter([target]).chain(pieces))
        .await
        .map_err(io::Error::other)?;
    Ok(tokio::io::join(
        StreamReader::new(replies.into_inner().map_ok(|piece| piece.data).map_err(io::Error::other)),
        writer,
    ))
}
