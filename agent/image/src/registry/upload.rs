//! Brings one blob to a registry: asks whether it is there, takes it over from another repository of the same registry, or
//! sends it. Small ones go in one PUT, larger ones as Docker and podman send them, in one PATCH that names no range: there
//! are registries that take no pieces (Google's), only small ones (GHCR), or lose count of them (ECR). What a registry refuses
//! to be sent in this way it gets in one PUT, as containerd sends it.
//!
//! Where a connection breaks the registry is asked how far it got, and the rest follows; one that cannot say gets all of it
//! again. An upload may have its place on another host, which gets no credentials.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use reqwest::header::{
    AUTHORIZATION, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, HeaderName, LOCATION, RANGE,
};
use reqwest::{Method, Response, StatusCode, Url};

use super::blob::SLOWEST;
use super::origin::Target;
use super::outgoing::{self, Outgoing};
use super::retry::{BLOB_TRIES, Failure, Tries};
use super::transport::{MAX_REDIRECTS, Request, is_protected, redirect, settled, text};
use super::{Access, Registry, taken};
use crate::PullError;
use crate::content::{ContentStore, Digest};

/// Blobs up to this many bytes are sent in one PUT.
const AT_ONCE: u64 = 1 << 20;
/// The time for a registry to look over all of a blob, beside that for its bytes.
const SETTLING: Duration = Duration::from_secs(300);
/// The least that a piece must have but for the last one.
const CHUNK_MIN_LENGTH: HeaderName = HeaderName::from_static("oci-chunk-min-length");

/// A blob to bring.
#[derive(Debug, Clone)]
pub(crate) struct Sent<'a> {
    /// "layer", "configuration" or the like.
    pub(crate) what: &'static str,
    pub(crate) digest: &'a Digest,
    pub(crate) size: u64,
    /// Repositories of the same registry that have it, as far as is known here.
    pub(crate) elsewhere: &'a [String],
}

/// How a blob came to be there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Brought {
    /// It was.
    Present,
    /// It was in this repository of the registry.
    Mounted(String),
    /// It was sent.
    Uploaded,
}

/// Where an upload stands.
#[derive(Debug, Clone)]
enum Stage {
    /// It has not begun, or begins anew.
    New,
    /// The registry waits for what is missing at this address.
    Open(Url),
    /// A connection broke: how far it got is for the registry to say.
    Broken(Url),
}

struct Upload<'a> {
    registry: &'a Registry,
    content: &'a Arc<dyn ContentStore>,
    target: Target,
    blob: Sent<'a>,
    what: String,
    progress: &'a (dyn Fn(u64) + Send + Sync),
    stage: Stage,
    /// Whether all goes in one PUT.
    at_once: bool,
    /// Bytes that the registry has.
    done: u64,
    /// Bytes that a piece has to have.
    least: u64,
}

/// What a request carries.
#[derive(Clone, Copy)]
enum Load {
    Nothing,
    /// All of the blob, its length said in advance.
    All,
    /// All of it as a stream.
    Stream,
    /// What the registry does not have yet.
    Rest,
}

pub(super) async fn upload(
    registry: &Registry,
    content: &Arc<dyn ContentStore>,
    access: Access<'_>,
    blob: Sent<'_>,
    progress: &(dyn Fn(u64) + Send + Sync),
) -> Result<Brought, PullError> {
    let target = Target { push: true, sources: blob.elsewhere.to_vec(), ..registry.own(&access).await };
    let what = format!("{} {}", blob.what, blob.digest);
    let at_once = blob.size <= AT_ONCE;
    let stage = Stage::New;
    let done = 0;
    let least = 0;
    let mut upload = Upload { registry, content, target, blob, what, progress, stage, at_once, done, least };
    let mut tries = Tries::new(BLOB_TRIES);
    let mut reached = 0;
    loop {
        match upload.step().await {
            Ok(Some(brought)) => return Ok(brought),
            Ok(None) => {}
            Err(failure) => {
                let progress = upload.done > reached;
                reached = reached.max(upload.done);
                tries.after(failure, progress, registry.options(), &access).await?;
            }
        }
    }
}

