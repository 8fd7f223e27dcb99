//! One request with its credentials, and what it asks of the controller and of other nodes.

use std::sync::Arc;
use std::time::Duration;

use agent_image::content::Digest;
use axum::body::Body;
use axum::extract::Query;
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::request::{Builder, Parts};
use http::{HeaderName, Method, Request, StatusCode, header};
use proto::v1::{LookupRequest, LookupResponse, PeerNode};
use serde::Deserialize;
use tower::ServiceExt as _;

use crate::endpoint::{self, Endpoint};
use crate::error::{Code, Error, Result};
use crate::{REGISTRY_NODE_PREFIX, Registry};

pub(crate) const DIGEST: HeaderName = HeaderName::from_static("docker-content-digest");
/// Longer than an election.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(15);

/// The parameters of all endpoints.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Parameters {
    pub(crate) digest: Option<String>,
    pub(crate) mount: Option<String>,
    pub(crate) from: Option<String>,
    pub(crate) n: Option<u32>,
    pub(crate) last: Option<String>,
    pub(crate) artifact_type: Option<String>,
    /// The registry that containerd asks this one as a mirror of.
    ns: Option<String>,
}

/// A request without its body.
#[derive(Clone)]
pub(crate) struct Call {
    pub(crate) registry: Arc<Registry>,
    pub(crate) repository: String,
    /// A token or a grant. The user name means nothing.
    pub(crate) password: String,
    /// It comes from another node, and goes no further.
    pub(crate) is_forwarded: bool,
    pub(crate) head: Parts,
    pub(crate) query: Parameters,
}

impl Call {
    pub(crate) fn parse(
        registry: Arc<Registry>,
        head: Parts,
        is_forwarded: bool,
    ) -> Result<(Self, Endpoint)> {
        let (mut repository, endpoint) = endpoint::parse(head.uri.path())?;
        let password =
            head.headers.get(header::AUTHORIZATION).and_then(|value| password(value.to_str().ok()?));
        let password = password
            .ok_or_else(|| Code::UNAUTHORIZED.error("log in with a token (ctl registry token create)"))?;
        let Query(query): Query<Parameters> =
            Query::try_from_uri(&head.uri).map_err(|error| Code::QUERY_INVALID.error(error.body_text()))?;
        if let Some(upstream) =
            query.ns.as_ref().filter(|name| head.method.is_safe() && registry.images.is_cached_registry(name))
        {
            let namespace = format!("{}/", upstream.replace(':', "_"));
            if !repository.starts_with(&namespace) {
                repository.insert_str(0, &namespace);
            }
        }
        Ok((Self { registry, repository, password, is_forwarded, head, query }, endpoint))
    }

    /// One that this node makes by itself.
    pub(crate) fn own(registry: &Arc<Registry>, repository: &str, password: &str) -> Self {
        Self {
            registry: Arc::clone(registry),
            repository: repository.to_owned(),
            password: password.to_owned(),
            is_forwarded: false,
            head: Request::new(()).into_parts().0,
            query: Parameters::default(),
        }
    }

    pub(crate) fn header(&self, name: HeaderName) -> Option<&str> {
        self.head.headers.get(name)?.to_str().ok()
    }

    /// Refuses a body that announces more than `limit` bytes.
    pub(crate) fn check_length(&self, limit: u64, too_large: impl FnOnce() -> Error) -> Result<()> {
        let length = self.header(header::CONTENT_LENGTH).and_then(|text| text.parse::<u64>().ok());
        if length.is_some_and(|length| length > limit) { Err(too_large()) } else { Ok(()) }
    }

    /// Has the controller authorise the request, and answer `request` about its repository.
    pub(crate) async fn look_up(&self, request: LookupRequest) -> Result<LookupResponse> {
        let request =
            LookupRequest { password: self.password.clone(), repository: self.repository.clone(), ..request };
        answered(self.registry.catalog().lookup(request)).await
    }

    pub(crate) fn is_here(&self, node: &PeerNode) -> bool {
        node.node_id == self.registry.cluster.node_id()
    }

    /// The path of something in the repository.
    pub(crate) fn path(&self, kind: &str, name: impl std::fmt::Display) -> String {
        format!("/v2/{}/{kind}/{name}", self.repository)
    }

    pub(crate) fn created(&self, kind: &str, digest: &Digest) -> Response {
        (StatusCode::CREATED, [(header::LOCATION, self.path(kind, digest)), (DIGEST, digest.to_string())])
            .into_response()
    }

    /// Begins a request for another node.
    pub(crate) fn request(&self, method: Method, path: &str) -> Builder {
        let uri = format!("{REGISTRY_NODE_PREFIX}{}", path.trim_start_matches('/'));
        Request::builder()
            .method(method)
            .uri(uri)
            .header(header::AUTHORIZATION, format!("Bearer {}", self.password))
    }

    /// Passes this request on to another node.
    pub(crate) async fn forward(&self, node: &PeerNode, body: Body) -> Result<Response> {
        let path = self.head.uri.path_and_query().map_or("", |path| path.as_str());
        let mut request = self.request(self.head.method.clone(), path);
        for name in [header::CONTENT_TYPE, header::CONTENT_RANGE, header::RANGE] {
            if let Some(value) = self.head.headers.get(&name) {
                request = request.header(name, value);
            }
        }
        self.send(node, request, body).await
    }

    /// Returns the response only if it is a success.
    pub(crate) async fn send(&self, node: &PeerNode, request: Builder, body: Body) -> Result<Response> {
        let failed = |why: String| {
            Code::UNAVAILABLE.error(format!("node {:.12} does not answer: {why}", node.node_id))
        };
        let request =
            request.body(tonic::body::Body::new(body)).map_err(|error| failed(error.to_string()))?;
        let response = self.registry.cluster.node(node).oneshot(request).await;
        let (mut head, body) = response.map_err(|error| failed(error.to_string()))?.into_parts();
        // A node's API refuses in gRPC's way, with status 200.
        if let Some(status) = tonic::Status::from_header_map(&head.headers) {
            return Err(failed(status.message().to_owned()));
        }
        head.version = http::Version::default();
        let response = Response::from_parts(head, Body::new(body));
        if response.status().is_success() { Ok(response) } else { Err(Error::read(response).await) }
    }
}

/// The response of a controller, unless it takes too long.
pub(crate) async fn answered<T>(call: impl Future<Output = tonic::Result<tonic::Response<T>>>) -> Result<T> {
    let late = |_| tonic::Status::unavailable(format!("no answer within {} s", CONTROLLER_TIMEOUT.as_secs()));
    Ok(tokio::time::timeout(CONTROLLER_TIMEOUT, call).await.map_err(late)??.into_inner())
}

fn password(authorization: &str) -> Option<String> {
    let (scheme, value) = authorization.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(value.to_owned());
    }
    let pair = String::from_utf8(STANDARD.decode(value).ok()?).ok()?;
    Some(pair.split_once(':')?.1.trim().to_owned())
}

pub(crate) fn manifest_response(digest: &str, media_type: &str, bytes: Bytes) -> Response {
    let headers = [
        (header::CONTENT_TYPE, media_type.to_owned()),
        (header::CONTENT_LENGTH, bytes.len().to_string()),
        (header::ETAG, format!("\"{digest}\"")),
        (DIGEST, digest.to_owned()),
    ];
    (headers, bytes).into_response()
}
