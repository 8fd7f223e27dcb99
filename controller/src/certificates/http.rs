//! The HTTPS client for an ACME directory.

use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Limited};
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use reqwest::{Certificate, Client};

use crate::cause::root_cause;

/// How long one request may take.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The largest response, in bytes.
const MAX_RESPONSE: usize = 1 << 20;

/// Sends ACME's requests with reqwest.
pub(super) struct Https(Client);

impl Https {
    /// Trusts the CAs in `authorities` (PEM), or the system's if that is empty.
    pub(super) fn new(authorities: &str) -> Result<Self, String> {
        // reqwest takes the process's provider. An error means that there is one already.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let mut builder = Client::builder()
            .https_only(true)
            .redirect(reqwest::redirect::Policy::none())
            .timeout(TIMEOUT)
            .user_agent(concat!("roadstead/", env!("CARGO_PKG_VERSION")));
        if !authorities.is_empty() {
            let certificates = Certificate::from_pem_bundle(authorities.as_bytes()).unwrap_or_default();
            if certificates.is_empty() || authorities.contains("PRIVATE KEY") {
                return Err("expected certificates in PEM, and no private key".into());
            }
            builder = builder.tls_certs_only(certificates);
        }
        builder.build().map(Self).map_err(|error| root_cause(&error))
    }
}

/// Checks the CAs that an administrator gives for the directory.
///
/// # Errors
/// Why they cannot be used.
pub(crate) fn check_authorities(pem: &str) -> Result<(), String> {
    if pem.is_empty() { Ok(()) } else { Https::new(pem).map(drop) }
}

impl HttpClient for Https {
    fn request(
        &self,
        request: http::Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        let client = self.0.clone();
        Box::pin(async move {
            let (parts, body) = request.into_parts();
            let Ok(body) = body.collect().await;
            let url = parts.uri.to_string();
            let failed = |error: &dyn std::error::Error| {
                Error::Other(format!("cannot reach {url}: {}", root_cause(error)).into())
            };
            let request = client.request(parts.method, &url).headers(parts.headers).body(body.to_bytes());
            let response = request.send().await.map_err(|error| failed(&error))?;
            let (parts, body) = http::Response::<reqwest::Body>::from(response).into_parts();
            let body = Limited::new(body, MAX_RESPONSE).collect().await.map_err(|error| failed(&*error))?;
            Ok(BytesResponse { parts, body: Box::new(body.to_bytes()) })
        })
    }
}
