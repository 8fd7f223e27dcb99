//! Manifests that are about another one, such as signatures: who has the other one finds them by the registry's list. A
//! registry without such lists has them under a tag that is made of the digest, and whoever pushes keeps it (OCI
//! distribution 1.1, "Pushing Manifests with Subject").

use bytes::Bytes;
use reqwest::Method;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::transport::Request;
use super::{Access, Registry, retry};
use crate::PullError;
use crate::content::Digest;
use crate::manifest::{MAX_MANIFEST, OCI_INDEX};

/// Bytes of a digest's parts that go into the tag.
const ALGORITHM: usize = 32;
const HEX: usize = 64;

/// Pages of one list of referrers.
const MAX_PAGES: usize = 100;

/// A manifest, as far as it says what it is about.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct About {
    subject: Option<Named>,
    artifact_type: Option<String>,
    config: Option<Named>,
    annotations: Option<Map<String, Value>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Named {
    digest: Digest,
    #[serde(default)]
    media_type: String,
}

impl Registry {
    /// The index of what is about a manifest; [`PullError::NotFound`] if the registry keeps no such lists. A mirror may have
    /// only some, so it is asked when the registry fails.
    pub(crate) async fn referrers(&self, access: Access<'_>, subject: &Digest) -> Result<Vec<u8>, PullError> {
        let mut listed = self.referrers_at(&self.own(&access).await, access, subject).await;
        if listed.as_ref().is_err_and(PullError::is_outage) {
            let mut mirrors = self.readable(&access).await;
            mirrors.pop();
            for mirror in mirrors {
                if let Ok(found) = self.referrers_at(&mirror, access, subject).await
                    && !found.is_empty()
                {
                    listed = Ok(found);
                    break;
                }
            }
        }
        Ok(json!({ "schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": listed? })
            .to_string()
            .into_bytes())
    }

    /// The entries of all pages.
    async fn referrers_at(
        &self,
        target: &super::Target,
        access: Access<'_>,
        subject: &Digest,
    ) -> Result<Vec<Value>, PullError> {
        let what = format!("the referrers of {subject}");
        let mut path = format!("/v2/{}/referrers/{subject}", target.repository);
        let mut entries = Vec::new();
        let mut room = MAX_MANIFEST;
        for _ in 0..MAX_PAGES {
            let request = Request { accept: Some(OCI_INDEX), ..Request::get(&target.origin, &path, &what) };
            let attempt = || async {
                let response =
                    self.send(target, &request).await.map_err(|failure| match failure.is_unsupported() {
                        true => retry::Failure::Final(PullError::NotFound { image: what.clone() }),
                        false => failure.explained(&target.origin, &what),
                    })?;
                let next = super::tags::next(response.headers())
                    .and_then(|next| target.origin.resolve(response.url(), &next));
                Ok((self.transport.read_all(response, room, &request).await?, next))
            };
            let (bytes, next) = retry::run(self.options(), &access, attempt).await?;
            room = room.saturating_sub(bytes.len() as u64);
            let page: Value = serde_json::from_slice(&bytes).unwrap_or_default();
            entries.extend(page["manifests"].as_array().into_iter().flatten().cloned());
            let Some(next) = next else { return Ok(entries) };
            path = next.into();
        }
        Err(Request::get(&target.origin, "", &what)
            .unacceptable(&format!("it has more than {MAX_PAGES} pages")))
    }
}

/// Adds a manifest that was pushed to the list under the tag of what it is about, if it is about something.
pub(super) async fn note(
    registry: &Registry,
    access: Access<'_>,
    bytes: &[u8],
    kind: &str,
    digest: &Digest,
) -> Result<(), PullError> {
    let Some((subject, entry)) = entry(bytes, kind, digest) else { return Ok(()) };
    let [algorithm, hex] =
        [(subject.algorithm().name().to_owned(), ALGORITHM), (subject.hex().to_owned(), HEX)]
            .map(|(text, most)| text.chars().take(most).collect::<String>());
    let tag = format!("{algorithm}-{hex}");
    let Ok(image) = access.image.tagged(&tag) else { return Ok(()) };
    let access = Access { image: &image, mirrors: false, ..access };
    let mut list: Value = match registry.manifest(access, None).await {
        Ok(found) => serde_json::from_slice(&found.bytes).unwrap_or_default(),
        Err(PullError::NotFound { .. }) => Value::Null,
        Err(error) => return Err(error),
    };
    if !list.get("manifests").is_some_and(Value::is_array) {
        list = json!({ "schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": [] });
    }
    let Some(entries) = list.get_mut("manifests").and_then(Value::as_array_mut) else { return Ok(()) };
    if entries.iter().any(|other| other.get("digest") == entry.get("digest")) {
        return Ok(());
    }
    entries.push(entry);
    let target = super::Target { push: true, ..registry.own(&access).await };
    let what = format!("the referrers of {subject}");
    let path = format!("/v2/{}/manifests/{tag}", target.repository);
    let body = Some((OCI_INDEX, Bytes::from(list.to_string())));
    let request = Request { method: Method::PUT, body, ..Request::get(&target.origin, &path, &what) };
    let attempt = || async {
        let response = registry.send(&target, &request).await;
        response.map(drop).map_err(|failure| failure.explained(&target.origin, &what))
    };
    retry::run(registry.options(), &access, attempt).await
}

/// What a manifest is about, and how a list names it.
fn entry(bytes: &[u8], kind: &str, digest: &Digest) -> Option<(Digest, Value)> {
    let about: About = serde_json::from_slice(bytes).ok()?;
    let subject = about.subject?.digest;
    let mut entry = json!({ "mediaType": kind, "digest": digest.to_string(), "size": bytes.len() });
    let artifact = about.artifact_type.or(about.config.map(|config| config.media_type));
    if let Some(artifact) = artifact.filter(|artifact| !artifact.is_empty()) {
        entry["artifactType"] = artifact.into();
    }
    if let Some(annotations) = about.annotations {
        entry["annotations"] = annotations.into();
    }
    Some((subject, entry))
}
