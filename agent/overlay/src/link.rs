//! The NodeLink service: how controllers reach nodes behind a NAT, and nodes that have lost them.

use std::net::IpAddr;
use std::time::Duration;

use agent_engine::problems;
use agent_identity::directory;
use agent_node::link::{self, Link};
use futures::{StreamExt as _, TryStreamExt as _};
use proto::v1::node_link_server::NodeLink;
use proto::v1::{
    AnnounceControllersRequest, AnnounceControllersResponse, GetInstanceRequest, GetInstanceResponse,
    RelayedBytes,
};
use proto::{Reply, Responses, Streaming};
use tokio::io::AsyncWriteExt as _;
use tokio::sync::watch;
use tokio_util::io::ReaderStream;
use tonic::{Request, Response, Status};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const BUFFER_BYTES: usize = 64 << 10;
const MAX_CONTROLLERS: usize = 32;

/// Serves the NodeLink service.
#[derive(Debug)]
pub struct LinkApi(pub watch::Sender<Link>);

#[tonic::async_trait]
impl NodeLink for LinkApi {
    async fn relay_connection(
        &self,
        request: Request<Streaming<RelayedBytes>>,
    ) -> Reply<Responses<RelayedBytes>> {
        let mut pieces = request.into_inner();
        let node = pieces.message().await?.unwrap_or_default().node_id;
        let ways = directory::get(&node).ok_or_else(|| Status::not_found(format!("no node {node:.64}")))?;
        let connected = tokio::time::timeout(CONNECT_TIMEOUT, dial::tcp(&ways.overlay.to_string())).await;
        let stream = connected
            .unwrap_or_else(|late| Err(late.into()))
            .map_err(|error| Status::unavailable(error.to_string()))?;
        let (reader, mut writer) = stream.into_split();
        tokio::spawn(async move {
            while let Ok(Some(piece)) = pieces.message().await
                && writer.write_all(&piece.data).await.is_ok()
            {}
        });
        let replies = ReaderStream::with_capacity(reader, BUFFER_BYTES)
            .map_ok(|data| RelayedBytes { data, ..RelayedBytes::default() });
        Ok(Response::new(replies.map_err(Status::from).boxed()))
    }

    async fn announce_controllers(
        &self,
        request: Request<AnnounceControllersRequest>,
    ) -> Reply<AnnounceControllersResponse> {
        let announced = &request.get_ref().addresses;
        // Behind a NAT the caller does not know that address of its own.
        let source = request.remote_addr().map(|source| source.ip().to_canonical());
        // A session to the caller's overlay address would make this node's overlay address its recorded one.
        let source =
            source.filter(|source| !matches!(source, IpAddr::V4(address) if address.is_link_local()));
        let seen = announced.first().zip(source).map(|(caller, source)| dial::with_host(caller, source));
        self.0.send_if_modified(|link| {
            let mut is_news = false;
            for address in seen.iter().chain(announced).take(MAX_CONTROLLERS) {
                if !link.connected && !link.controllers.contains(address) {
                    link.controllers.insert(0, address.clone());
                    is_news = true;
                }
            }
            link.controllers.truncate(MAX_CONTROLLERS);
            is_news
        });

        let link = self.0.borrow();
        let is_later_copy = link.connected && (1..request.get_ref().lineage).contains(&link.lineage);
        // A rehearsal that has taken over announces no address.
        let caller = announced.first().cloned().or(source.map(|source| source.to_string()));
        if is_later_copy && let Some(address) = caller {
            let summary = format!(
                "a copy of this cluster that was restored from its backup runs at {address}. Replace no node until you have \
                 ended one of the two, with `ctl cluster leave --force` on its hosts. This warning stays for ten more minutes"
            );
            problems::incident(link::LATER_COPY, summary);
        }

        Ok(Response::new(AnnounceControllersResponse {
            has_session: link.connected,
            lineage: link.lineage,
            controller: link.controllers.first().cloned().unwrap_or_default(),
        }))
    }

    async fn get_instance(&self, _: Request<GetInstanceRequest>) -> Reply<GetInstanceResponse> {
        Ok(Response::new(GetInstanceResponse { instance_id: link::instance_id().to_owned() }))
    }
}
