//! The HTTPS client for an ACME directory. It reads the status and `Retry-After` of each answer, which the ACME library drops.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use controller_base::cause::root_cause;
use controller_base::clock::clock;
use controller_core::Timestamp;
use controller_core::routes::certificates::attempt::Fault;
use http::{Method, StatusCode, header};
use http_body_util::{BodyExt as _, Limited};
use instant_acme::{BodyWrapper, BytesResponse, HttpClient, Problem};
use parking_lot::Mutex;
use reqwest::{Certificate, Client};

use super::Error;

/// How long one request may take.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The largest response, in bytes.
const MAX_RESPONSE: usize = 1 << 20;

/// The error after which the library sends a request again by itself.
pub(super) const BAD_NONCE: &str = "urn:ietf:params:acme:error:badNonce";

/// Sends ACME's requests with reqwest; clones share their connections.
#[derive(Clone, Debug)]
pub(super) struct Https {
    client: Client,
    /// The `Retry-After` of the last response.
    retry_after: Arc<Mutex<Option<Duration>>>,
}

/// A request got no answer, or an error.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub(super) struct RequestError {
    text: String,
    status: Option<StatusCode>,
    /// The type of its problem document.
    problem: Option<String>,
    retry_after: Option<Duration>,
    /// Only a POST is about an account or an order.
    is_post: bool,
}

impl RequestError {
    pub(super) fn fault(&self) -> Fault {
        let Some(status) = self.status else { return Fault::Interrupted };
        let is_refusal = self.is_post
            && status.is_client_error()
            && !self.is_rate_limit()
            // Without a problem document it may be from a proxy in front of the directory.
            && (self.problem.is_some() || status == StatusCode::NOT_FOUND);
        match self.retry_after {
            Some(delay) => {
                Fault::RetryAfter { delay, is_for_all_hosts: !self.is_post || status.is_server_error() }
            }
            None if is_refusal => Fault::Refused,
            None => Fault::Interrupted,
        }
    }

    pub(super) fn is_rate_limit(&self) -> bool {
        self.status == Some(StatusCode::TOO_MANY_REQUESTS) || self.is("rateLimited")
    }

    pub(super) fn is_about_account(&self) -> bool {
        self.is("accountDoesNotExist") || self.is("unauthorized")
    }

    fn is(&self, name: &str) -> bool {
        self.problem.as_deref().and_then(|urn| urn.strip_prefix("urn:ietf:params:acme:error:")) == Some(name)
    }
}

/// The delay that a `Retry-After` header asks for: in seconds, or until a date.
fn delay(header: &str, now: Timestamp) -> Option<Duration> {
    if let Ok(seconds) = header.trim().parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(header.trim()).ok()?;
    Some(Timestamp(u64::try_from(date.as_millisecond()).ok()?).since(now))
}

impl Https {
    /// Trusts the CAs in `authorities` (PEM), or the system's if that is empty.
    pub(super) fn new(authorities: &str) -> Result<Self, Error> {
        tls_provider::install();
        let mut builder = Client::builder()
            .https_only(true)
            .redirect(reqwest::redirect::Policy::none())
            .timeout(TIMEOUT)
            .user_agent(concat!("roadstead/", env!("CARGO_PKG_VERSION")));
        if !authorities.is_empty() {
            let certificates = Certificate::from_pem_bundle(authorities.as_bytes()).unwrap_or_default();
            if certificates.is_empty() || authorities.contains("PRIVATE KEY") {
                return Err(Error::Other("expected certificates in PEM, and no private key".into()));
            }
            builder = builder.tls_certs_only(certificates);
        }
        let client = builder.build().map_err(|error| {
            let why = root_cause(&error);
            Error::Other(format!("cannot set up TLS: {why}; is the package ca-certificates installed?"))
        })?;
        Ok(Self { client, retry_after: Arc::default() })
    }

    /// The `Retry-After` of the last answer.
    pub(super) fn retry_after(&self) -> Option<Duration> {
        *self.retry_after.lock()
    }

    /// Fetches a JSON document that needs no account.
    pub(super) async fn get<T: serde::de::DeserializeOwned>(&self, url: &str) -> Result<T, Error> {
        let response = self.send(Method::GET, url, http::HeaderMap::new(), Bytes::new()).await?;
        serde_json::from_slice(response.body()).map_err(|error| Error::Answer(format!("{url}: {error}")))
    }

    async fn send(
        &self,
        method: Method,
        url: &str,
        headers: http::HeaderMap,
        body: Bytes,
    ) -> Result<http::Response<Bytes>, RequestError> {
        let is_post = method == Method::POST;
        let unanswered = |error: &dyn std::error::Error| {
            let text = format!("cannot reach {url}: {}", root_cause(error));
            RequestError { text, status: None, problem: None, retry_after: None, is_post }
        };
        *self.retry_after.lock() = None;
        let request = self.client.request(method, url).headers(headers).body(body);
        let response = request.send().await.map_err(|error| unanswered(&error))?;
        let (parts, body) = http::Response::<reqwest::Body>::from(response).into_parts();
        let body = Limited::new(body, MAX_RESPONSE).collect().await.map_err(|error| unanswered(&*error))?;
        let body = body.to_bytes();
        let retry_after = parts.headers.get(header::RETRY_AFTER);
        let retry_after = retry_after.and_then(|value| delay(value.to_str().ok()?, clock()));
        *self.retry_after.lock() = retry_after;
        let status = parts.status;
        let problem = serde_json::from_slice::<Problem>(&body).ok();
        let kind = problem.as_ref().and_then(|problem| problem.r#type.clone());
        if status.is_success() || status == StatusCode::BAD_REQUEST && kind.as_deref() == Some(BAD_NONCE) {
            return Ok(http::Response::from_parts(parts, body));
        }
        let detail = problem.and_then(|problem| problem.detail).map(|detail| format!(": {detail}"));
        let text = format!("{url} answered {status}{}", detail.unwrap_or_default());
        Err(RequestError { text, status: Some(status), problem: kind, retry_after, is_post })
    }
}

/// Checks the CAs that an administrator gives for the directory.
///
/// # Errors
/// Why they cannot be used.
pub(crate) fn check_authorities(pem: &str) -> Result<(), String> {
    if pem.is_empty() { Ok(()) } else { Https::new(pem).map(drop).map_err(|error| error.to_string()) }
}

impl HttpClient for Https {
    fn request(
        &self,
        request: http::Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, instant_acme::Error>> + Send>> {
        let https = self.clone();
        Box::pin(async move {
            let (parts, body) = request.into_parts();
            let Ok(body) = body.collect().await;
            let response =
                https.send(parts.method, &parts.uri.to_string(), parts.headers, body.to_bytes()).await;
            let (parts, body) =
                response.map_err(|error| instant_acme::Error::Other(error.into()))?.into_parts();
            Ok(BytesResponse { parts, body: Box::new(body) })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_read_as_seconds_or_as_a_date() {
        let now = Timestamp(1_445_412_000_000);
        let headers =
            ["120", "Wed, 21 Oct 2015 07:28:00 GMT", "Thu, 01 Jan 2015 00:00:00 GMT", "-1", "soon", ""];
        assert_eq!(
            headers.map(|header| delay(header, now).map(|delay| delay.as_secs())),
            [Some(120), Some(480), Some(0), None, None, None]
        );
    }
}
