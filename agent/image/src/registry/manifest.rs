//! Manifests and indexes of a registry: reading one, and asking which one a name stands for.

use reqwest::Method;
use reqwest::header::CONTENT_TYPE;

use super::origin::Target;
use super::retry::{self, Failure};
use super::transport::{self, Request};
use super::{Access, DIGEST, Registry};
use crate::content::{Digest, Hasher};
use crate::manifest::{ACCEPT, MAX_MANIFEST};
use crate::{PullError, Reference};

/// A manifest or index as the registry sent it.
#[derive(Debug)]
pub(crate) struct Fetched {
    pub(crate) bytes: Vec<u8>,
    pub(crate) content_type: Option<String>,
}

/// One manifest or index there.
struct Asked<'a> {
    image: &'a Reference,
    /// Tag or digest.
    version: String,
    /// For messages.
    what: String,
}

impl<'a> Asked<'a> {
    fn new(image: &'a Reference, digest: Option<&Digest>) -> Self {
        let version = digest.map_or_else(|| image.tag().unwrap_or("latest").to_owned(), ToString::to_string);
        Self { image, version, what: format!("manifest {}", image.within_registry()) }
    }
}

impl Registry {
    /// Fetches a manifest or index by tag or digest, and checks it against `digest` if there is one.
    pub(crate) async fn manifest(
        &self,
        access: Access<'_>,
        digest: Option<&Digest>,
    ) -> Result<Fetched, PullError> {
        let asked = Asked::new(access.image, digest);
        let mut targets = self.readable(&access).await;
        loop {
            let target = targets.remove(0);
            let fetched = retry::run(self.options(), &access, || self.fetch_manifest(&target, &asked)).await;
            match fetched.and_then(|fetched| checked(fetched, digest)) {
                Err(error) if !targets.is_empty() => self.rest(&target, &error),
                outcome => return outcome,
            }
        }
    }

    /// What the tag stands for at this moment: the digest of a manifest or index. Only headers are asked for, which no
    /// registry counts as a pull, unless they do not say.
    pub(crate) async fn digest(&self, access: Access<'_>) -> Result<Digest, PullError> {
        let asked = Asked::new(access.image, access.image.digest());
        let mut targets = self.readable(&access).await;
        loop {
            let target = targets.remove(0);
            match retry::run(self.options(), &access, || self.ask_digest(&target, &asked)).await {
                Err(error) if !targets.is_empty() => self.rest(&target, &error),
                outcome => return outcome,
            }
        }
    }

    async fn ask_digest(&self, target: &Target, asked: &Asked<'_>) -> Result<Digest, Failure> {
        let response = self.ask_manifest(target, asked, Method::HEAD).await?;
        match transport::text(response.headers(), &DIGEST).and_then(|text| text.parse().ok()) {
            Some(digest) => Ok(digest),
            None => Ok(Digest::of(&self.fetch_manifest(target, asked).await?.bytes)),
        }
    }

    async fn fetch_manifest(&self, target: &Target, asked: &Asked<'_>) -> Result<Fetched, Failure> {
        let response = self.ask_manifest(target, asked, Method::GET).await?;
        let content_type = transport::text(response.headers(), &CONTENT_TYPE);
        let request = Request::get(&target.origin, "", &asked.what);
        let bytes = self.transport.read_all(response, MAX_MANIFEST, &request).await?;
        Ok(Fetched { bytes, content_type })
    }

    async fn ask_manifest(
        &self,
        target: &Target,
        asked: &Asked<'_>,
        method: Method,
    ) -> Result<reqwest::Response, Failure> {
        let path = format!("/v2/{}/manifests/{}", target.repository, asked.version);
        let request =
            Request { method, accept: Some(ACCEPT), ..Request::get(&target.origin, &path, &asked.what) };
        match self.send(target, &request).await {
            Err(failure) if failure.is_not_found() => {
                Err(Failure::Final(PullError::NotFound { image: asked.image.to_string() }))
            }
            outcome => outcome.map_err(|failure| failure.explained(&target.origin, &asked.what)),
        }
    }
}

fn checked(fetched: Fetched, digest: Option<&Digest>) -> Result<Fetched, PullError> {
    let Some(expected) = digest else { return Ok(fetched) };
    let mut hasher = Hasher::new(expected.algorithm());
    hasher.update(&fetched.bytes);
    let actual = hasher.finish();
    if actual == *expected {
        Ok(fetched)
    } else {
        Err(PullError::Damaged { what: "manifest", expected: expected.clone(), actual })
    }
}
