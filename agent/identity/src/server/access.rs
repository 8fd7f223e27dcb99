//! Who may call what over TLS: controllers and the cluster's users the node's API, other nodes the services that nodes
//! have for each other and nothing else. The role comes from the verified certificate, never from the request.

use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::{Either, Ready, ready};
use proto::rules::{Callers, Daemon, Rpc};
use tonic::Status;
use tonic::body::Body;
use tonic::transport::server::{TcpConnectInfo, TlsConnectInfo};
use tower::{Layer, Service};
use tracing::info;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

/// Puts the rule in front of a server.
#[derive(Debug, Clone)]
pub(super) struct AccessLayer {
    /// Whose certificates count.
    pub(super) cluster: Arc<str>,
}

/// See [`AccessLayer`].
#[derive(Debug, Clone)]
pub(super) struct Access<S> {
    cluster: Arc<str>,
    inner: S,
}

impl<S> Layer<S> for AccessLayer {
    type Service = Access<S>;

    fn layer(&self, inner: S) -> Access<S> {
        Access { cluster: Arc::clone(&self.cluster), inner }
    }
}

impl<S> Service<http::Request<Body>> for Access<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>>,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = Either<S::Future, Ready<Result<Self::Response, S::Error>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        match admit(&request, &self.cluster) {
            Ok(()) => Either::Left(self.inner.call(request)),
            Err(status) => Either::Right(ready(Ok(status.into_http()))),
        }
    }
}

pub(super) fn admit<T>(request: &http::Request<T>, cluster: &str) -> Result<(), Status> {
    let peer =
        request.extensions().get::<TlsConnectInfo<TcpConnectInfo>>().and_then(TlsConnectInfo::peer_certs);
    let leaf = peer.as_deref().and_then(|chain| chain.first()).map(AsRef::as_ref);
    let Some((role, id)) = leaf.and_then(|leaf| member(leaf, cluster)) else {
        return Err(Status::unauthenticated("the client certificate names no role in this cluster"));
    };
    // What other users may do, only controllers know: their calls come from there.
    match (role.as_str(), id.as_str(), is_between_nodes(request.uri().path())) {
        ("controller", _, false) | ("user", "admin", false) | ("node", _, true) => Ok(()),
        (_, _, is_of_nodes) => {
            info!(role, id, "refused a caller");
            Err(Status::permission_denied(match is_of_nodes {
                false => {
                    "only controllers and the user admin may call a node's API; others reach it through a controller"
                }
                true => "only nodes may call this",
            }))
        }
    }
}

/// Whether only nodes may make a call. The registry's requests are plain HTTP, so no `.proto` file declares them.
fn is_between_nodes(path: &str) -> bool {
    let is_declared = |rpc: &Rpc| rpc.is_offered_by(Daemon::Agent) && rpc.admits(Callers::Nodes);
    Rpc::find(path).is_some_and(is_declared) || path.starts_with(proto::REGISTRY_NODE_PREFIX)
}

/// Role and id in the certificate's URI `spiffe://<cluster>/<role>/<id>`.
pub fn member(certificate: &[u8], cluster: &str) -> Option<(String, String)> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    let names = certificate.subject_alternative_name().ok()??;
    names.value.general_names.iter().find_map(|name| {
        let GeneralName::URI(uri) = name else { return None };
        let path = uri.strip_prefix("spiffe://")?.strip_prefix(cluster)?.strip_prefix('/')?;
        path.split_once('/').map(|(role, id)| (role.to_owned(), id.to_owned()))
    })
}
