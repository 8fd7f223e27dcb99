//! One request: connection, redirects, time limits, bounded bodies.
//!
//! Redirects are followed here, at most five, never from https to http; those of what is written only if they keep it
//! (307, 308). `Authorization` goes along only while scheme, host and port stay the registry's; storage services that a
//! registry redirects to get a bare request.

use std::error::Error;
use std::io::Read as _;
use std::time::Duration;

use bytes::Bytes;
use flate2::read::MultiGzDecoder;
use reqwest::header::{
    ACCEPT, ACCEPT_ENCODING, AUTHORIZATION, CONTENT_ENCODING, CONTENT_TYPE, HeaderMap, HeaderName, LOCATION,
    RANGE, WARNING, WWW_AUTHENTICATE,
};
use reqwest::{Method, Response, StatusCode, Url};

use super::RegistryOptions;
use super::client::Clients;
use super::origin::Origin;
use super::refusal;
use super::retry::Failure;
use super::scheme::Schemes;
use crate::PullError;

pub(super) const MAX_REDIRECTS: usize = 5;
/// A registry may copy an image's layers before it acknowledges the manifest, so that takes as long as so many stalls.
const MANIFEST_STALLS: u32 = 20;
/// Characters of a registry's warnings that are noted.
const MAX_WARNING: usize = 300;

/// What to ask, and where; the words are for messages.
#[derive(Debug)]
pub(super) struct Request<'a> {
    pub(super) method: Method,
    pub(super) origin: &'a Origin,
    /// Path and query there, or a whole URL of that origin.
    pub(super) path: &'a str,
    pub(super) accept: Option<&'a str>,
    /// The first byte to get, if not the first of all, and the last one, if not the last of all.
    pub(super) range: Option<(u64, Option<u64>)>,
    pub(super) body: Option<(&'a str, Bytes)>,
    pub(super) what: &'a str,
}

#[derive(Debug)]
pub(super) struct Transport {
    pub(super) options: RegistryOptions,
    pub(super) clients: Clients,
    /// Which registries speak no TLS.
    pub(super) schemes: Schemes,
}

impl<'a> Request<'a> {
    pub(super) fn get(origin: &'a Origin, path: &'a str, what: &'a str) -> Self {
        Self { method: Method::GET, origin, path, accept: None, range: None, body: None, what }
    }

    /// An answer that breaks the rules.
    pub(super) fn unacceptable(&self, reason: &str) -> PullError {
        let registry = self.origin.name.clone();
        let what = self.what.to_owned();
        PullError::Protocol { registry, what, reason: reason.to_owned() }
    }

    fn refuse(&self, reason: &str) -> Failure {
        Failure::Final(self.unacceptable(reason))
    }

    /// The URL, which is of the registry's own origin.
    pub(super) fn url(&self) -> Result<Url, Failure> {
        let base =
            Url::parse(&self.origin.base).map_err(|_| self.refuse("its name is not valid in a URL"))?;
        let url = base.join(self.path).map_err(|_| self.refuse("its name is not valid in a URL"))?;
        if url.origin() == base.origin() {
            Ok(url)
        } else {
            Err(self.refuse("it points to an address outside the registry"))
        }
    }
}

impl Transport {
    pub(super) fn new(options: RegistryOptions) -> Self {
        Self { options, clients: Clients::default(), schemes: Schemes::default() }
    }

    /// Sends a request and follows redirects; answers a response whose status is success.
    pub(super) async fn send(
        &self,
        request: &Request<'_>,
        authorization: Option<&str>,
    ) -> Result<Response, Failure> {
        let start = request.url()?;
        let mut url = start.clone();
        for _ in 0..=MAX_REDIRECTS {
            let at_home = url.origin() == start.origin();
            let response = self.send_once(&url, authorization.filter(|_| at_home), request).await?;
            match redirect(request.origin, &request.method, &response)
                .map_err(|reason| request.refuse(reason))?
            {
                Some(next) => url = next,
                None => return settled(response, at_home, request.origin).await,
            }
        }
        Err(request.refuse("too many redirects"))
    }

