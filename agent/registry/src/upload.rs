//! Uploads of blobs: whole, in chunks, or mounted from another repository. An upload's ID begins with its node's, so its
//! requests may arrive at any router.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_image::content::Digest;
use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use container_spec::image::is_repository;
use http::{Method, StatusCode, header};
use parking_lot::Mutex;
use proto::v1::{LookupRequest, LookupResponse, RegistryAccess};

use crate::call::Call;
use crate::error::{Code, Result};
use crate::replicate;
use crate::writer::{MAX_BLOB_BYTES, Writer, too_large, unknown};

const MAX_UPLOADS: usize = 1024;
const IDLE_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// The open uploads of this node, by repository and ID.
#[derive(Debug, Default)]
pub(crate) struct Uploads(Mutex<BTreeMap<(String, String), Upload>>);

#[derive(Debug)]
struct Upload {
    /// Locked by the request that is using it.
    writer: Arc<tokio::sync::Mutex<Writer>>,
    used: Instant,
}

impl Uploads {
    /// Deletes those that were given up. Returns the repositories of the others.
    pub(crate) fn expire(&self) -> BTreeSet<String> {
        let mut all = self.0.lock();
        for upload in all.values_mut().filter(|upload| upload.writer.try_lock().is_err()) {
            upload.used = Instant::now();
        }
        all.retain(|_, upload| upload.used.elapsed() < IDLE_TIMEOUT);
        all.keys().map(|(repository, _)| repository.clone()).collect()
    }
}

async fn authorise(call: &Call) -> Result<LookupResponse> {
    let found =
        call.look_up(LookupRequest { access: RegistryAccess::Push.into(), ..Default::default() }).await?;
    call.check_length(MAX_BLOB_BYTES, too_large).map(|()| found)
}

pub(crate) async fn start(call: &Call, mut body: Body) -> Result<Response> {
    let LookupResponse { mut targets, copies, .. } = authorise(call).await?;
    if call.is_forwarded {
        return start_here(call, body).await;
    }
    if let Some(own) = targets.iter().take(copies as usize).position(|node| call.is_here(node)) {
        targets.swap(0, own);
    }
    let mut failure = Code::UNAVAILABLE.error("no node takes images: all are down or drained");
    for node in &targets {
        let body = std::mem::take(&mut body);
        match if call.is_here(node) { start_here(call, body).await } else { call.forward(node, body).await } {
            // A body cannot be sent twice.
            Err(error) if error.is_of_node() && call.query.digest.is_none() => failure = error,
            outcome => return outcome,
        }
    }
    Err(failure)
}

async fn start_here(call: &Call, body: Body) -> Result<Response> {
    if let Some(digest) = mount(call).await {
        return Ok(call.created("blobs", &digest));
    }
    let writer = Writer::new(&call.registry.images).await?;
    if call.query.digest.is_some() {
        return finish(call, &writer, body).await;
    }
    let random = agent_base::new_id().map_err(|error| Code::UNAVAILABLE.error(error.to_string()))?;
    let id = format!("{}-{random}", call.registry.cluster.node_id());
    let mut all = call.registry.uploads.0.lock();
    if all.len() >= MAX_UPLOADS {
        return Err(Code::TOO_MANY_REQUESTS.error(format!("{MAX_UPLOADS} uploads are open; try again later")));
    }
    all.insert(
        (call.repository.clone(), id.clone()),
        Upload { writer: Arc::new(writer.into()), used: Instant::now() },
    );
    Ok(progress(call, StatusCode::ACCEPTED, &id, 0))
}

/// Whatever prevents a mount, the client is just asked for the blob.
async fn mount(call: &Call) -> Option<Digest> {
    let digest: Digest = call.query.mount.as_ref()?.parse().ok()?;
    let source = Call::own(
        &call.registry,
        call.query.from.as_ref().filter(|name| is_repository(name))?,
        &call.password,
    );
    let found =
        source.look_up(LookupRequest { blobs: vec![digest.to_string()], ..Default::default() }).await.ok()?;
    replicate::fetch(&source, &found, &digest).await.ok()?;
    call.registry.leases.add(&call.repository, &digest).ok().map(|()| digest)
}

/// Any request for an open upload.
pub(crate) async fn resume(call: &Call, id: &str, body: Body) -> Result<Response> {
    let found = authorise(call).await?;
    if !call.is_forwarded && !id.starts_with(&call.registry.cluster.node_id()) {
        let node = found.targets.iter().find(|node| id.starts_with(&node.node_id));
        return call.forward(node.ok_or_else(unknown)?, body).await;
    }
    let uploads = &call.registry.uploads.0;
    let key = (call.repository.clone(), id.to_owned());
    let writer = uploads.lock().get_mut(&key).map(|upload| {
        upload.used = Instant::now();
        Arc::clone(&upload.writer)
    });
    let writer = writer.ok_or_else(unknown)?.lock_owned().await;
    let size = writer.size().await?;
    if let Some(range) = call.header(header::CONTENT_RANGE)
        && range.trim_start_matches("bytes ").split('-').next() != Some(&size.to_string())
    {
        return Err(Code::CHUNK_OUT_OF_ORDER.error(format!("the next chunk must begin at byte {size}")));
    }
    let outcome = match call.head.method {
        Method::GET | Method::HEAD => Ok(progress(call, StatusCode::NO_CONTENT, id, size)),
        Method::PATCH => writer.append(body).await.map(|size| progress(call, StatusCode::ACCEPTED, id, size)),
        Method::PUT => finish(call, &writer, body).await,
        Method::DELETE => Ok(StatusCode::NO_CONTENT.into_response()),
        _ => Err(Code::UNSUPPORTED.error("an upload takes GET, PATCH, PUT and DELETE")),
    };
    if call.head.method == Method::DELETE || writer.size().await.is_err() {
        uploads.lock().remove(&key);
    }
    outcome
}

async fn finish(call: &Call, writer: &Writer, body: Body) -> Result<Response> {
    let digest: Digest = call.query.digest.as_deref().unwrap_or_default().parse()?;
    writer.append(body).await?;
    let _hold = call.registry.leases.hold(&digest);
    writer.finish(&digest).await?;
    call.registry.leases.add(&call.repository, &digest)?;
    Ok(call.created("blobs", &digest))
}

fn progress(call: &Call, status: StatusCode, id: &str, size: u64) -> Response {
    let headers = [
        ("location", call.path("blobs/uploads", id)),
        ("range", format!("0-{}", size.saturating_sub(1))),
        ("docker-upload-uuid", id.to_owned()),
    ];
    (status, headers).into_response()
}
