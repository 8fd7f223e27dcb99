//! The cluster's registry on one node: the OCI distribution API 1.1 over the node's content store.
//!
//! ```text
//! client ─► router ─► this node ── Lookup, CommitManifest ──► controller    tags, tokens, who holds what
//!                         └─────── the same request ────────► other node    content that is not here
//! ```
//!
//! Nodes speak the same API to each other, with the client's credentials. Such a **forwarded** request is authorised
//! again, and is answered from that node's own disk. Uploads go to the repository's **targets**, the nodes that are to
//! hold it. A manifest is committed, and the push acknowledged, once enough of them have it and all its blobs on disk.

#![forbid(unsafe_code)]

mod blob;
mod cache;
mod call;
mod copies;
mod document;
mod endpoint;
mod error;
mod leases;
mod list;
mod manifest;
mod range;
mod replicate;
mod scrub;
mod upload;
mod writer;

use std::fmt::Debug;
use std::sync::Arc;

use agent_image::Images;
use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use futures::FutureExt as _;
use http::{HeaderValue, Method};
use proto::REGISTRY_NODE_PREFIX;
use proto::v1::catalog_client::CatalogClient;
use proto::v1::{LookupRequest, PeerNode};
use tokio::net::TcpListener;
use tonic::service::Routes;
use tonic::transport::Channel;

use crate::call::Call;
use crate::endpoint::Endpoint;
use crate::error::{Code, Result};

/// The largest response of a controller: all tags of a repository, or all copies of a node.
const MAX_RESPONSE_BYTES: usize = 256 << 20;

/// How this node reaches the rest of the cluster. Channels connect when they are used.
pub trait Cluster: Debug + Send + Sync {
    /// This node's ID.
    fn node_id(&self) -> String;
    /// To a controller.
    fn controller(&self) -> Channel;
    /// To another node's API.
    fn node(&self, node: &PeerNode) -> Channel;
}

/// This node's part of the registry.
#[derive(Debug)]
pub struct Registry {
    images: Images,
    cluster: Arc<dyn Cluster>,
    uploads: upload::Uploads,
    leases: leases::Leases,
    copies: copies::Copies,
    transfers: replicate::Transfers,
}

impl Registry {
    /// Serves from these images' content store.
    pub fn new(images: Images, cluster: Arc<dyn Cluster>) -> Arc<Self> {
        Arc::new(Self {
            leases: leases::Leases::new(images.clone()),
            images,
            cluster,
            uploads: upload::Uploads::default(),
            copies: copies::Copies::default(),
            transfers: replicate::Transfers::default(),
        })
    }

    /// Adds the route for forwarded requests to a node's API.
    pub fn add_to(self: &Arc<Self>, routes: Routes) -> Routes {
        routes
            .into_axum_router()
            .nest_service(REGISTRY_NODE_PREFIX.trim_end_matches('/'), self.router(true))
            .into()
    }

    /// Serves this node's router and its own pulls, in plain HTTP, for as long as it is polled.
    pub async fn serve(self: &Arc<Self>, listener: TcpListener) {
        let listener = axum::serve::ListenerExt::tap_io(listener, |stream| drop(stream.set_nodelay(true)));
        // It never returns: errors of `accept` are waited out.
        let _ = axum::serve(listener, self.router(false)).await;
    }

    /// Keeps this node's copies as the controllers want them, for as long as it is polled.
    pub async fn maintain(self: &Arc<Self>) {
        let expire = async {
            loop {
                tokio::time::sleep(std::time::Duration::from_secs(60)).await;
                self.leases.expire(&self.uploads.expire());
            }
        };
        tokio::join!(copies::keep(self).boxed(), scrub::run(self).boxed(), expire);
    }

    fn router(self: &Arc<Self>, is_forwarded: bool) -> axum::Router {
        let registry = Arc::clone(self);
        axum::Router::new().fallback(async move |request: Request| {
            let (head, body) = request.into_parts();
            let mut response = match Call::parse(registry, head, is_forwarded) {
                Ok((call, endpoint)) => dispatch(&call, endpoint, body).await.into_response(),
                Err(error) => error.into_response(),
            };
            let headers = response.headers_mut();
            headers.insert("docker-distribution-api-version", HeaderValue::from_static("registry/2.0"));
            headers.insert("x-content-type-options", HeaderValue::from_static("nosniff"));
            response
        })
    }

    fn catalog(&self) -> CatalogClient {
        CatalogClient::new(self.cluster.controller()).max_decoding_message_size(MAX_RESPONSE_BYTES)
    }
}

async fn dispatch(call: &Call, endpoint: Endpoint, body: Body) -> Result<Response> {
    match (endpoint, call.head.method.clone()) {
        (Endpoint::Base, Method::GET | Method::HEAD) => call
            .look_up(LookupRequest::default())
            .await
            .map(|_| axum::Json(serde_json::json!({})).into_response()),
        (Endpoint::Catalog | Endpoint::Tags, Method::GET) => list::names(call).boxed().await,
        (Endpoint::Referrers(subject), Method::GET) => list::referrers(call, &subject).boxed().await,
        (Endpoint::Manifest(reference), Method::GET | Method::HEAD) => {
            manifest::get(call, &reference).boxed().await
        }
        (Endpoint::Manifest(reference), Method::PUT) => manifest::put(call, &reference, body).boxed().await,
        (Endpoint::Manifest(reference), Method::DELETE) => manifest::delete(call, reference).boxed().await,
        (Endpoint::Blob(digest), Method::GET | Method::HEAD) => blob::get(call, &digest).boxed().await,
        (Endpoint::Blob(_), Method::DELETE) => {
            Err(Code::UNSUPPORTED.error("a blob goes with its last manifest; delete that"))
        }
        (Endpoint::Uploads, Method::POST) => upload::start(call, body).boxed().await,
        (Endpoint::Upload(id), _) => upload::resume(call, &id, body).boxed().await,
        (_, method) => Err(Code::UNSUPPORTED.error(format!("{method} is not supported at this path"))),
    }
}
