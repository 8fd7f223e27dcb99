//! Requests for cached repositories. They all go to the repository's first target that works, so upstream sees one pull.

use agent_image::content::Digest;
use agent_image::{PullError, Reference};
use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use http::{Method, header};
use proto::v1::LookupResponse;

use crate::call::Call;
use crate::document::OCI_INDEX;
use crate::error::{Code, Error, Result};

pub(crate) async fn manifest(call: &Call, found: &LookupResponse, reference: &str) -> Result<Response> {
    if let Some(outcome) = elsewhere(call, found).await {
        return outcome;
    }
    let cached = call.registry.images.cached_manifest(&upstream(found, reference)?).await;
    let cached = cached.map_err(|error| failed(&error, Code::MANIFEST_UNKNOWN))?;
    Ok(crate::call::manifest_response(&cached.digest.to_string(), &cached.media_type, cached.bytes))
}

pub(crate) async fn blob(call: &Call, found: &LookupResponse, digest: &Digest) -> Result<Response> {
    if let Some(outcome) = elsewhere(call, found).await {
        return outcome;
    }
    let images = &call.registry.images;
    let name = upstream(found, &digest.to_string())?;
    let size = images.cached_blob_size(&name).await.map_err(|error| failed(&error, Code::BLOB_UNKNOWN))?;
    let blob = if call.head.method == Method::HEAD {
        None
    } else {
        Some(images.cached_blob(&name).await.map_err(|error| failed(&error, Code::BLOB_UNKNOWN))?)
    };
    crate::range::respond(call, digest, size, blob)
}

pub(crate) async fn referrers(call: &Call, found: &LookupResponse, subject: &Digest) -> Result<Response> {
    let list = call.registry.images.public_referrers(&upstream(found, "latest")?, subject).await;
    Ok(([(header::CONTENT_TYPE, OCI_INDEX)], list.map_err(|error| failed(&error, Code::MANIFEST_UNKNOWN))?)
        .into_response())
}

/// `None` if it is this node's turn.
async fn elsewhere(call: &Call, found: &LookupResponse) -> Option<Result<Response>> {
    for node in found.targets.iter().take_while(|node| !call.is_forwarded && !call.is_here(node)) {
        match call.forward(node, Body::empty()).await {
            Err(error) if error.is_of_node() => {}
            outcome => return Some(outcome),
        }
    }
    None
}

fn upstream(found: &LookupResponse, reference: &str) -> Result<Reference> {
    let separator = if reference.contains(':') { '@' } else { ':' };
    let name = format!("{}{separator}{reference}", found.upstream).parse::<Reference>();
    name.map_err(|error| Code::MANIFEST_UNKNOWN.error(error.to_string()))
}

fn failed(error: &PullError, unknown: Code) -> Error {
    match error {
        PullError::NotFound { .. } | PullError::Denied { .. } => {
            unknown.error("it does not exist upstream, or is not public")
        }
        PullError::Content(error) => error.clone().into(),
        _ => Code::UPSTREAM_FAILED.error(error.to_string()),
    }
}
