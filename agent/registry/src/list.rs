//! Lists of repositories, tags and referrers.

use agent_image::content::Digest;
use axum::response::{IntoResponse as _, Response};
use http::{HeaderName, header};
use proto::v1::LookupRequest;
use serde_json::json;

use crate::call::Call;
use crate::document::{Document, MAX_MANIFEST_BYTES, OCI_INDEX};
use crate::error::{Code, Result};
use crate::{cache, manifest};

/// The tags of the call's repository; without one, the repositories that it may read.
pub(crate) async fn names(call: &Call) -> Result<Response> {
    let most = call.query.n.unwrap_or(u32::MAX);
    let names_after = Some(call.query.last.clone().unwrap_or_default());
    let found = call
        .look_up(LookupRequest { names_after, max_names: most.saturating_add(1), ..Default::default() })
        .await?;
    let mut names = found.names;
    let has_more = names.len() > most as usize;
    names.truncate(most as usize);
    let next =
        names.last().filter(|_| has_more).map(|last| next_page(call, &format!("n={most}&last={last}")));
    let body = match call.repository.as_str() {
        "" => json!({ "repositories": names }),
        name if found.exists => json!({ "name": name, "tags": names }),
        name if found.upstream.is_empty() => {
            return Err(Code::NAME_UNKNOWN.error(format!("there is no repository {name}")));
        }
        _ => return Err(Code::UNSUPPORTED.error(format!("the cache lists no tags; ask {}", found.upstream))),
    };
    Ok((next, axum::Json(body)).into_response())
}

pub(crate) async fn referrers(call: &Call, subject: &Digest) -> Result<Response> {
    let found =
        call.look_up(LookupRequest { referrers_of: subject.to_string(), ..Default::default() }).await?;
    if !found.upstream.is_empty() {
        return cache::referrers(call, &found, subject).await;
    }
    // Clients often leave the + of a media type unescaped.
    let wanted = call.query.artifact_type.as_ref().map(|kind| kind.replace(' ', "+"));
    let mut manifests = Vec::new();
    let mut bytes = 0;
    let mut next = None;
    for stored in found.manifests.iter().filter(|stored| Some(&stored.digest) > call.query.last.as_ref()) {
        let document =
            Document::parse(manifest::read(call, stored).await?, &stored.media_type, &stored.digest)?;
        if wanted.is_none() || wanted == document.artifact_type {
            bytes += document.bytes.len();
            manifests.push(document.descriptor());
        }
        if bytes > MAX_MANIFEST_BYTES / 2 {
            next = Some(next_page(call, &format!("last={}", stored.digest)));
            break;
        }
    }
    let filters = wanted.map(|_| [("oci-filters-applied", "artifactType")]);
    let index = json!({ "schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": manifests });
    Ok(([(header::CONTENT_TYPE, OCI_INDEX)], filters, next, index.to_string()).into_response())
}

fn next_page(call: &Call, query: &str) -> [(HeaderName, String); 1] {
    [(header::LINK, format!("<{}?{query}>; rel=\"next\"", call.head.uri.path()))]
}
