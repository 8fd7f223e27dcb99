//! Talks to OpenID Connect providers, and caches their endpoints and keys. Only issuers of the cluster are ever asked.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use controller_base::cause::root_cause;
use controller_core::access::claims::Claims;
use controller_core::object::sign_on::Issuer;
use http_body_util::{BodyExt as _, Limited};
use jsonwebtoken::jwk::Jwk;
use reqwest::{Certificate, Client, RequestBuilder, Url};
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::Instant;
use tonic::Status;

use super::token;

const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_RESPONSE_BYTES: usize = 1 << 20;
/// A key that its provider has withdrawn works no longer than this.
const MAX_AGE: Duration = Duration::from_secs(600);
/// Tokens with unknown keys have the keys fetched again at most this often.
const REFETCH_INTERVAL: Duration = Duration::from_secs(60);
/// How long a failure is the answer to all logins.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// What a provider publishes.
pub(super) struct Provider {
    pub(super) client: Client,
    /// Its discovery document.
    metadata: Value,
    keys: Vec<Jwk>,
}

struct Fetched {
    issuer: Issuer,
    at: Instant,
    provider: Result<Arc<Provider>, Status>,
}

/// The cache, by issuer.
#[derive(Default)]
pub(super) struct Providers(parking_lot::Mutex<BTreeMap<String, Arc<Mutex<Option<Fetched>>>>>);

impl Providers {
    pub(super) async fn get(&self, issuer: &Issuer) -> Result<Arc<Provider>, Status> {
        self.not_older_than(MAX_AGE, issuer).await
    }

    /// The claims of a valid token of this issuer.
    pub(super) async fn verify(
        &self,
        issuer: &Issuer,
        token: &str,
        audience: &str,
    ) -> Result<Claims, Status> {
        let key_id = token::header(token)?.kid;
        let mut provider = self.get(issuer).await?;
        if !provider.keys.iter().any(|key| key.common.key_id == key_id) {
            provider = self.not_older_than(REFETCH_INTERVAL, issuer).await?;
        }
        token::verify(token, &provider.keys, &issuer.url, audience)
    }

    async fn not_older_than(&self, age: Duration, issuer: &Issuer) -> Result<Arc<Provider>, Status> {
        let entry = Arc::clone(self.0.lock().entry(issuer.name.clone()).or_default());
        let mut entry = entry.lock().await;
        let is_fresh = |old: &&Fetched| {
            old.issuer == *issuer && old.at.elapsed() < if old.provider.is_ok() { age } else { RETRY_DELAY }
        };
        if let Some(fetched) = entry.as_ref().filter(is_fresh) {
            return fetched.provider.clone();
        }
        let provider = Provider::fetch(issuer).await.map(Arc::new);
        entry.insert(Fetched { issuer: issuer.clone(), at: Instant::now(), provider }).provider.clone()
    }
}

impl Provider {
    pub(super) async fn fetch(issuer: &Issuer) -> Result<Self, Status> {
        let client = client(issuer)?;
        let metadata =
            json(client.get(secure_url(&format!("{}/.well-known/openid-configuration", issuer.url))?))
                .await?;
        let stated = metadata["issuer"].as_str().unwrap_or_default();
        if stated.trim_end_matches('/') != issuer.url {
            return Err(Status::failed_precondition(format!(
                "the provider at {} calls itself {stated:.200?}; use that as its URL",
                issuer.url
            )));
        }
        let mut provider = Self { client, metadata, keys: Vec::new() };
        let set = json(provider.client.get(provider.endpoint("jwks_uri")?)).await?;
        // One key of an unknown kind must not spoil the others.
        let keys = set["keys"].as_array().into_iter().flatten().filter(|key| key["use"] != "enc");
        provider.keys = keys.filter_map(|key| serde_json::from_value(key.clone()).ok()).collect();
        Ok(provider)
    }

    pub(super) fn endpoint(&self, name: &str) -> Result<Url, Status> {
        secure_url(
            self.metadata[name]
                .as_str()
                .ok_or_else(|| Status::failed_precondition(format!("the provider names no {name}")))?,
        )
    }

    /// Whether a list of its discovery document has a value. `None` without that list.
    pub(super) fn offers(&self, list: &str, value: &str) -> Option<bool> {
        Some(self.metadata[list].as_array()?.iter().any(|offered| offered == value))
    }
}

/// Plain HTTP is only for a provider on the controller's own host.
fn secure_url(text: &str) -> Result<Url, Status> {
    let is_loopback = |host: &str| {
        host == "localhost"
            || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
    };
    let url = Url::parse(text).ok().filter(|url| {
        url.scheme() == "https" || url.scheme() == "http" && url.host_str().is_some_and(is_loopback)
    });
    url.ok_or_else(|| {
        Status::invalid_argument(format!("a provider's URL must begin with https://, unlike {text:.200?}"))
    })
}

fn client(issuer: &Issuer) -> Result<Client, Status> {
    tls_provider::install();
    let mut builder = Client::builder()
        .redirect(reqwest::redirect::Policy::none())
        .timeout(TIMEOUT)
        .user_agent("roadstead");
    if !issuer.ca.is_empty() {
        let certificates = Certificate::from_pem_bundle(issuer.ca.as_bytes()).unwrap_or_default();
        if certificates.is_empty() || issuer.ca.contains("PRIVATE KEY") {
            return Err(Status::invalid_argument("ca: expected certificates in PEM, and no private key"));
        }
        builder = builder.tls_certs_only(certificates);
    }
    builder.build().map_err(|error| {
        Status::failed_precondition(format!(
            "cannot set up TLS: {}; is the package ca-certificates installed?",
            root_cause(&error)
        ))
    })
}

/// Sends a request, and reads its response.
pub(super) async fn json(request: RequestBuilder) -> Result<Value, Status> {
    let down = |why: &dyn std::fmt::Display| {
        Status::unavailable(format!(
            "the controller cannot reach the login provider: {why}; bundles and open logins still work"
        ))
    };
    let response = request
        .header("accept", "application/json")
        .send()
        .await
        .map_err(|error| down(&root_cause(&error)))?;
    let status = response.status();
    let url = response.url().clone();
    let body = Limited::new(reqwest::Body::from(response), MAX_RESPONSE_BYTES)
        .collect()
        .await
        .map_err(|error| down(&error))?;
    let value: Value = serde_json::from_slice(&body.to_bytes()).unwrap_or_default();
    match value["error"].as_str() {
        _ if status.is_server_error() => Err(down(&status)),
        Some(error) => Err(refusal(error, value["error_description"].as_str().unwrap_or_default())),
        None if status.is_success() && value.is_object() => Ok(value),
        None => Err(Status::failed_precondition(format!(
            "{url} answers {status} without the expected JSON; check the issuer's URL"
        ))),
    }
}

/// An error of OAuth.
pub(super) fn refusal(error: &str, description: &str) -> Status {
    Status::unauthenticated(
        format!("the provider has refused the login: {error:.100} {description:.300}")
            .replace(char::is_control, " "),
    )
}