impl Upload<'_> {
    /// One round; answers how the blob came there once it is.
    async fn step(&mut self) -> Result<Option<Brought>, Failure> {
        let outcome = match self.stage.clone() {
            Stage::New => self.begin().await,
            Stage::Broken(place) => self.catch_up(place).await,
            Stage::Open(place) if self.at_once => self.finish(place, Load::All).await,
            Stage::Open(place) if self.done < self.blob.size => self.stream(place).await,
            Stage::Open(place) => self.finish(place, Load::Nothing).await,
        };
        let Err(failure) = outcome else { return outcome };
        let begun = !matches!(self.stage, Stage::New);
        let refused = begun && failure.is_about_upload();
        let lost = begun && failure.is_not_found();
        let failure = failure.explained(&self.target.origin, &self.what);
        self.stage = match std::mem::replace(&mut self.stage, Stage::New) {
            Stage::Open(place) if !self.at_once && !refused => Stage::Broken(place),
            // Whether it goes on from there is open as long as nobody answers.
            Stage::Broken(place) if !refused => Stage::Broken(place),
            _ => Stage::New,
        };
        let again = lost || refused && !self.at_once;
        self.at_once |= refused;
        Err(if again { failure.passing() } else { failure })
    }

    /// Asks whether it is there, else begins an upload.
    async fn begin(&mut self) -> Result<Option<Brought>, Failure> {
        let path = format!("/v2/{}/blobs/{}", self.target.repository, self.blob.digest);
        let what = self.what.clone();
        let origin = self.target.origin.clone();
        let request = Request { method: Method::HEAD, ..Request::get(&origin, &path, &what) };
        match self.registry.send(&self.target, &request).await {
            Ok(_) => return Ok(Some(Brought::Present)),
            Err(failure) if failure.is_not_found() => {}
            Err(failure) => return Err(failure),
        }
        let mut path = format!("/v2/{}/blobs/uploads/", self.target.repository);
        let source = self.target.sources.pop();
        if let Some(source) = &source {
            path.push_str(&format!("?mount={}&from={source}", self.blob.digest));
        }
        let request = Request { method: Method::POST, ..Request::get(&origin, &path, &what) };
        let response = match self.registry.send(&self.target, &request).await {
            // A token for both repositories is not to be had: then without the other one.
            Err(Failure::Challenged(_) | Failure::Refused(_) | Failure::Final(PullError::Denied { .. }))
                if source.is_some() =>
            {
                self.target.sources.clear();
                return Ok(None);
            }
            outcome => outcome?,
        };
        if response.status() == StatusCode::CREATED {
            return Ok(Some(source.map_or(Brought::Present, Brought::Mounted)));
        }
        let least = text(response.headers(), &CHUNK_MIN_LENGTH).and_then(|least| least.trim().parse().ok());
        self.least = least.unwrap_or_default();
        self.stage = Stage::Open(self.location(&response, &request)?);
        // Whatever range it names: ECR names one that it would like to have.
        self.done = 0;
        Ok(None)
    }

    /// Sends what is missing.
    async fn stream(&mut self, place: Url) -> Result<Option<Brought>, Failure> {
        let load = if self.done == 0 { Load::Stream } else { Load::Rest };
        let response = self.send(Method::PATCH, place.clone(), load).await?;
        let what = self.what.clone();
        let origin = self.target.origin.clone();
        let request = Request::get(&origin, "", &what);
        // What it says that it has now is not always true; that it has all of it the digest shows at the end.
        let named = response.headers().contains_key(LOCATION);
        self.stage = Stage::Open(if named { self.location(&response, &request)? } else { place });
        self.done = self.blob.size;
        Ok(None)
    }

    /// Ends the upload.
    async fn finish(&mut self, mut place: Url, load: Load) -> Result<Option<Brought>, Failure> {
        place.query_pairs_mut().append_pair("digest", &self.blob.digest.to_string());
        let response = self.send(Method::PUT, place, load).await?;
        taken(&response, self.blob.digest, &Request::get(&self.target.origin, "", &self.what))?;
        (self.progress)(self.blob.size);
        Ok(Some(Brought::Uploaded))
    }

    /// Asks how far an upload got that broke. One of which the registry does not know enough begins anew.
    async fn catch_up(&mut self, place: Url) -> Result<Option<Brought>, Failure> {
        let what = self.what.clone();
        let origin = self.target.origin.clone();
        self.done = 0;
        self.stage = Stage::New;
        let request = Request::get(&origin, place.as_str(), &what);
        if request.url().is_err() {
            return Ok(None);
        }
        let response = match self.registry.send(&self.target, &request).await {
            Ok(response) => response,
            Err(failure @ (Failure::Transient(_) | Failure::Later(..))) => {
                self.stage = Stage::Broken(place);
                return Err(failure);
            }
            Err(_) => return Ok(None),
        };
        if let Some(taken) = received(&response)
            && taken >= self.least.max(1)
            && taken <= self.blob.size
        {
            self.stage = Stage::Open(self.location(&response, &request).unwrap_or(place));
            self.done = taken;
        }
        Ok(None)
    }

    /// Sends a part of the blob, with what credentials the registry needs and wherever it redirects to.
    async fn send(&self, method: Method, place: Url, load: Load) -> Result<Response, Failure> {
        let what = self.what.clone();
        let origin = self.target.origin.clone();
        let request = Request::get(&origin, "", &what);
        let home = request.url()?.origin();
        let method = &method;
        let place = &place;
        let home = &home;
        let request = &request;
        let send = |header: Option<String>| async move {
            let mut place = place.clone();
            for _ in 0..=MAX_REDIRECTS {
                let at_home = place.origin() == *home;
                let header = header.as_deref().filter(|_| at_home);
                let response = self.send_once(method, &place, load, header).await?;
                let next = redirect(request.origin, method, &response);
                match next.map_err(|reason| Failure::Final(request.unacceptable(reason)))? {
                    Some(next) => place = next,
                    None => return settled(response, at_home, request.origin).await,
                }
            }
            Err(Failure::Final(request.unacceptable("too many redirects")))
        };
        self.registry.with_login(&self.target, request, send).await
    }

    async fn send_once(
        &self,
        method: &Method,
        place: &Url,
        load: Load,
        authorization: Option<&str>,
    ) -> Result<Response, Failure> {
        let transport = &self.registry.transport;
        let options = self.registry.options();
        let client =
            transport.clients.for_url(place, &self.target.origin, true, options).map_err(Failure::Final)?;
        let (from, length) = match load {
            Load::Nothing => (self.done, 0),
            Load::All | Load::Stream => (0, self.blob.size),
            Load::Rest => (self.done, self.blob.size - self.done),
        };
        let mut builder = client.request(method.clone(), place.clone());
        builder = builder.header(CONTENT_TYPE, "application/octet-stream");
        if !matches!(load, Load::Stream) {
            builder = builder.header(CONTENT_LENGTH, length);
        }
        if matches!(load, Load::Rest) {
            builder = builder.header(CONTENT_RANGE, format!("{from}-{}", from + length - 1));
        }
        if let Some(value) = authorization {
            builder = builder.header(AUTHORIZATION, value);
        }
        let sent = Arc::new(AtomicU64::new(0));
        if length > 0 {
            let content = Arc::clone(self.content);
            let digest = self.blob.digest.clone();
            let outgoing = Outgoing { content, digest, from, length };
            builder = builder.body(outgoing::body(outgoing, Arc::clone(&sent)));
        }
        let request = Request::get(&self.target.origin, "", &self.what);
        let limit = options.stall_timeout * 2 + SETTLING + Duration::from_secs(length / SLOWEST);
        let watched = self.watch(&sent, from, length);
        tokio::select! {
            answered = tokio::time::timeout(limit, builder.send()) => match answered {
                Ok(Ok(response)) => Ok(response),
                Ok(Err(fault)) => Err(transport.broken(&fault, &request)),
                Err(_) => Err(transport.stalled_for(&request, limit)),
            },
            () = watched => Err(transport.stalled(&request)),
        }
    }

    /// Ends when nothing more goes out although there is more; tells of progress meanwhile.
    async fn watch(&self, sent: &AtomicU64, from: u64, length: u64) {
        let timeout = self.registry.options().stall_timeout;
        let mut last = 0;
        let mut since = tokio::time::Instant::now();
        loop {
            tokio::time::sleep(Duration::from_millis(100)).await;
            let now = sent.load(Ordering::Relaxed);
            // When all has gone out the registry looks it over.
            let timeout = if now < length { timeout } else { SETTLING };
            if now != last {
                (last, since) = (now, tokio::time::Instant::now());
                (self.progress)(from + now);
            } else if since.elapsed() > timeout {
                return;
            }
        }
    }

    /// Where the registry wants the upload: at its own address, or at another one that is no less protected.
    fn location(&self, response: &Response, request: &Request<'_>) -> Result<Url, Failure> {
        let refuse = |reason| Failure::Final(request.unacceptable(reason));
        let location = text(response.headers(), &LOCATION).ok_or(refuse("it sent no upload location"))?;
        let url = self.target.origin.resolve(response.url(), &location);
        let url = url.ok_or(refuse("its upload location is not a valid URL"))?;
        if !url.username().is_empty() || url.password().is_some() {
            return Err(refuse("its upload location contains a username"));
        }
        match is_protected(response.url(), &url) {
            true => Ok(url),
            false => Err(refuse("its upload location is an insecure (plain HTTP) address")),
        }
    }
}

/// How many bytes the registry says that it has: `Range: 0-LAST`, where `0-0` is also said of none.
fn received(response: &Response) -> Option<u64> {
    let range = text(response.headers(), &RANGE)?;
    let range = range.strip_prefix("bytes=").unwrap_or(&range);
    let last: u64 = range.strip_prefix("0-")?.trim().parse().ok()?;
    Some(if last == 0 { 0 } else { last.checked_add(1)? })
}
