//! Connects to another node, which must show the certificate of exactly that node.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tonic::transport::Channel;

use super::Identity;
use crate::server;
use crate::tls::{self, ConnectError};

/// The name in every node's certificate, whatever its address is.
const NODE_NAME: &str = "node.roadstead";

/// Connects to the node with this ID, and to no other.
pub async fn dial(identity: &Identity, node_id: &str, address: &str) -> Result<Channel, ConnectError> {
    tls::bulk_channel(connect(identity, node_id, address).await?)
        .await
        .map_err(|error| format!("HTTP/2: {error}").into())
}

/// Opens a TLS connection to a node, at the first of its addresses that works.
pub async fn connect(
    identity: &Identity,
    node_id: &str,
    address: &str,
) -> Result<TlsStream<TcpStream>, ConnectError> {
    let config = identity.client_config().map_err(|error| error.to_string())?;
    let at = |address: String| {
        let config = Arc::clone(&config);
        async move {
            let stream = tls::connect(&address, NODE_NAME, config).await?;
            let leaf = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
            let member = leaf.and_then(|leaf| server::member(leaf, &identity.cluster_id));
            if member != Some(("node".to_owned(), node_id.to_owned())) {
                return Err(std::io::Error::other("a different node answers there"));
            }
            Ok(stream)
        }
        .boxed()
    };
    let mut attempts = vec![(Duration::ZERO, at(address.to_owned()))];
    let ways = crate::directory::get(node_id);
    if let Some(ways) = ways {
        attempts.extend(ways.public.map(|public| (dial::PUBLIC_DELAY, at(public.to_string()))));
        attempts.push((
            if ways.is_outbound_only { dial::PUBLIC_DELAY } else { dial::DETOUR_DELAY },
            at(ways.overlay.to_string()),
        ));
    }
    let is_behind_nat = ways.is_some_and(|ways| ways.is_outbound_only || ways.public.is_some());
    dial::first(attempts, is_behind_nat)
        .await
        .map_err(|error| format!("cannot reach it at {address}: {error}").into())
}