    /// One request, no redirect followed, whatever the status.
    pub(super) async fn send_once(
        &self,
        url: &Url,
        authorization: Option<&str>,
        request: &Request<'_>,
    ) -> Result<Response, Failure> {
        let client =
            self.clients.for_url(url, request.origin, false, &self.options).map_err(Failure::Final)?;
        let mut builder = client.request(request.method.clone(), url.clone());
        // Storage that compresses or inflates on the way would send other bytes than the digest is of.
        builder = builder.header(ACCEPT_ENCODING, "identity");
        if let Some(accept) = request.accept {
            builder = builder.header(ACCEPT, accept);
        }
        match request.range {
            Some((from, Some(last))) => builder = builder.header(RANGE, format!("bytes={from}-{last}")),
            Some((from, None)) => builder = builder.header(RANGE, format!("bytes={from}-")),
            None => {}
        }
        if let Some((kind, bytes)) = &request.body {
            builder = builder.header(CONTENT_TYPE, *kind).body(bytes.clone());
        }
        if let Some(value) = authorization {
            builder = builder.header(AUTHORIZATION, value);
        }
        let stalls =
            if request.method == Method::PUT && request.body.is_some() { MANIFEST_STALLS } else { 1 };
        let waited = self.options.stall_timeout * stalls + self.options.connect_timeout;
        match tokio::time::timeout(waited, builder.send()).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(fault)) => Err(self.broken(&fault, request)),
            Err(_) => Err(self.stalled(request)),
        }
    }

    /// Reads a body of at most `limit` bytes.
    pub(super) async fn read_all(
        &self,
        response: Response,
        limit: u64,
        request: &Request<'_>,
    ) -> Result<Vec<u8>, Failure> {
        // A body that trickles may take as long as one stall, not one per byte.
        let reading = self.read_bounded(response, limit, request);
        match tokio::time::timeout(self.options.stall_timeout, reading).await {
            Ok(outcome) => outcome,
            Err(_) => Err(self.stalled(request)),
        }
    }

    async fn read_bounded(
        &self,
        mut response: Response,
        limit: u64,
        request: &Request<'_>,
    ) -> Result<Vec<u8>, Failure> {
        // Some compress what they say all the same.
        let packed = text(response.headers(), &CONTENT_ENCODING).is_some_and(|how| how.contains("gzip"));
        let mut bytes = Vec::new();
        while let Some(piece) = response.chunk().await.map_err(|fault| self.broken(&fault, request))? {
            if (bytes.len() + piece.len()) as u64 > limit {
                return Err(request.refuse(&format!("it is longer than {limit} bytes")));
            }
            bytes.extend_from_slice(&piece);
        }
        if !packed {
            return Ok(bytes);
        }
        let mut plain = Vec::new();
        match MultiGzDecoder::new(bytes.as_slice()).take(limit + 1).read_to_end(&mut plain) {
            Ok(length) if length as u64 > limit => {
                Err(request.refuse(&format!("it is longer than {limit} bytes")))
            }
            Ok(_) => Ok(plain),
            Err(fault) => Err(request.refuse(&format!("it cannot be decompressed: {fault}"))),
        }
    }

    /// Puts a transport error into words.
    pub(super) fn broken(&self, fault: &reqwest::Error, request: &Request<'_>) -> Failure {
        if fault.is_timeout() && !fault.is_connect() {
            return self.stalled(request);
        }
        // The innermost cause says what happened; the outer ones only where in the library.
        let reason = causes(fault).last().map(ToString::to_string).unwrap_or_default();
        let registry = request.origin.name.clone();
        match causes(fault).find_map(|cause| cause.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(_)) => {
                Failure::Final(PullError::Untrusted { registry, reason })
            }
            // The server answered the handshake with something else than TLS.
            Some(rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType)) => {
                Failure::Final(PullError::NoTls { registry })
            }
            _ => Failure::Transient(PullError::Unreachable { registry, reason }),
        }
    }

    pub(super) fn stalled(&self, request: &Request<'_>) -> Failure {
        self.stalled_for(request, self.options.stall_timeout)
    }

    pub(super) fn stalled_for(&self, request: &Request<'_>, waited: Duration) -> Failure {
        let registry = request.origin.name.clone();
        let what = request.what.to_owned();
        Failure::Transient(PullError::Stalled { registry, what, waited })
    }
}

/// An error and its causes, outermost first, including those inside of an `io::Error`, which its `source` skips.
fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| match error.downcast_ref::<std::io::Error>() {
        Some(io) => io.get_ref().map(|inner| inner as &(dyn Error + 'static)),
        None => error.source(),
    })
}

/// A success, or what the answer says instead. `at_home`: it came from the registry itself, whose challenges count.
pub(super) async fn settled(response: Response, at_home: bool, origin: &Origin) -> Result<Response, Failure> {
    if response.status() == StatusCode::UNAUTHORIZED && at_home {
        return Err(Failure::Challenged(challenges(response.headers())));
    }
    if !response.status().is_success() {
        return Err(Failure::Refused(refusal::read(response).await));
    }
    if let Some(warning) = text(response.headers(), &WARNING) {
        // `299 - "..."`, to be told and never acted upon (OCI distribution 1.1, "Warnings").
        let said: String =
            warning.chars().filter(|character| !character.is_control()).take(MAX_WARNING).collect();
        tracing::warn!(registry = origin.name, "the registry warns: {said}");
    }
    Ok(response)
}

/// The values of `WWW-Authenticate` that may be looked at.
fn challenges(headers: &HeaderMap) -> Vec<String> {
    let values = headers.get_all(WWW_AUTHENTICATE).iter();
    values.filter_map(|value| value.to_str().ok()).take(8).map(str::to_owned).collect()
}

/// A header as text.
pub(super) fn text(headers: &HeaderMap, name: &HeaderName) -> Option<String> {
    headers.get(name).and_then(|value| value.to_str().ok()).map(str::to_owned)
}

/// Where an answer redirects to, if it does.
pub(super) fn redirect(
    origin: &Origin,
    method: &Method,
    response: &Response,
) -> Result<Option<Url>, &'static str> {
    let status = response.status();
    if !status.is_redirection() || status == StatusCode::NOT_MODIFIED {
        return Ok(None);
    }
    let keeps = [StatusCode::TEMPORARY_REDIRECT, StatusCode::PERMANENT_REDIRECT].contains(&status);
    if !keeps && !matches!(*method, Method::GET | Method::HEAD) {
        return Err("it redirects an upload with a status other than 307 or 308, which would drop the body");
    }
    let from = response.url();
    let location = text(response.headers(), &LOCATION);
    let url = location.and_then(|location| origin.resolve(from, &location));
    let url = url.ok_or("it redirects to an invalid URL")?;
    match is_protected(from, &url) {
        true => Ok(Some(url)),
        false => Err("it redirects to an insecure (plain HTTP) address"),
    }
}

/// Whether going on from one address to another gives up no TLS, and no other protocol than http begins.
pub(super) fn is_protected(from: &Url, to: &Url) -> bool {
    matches!((from.scheme(), to.scheme()), (_, "https") | ("http", "http"))
}
