//! Reading, pushing and deleting manifests.

use std::time::Instant;

use agent_image::content::Digest;
use axum::body::{Body, to_bytes};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use http::{Method, StatusCode, header};
use proto::v1::{
    CommitManifestRequest, DeleteManifestRequest, LookupRequest, LookupResponse, PeerNode, RegistryAccess,
    StoredContent,
};

use crate::call::{Call, answered, manifest_response};
use crate::document::{Document, MAX_MANIFEST_BYTES};
use crate::error::{Code, Result};
use crate::leases::GRACE;
use crate::{cache, replicate};

/// A manifest that announces more is read only once its sender is known.
const MAX_UNAUTHORISED_BYTES: u64 = 64 << 10;

pub(crate) async fn get(call: &Call, reference: &str) -> Result<Response> {
    let found =
        call.look_up(LookupRequest { manifests: vec![reference.to_owned()], ..Default::default() }).await?;
    if !found.upstream.is_empty() {
        return cache::manifest(call, &found, reference).await;
    }
    let unknown = || {
        Code::MANIFEST_UNKNOWN
            .error(format!("repository {} has no manifest {reference:.140}", call.repository))
    };
    let stored = found.manifests.first().ok_or_else(unknown)?;
    match read(call, stored).await {
        Ok(bytes) => Ok(manifest_response(&stored.digest, &stored.media_type, bytes)),
        // Pushing an image again repairs it.
        Err(_) if call.head.method == Method::HEAD && found.may_push => Err(unknown()),
        Err(error) => Err(error),
    }
}

/// From this node's disk, or from a holder.
pub(crate) async fn read(call: &Call, stored: &StoredContent) -> Result<Bytes> {
    // A node that merely runs the image must not hide that the registry has lost it.
    if stored.holders.iter().any(|node| call.is_here(node)) {
        let digest: Digest = stored.digest.parse()?;
        let content = call.registry.images.content();
        if let Ok(bytes) =
            tokio::task::spawn_blocking(move || content.read_all(&digest, MAX_MANIFEST_BYTES as u64)).await?
        {
            return Ok(bytes.into());
        }
    }
    for node in stored.holders.iter().filter(|node| !call.is_forwarded && !call.is_here(node)) {
        let request = call.request(Method::GET, &call.path("manifests", &stored.digest));
        if let Ok(response) = call.send(node, request, Body::empty()).await
            && let Ok(bytes) = to_bytes(response.into_body(), MAX_MANIFEST_BYTES).await
            && let Ok(verified) = Document::parse(bytes, &stored.media_type, &stored.digest)
        {
            return Ok(verified.bytes);
        }
    }
    Err(Code::UNAVAILABLE.error(format!(
        "no node that has manifest {} answers; start one, or push the image again",
        stored.digest
    )))
}

/// A forwarded one only stores this node's copy.
pub(crate) async fn put(call: &Call, reference: &str, body: Body) -> Result<Response> {
    let to_push = LookupRequest { access: RegistryAccess::Push.into(), ..Default::default() };
    if axum::body::HttpBody::size_hint(&body).upper().is_none_or(|size| size > MAX_UNAUTHORISED_BYTES) {
        call.look_up(to_push.clone()).await?;
    }
    let too_large = |_| {
        Code::TOO_LARGE
            .error(format!("the manifest is cut off, or larger than {} MiB", MAX_MANIFEST_BYTES >> 20))
    };
    let bytes = to_bytes(body, MAX_MANIFEST_BYTES).await.map_err(too_large)?;
    let document = Document::parse(bytes, call.header(header::CONTENT_TYPE).unwrap_or_default(), reference)?;
    let children: Vec<String> = document.children.keys().map(Digest::to_string).collect();
    let blobs = document.blobs.keys().map(Digest::to_string).collect();
    let found = call.look_up(LookupRequest { manifests: children.clone(), blobs, ..to_push }).await?;
    for (child, size) in &document.children {
        if !found
            .manifests
            .iter()
            .any(|stored| stored.digest.ends_with(child.hex()) && stored.size_bytes == *size)
        {
            return Err(Code::MANIFEST_BLOB_UNKNOWN
                .error(format!("the repository has no manifest {child} of {size} bytes; push it first")));
        }
    }
    if call.is_forwarded {
        return replicate::store(call, &found, &document).await.map(|()| StatusCode::CREATED.into_response());
    }

    // A node deletes a copy that is not committed within its grace period, so slow copies are confirmed once more.
    let mut began = Instant::now();
    let mut holders = store_copies(call, &found, &found.targets, &document).await?;
    if began.elapsed() > GRACE / 4 {
        began = Instant::now();
        holders = store_copies(call, &found, &holders, &document).await?;
    }
    let Document { digest, media_type, bytes, blobs, subject, .. } = document;
    let request = CommitManifestRequest {
        password: call.password.clone(),
        repository: call.repository.clone(),
        tag: if reference.contains(':') { String::new() } else { reference.to_owned() },
        manifest: Some(StoredContent {
            digest: digest.to_string(),
            size_bytes: bytes.len() as u64,
            media_type,
            holders,
        }),
        blobs: blobs.into_iter().map(|(blob, size)| (blob.to_string(), size)).collect(),
        children,
        subject: subject.as_ref().map(Digest::to_string).unwrap_or_default(),
    };
    if began.elapsed() > GRACE / 2 {
        return Err(Code::UNAVAILABLE.error("the nodes took too long to confirm their copies; push again"));
    }
    answered(call.registry.catalog().commit_manifest(request)).await?;
    Ok((subject.map(|subject| [("oci-subject", subject.to_string())]), call.created("manifests", &digest))
        .into_response())
}

/// Has the first of `nodes` store their copies; for each that fails, the next one. Returns those that did.
async fn store_copies(
    call: &Call,
    found: &LookupResponse,
    nodes: &[PeerNode],
    document: &Document,
) -> Result<Vec<PeerNode>> {
    let store = |node: PeerNode| async move {
        match call.is_here(&node) {
            true => replicate::store(call, found, document).await.map(|()| node),
            false => call.forward(&node, document.bytes.clone().into()).await.map(|_| node),
        }
    };
    let mut waiting = nodes.iter().cloned();
    let mut storing: FuturesUnordered<_> = waiting.by_ref().take(found.copies as usize).map(store).collect();
    let mut holders = Vec::new();
    let mut failure = Code::UNAVAILABLE.error("too few nodes are ready; start or drain those that are down");
    while let Some(outcome) = storing.next().await {
        match outcome {
            Ok(node) => holders.push(node),
            Err(error) if error.is_of_node() => {
                failure = error;
                storing.extend(waiting.next().map(store));
            }
            Err(error) => return Err(error),
        }
    }
    if holders.len() < found.copies as usize {
        return Err(failure.code.error(format!(
            "only {} of {} copies could be stored: {}",
            holders.len(),
            found.copies,
            failure.message
        )));
    }
    Ok(holders)
}

pub(crate) async fn delete(call: &Call, reference: String) -> Result<Response> {
    let request = DeleteManifestRequest {
        password: call.password.clone(),
        repository: call.repository.clone(),
        reference,
    };
    answered(call.registry.catalog().delete_manifest(request)).await?;
    Ok(StatusCode::ACCEPTED.into_response())
}
