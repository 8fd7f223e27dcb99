//! Answers challenges: exchanges credentials, or nothing, for a token that reads or writes one repository.
//!
//! A registry can name any realm. It has to be https, or on the very host of a registry that is itself spoken to in plain
//! http. Credentials go to whatever realm a registry names over TLS, as with Docker, containerd and podman: many a
//! registry has its token service elsewhere. One that is spoken to without TLS could be anybody; then they go to its own
//! host and to those that are listed for it (`token_hosts`), and another realm is asked anonymously. Only the registry's
//! own answers count, not those of hosts that it redirects to, and realms are not followed when they redirect.

use std::time::Duration;

use bytes::Bytes;
use reqwest::{Method, Url};
use serde::Deserialize;
use serde_json::Value;

use super::RegistryOptions;
use super::challenge::{self, Challenge};
use super::credentials::{self, Credentials};
use super::origin::Target;
use super::refusal;
use super::retry::Failure;
use super::tokens::Authorization;
use super::transport::{Request, Transport};
use crate::PullError;

/// Longest answer of a realm, in bytes.
const MAX_ANSWER: u64 = 64 << 10;
/// What a token is good for when its service does not say, and the least that it is good for, in seconds
/// (<https://distribution.github.io/distribution/spec/auth/token/>, `expires_in`).
const LIFE: u64 = 60;

#[derive(Deserialize)]
struct Answer {
    token: Option<String>,
    access_token: Option<String>,
    /// Seconds, which some write as text.
    #[serde(default)]
    expires_in: Value,
}

/// The `Authorization` that answers a challenge; `None` when we have nothing to answer with.
pub(super) async fn answer(
    transport: &Transport,
    request: &Request<'_>,
    target: &Target,
    headers: &[String],
) -> Result<Option<Authorization>, Failure> {
    let name = &target.origin.name;
    let (credentials, fault) = match &target.login {
        Some(login) => (Some(login.clone()).filter(|login| *login != Credentials::ANONYMOUS), None),
        None => match credentials::find(transport.options.docker_config.as_deref(), name).await {
            Ok(found) => (found, None),
            // What is public can be had all the same.
            Err(fault) => (None, Some(fault)),
        },
    };
    if let Some(fault) = &fault {
        tracing::warn!(registry = name, %fault, "continuing without a login");
    }
    match (with(transport, request, target, headers, credentials).await, fault) {
        (Ok(None) | Err(Failure::Final(PullError::Denied { .. })), Some(fault)) => Err(Failure::Final(fault)),
        (outcome, _) => outcome,
    }
}

async fn with(
    transport: &Transport,
    request: &Request<'_>,
    target: &Target,
    headers: &[String],
    credentials: Option<Credentials>,
) -> Result<Option<Authorization>, Failure> {
    let own = credentials.as_ref().and_then(Credentials::header);
    let own = own.map(|header| Authorization::of(header, credentials.as_ref(), None));
    let (realm, service) = match challenge::best(headers) {
        Some(Challenge::Bearer { .. }) if credentials.as_ref().is_some_and(Credentials::is_final) => {
            return Ok(own);
        }
        Some(Challenge::Bearer { realm, service }) => (checked_realm(&realm, request)?, service),
        Some(Challenge::Basic) => return Ok(own),
        None => return Ok(None),
    };
    let trusted = may_know(&realm, request, &transport.options);
    let shown = credentials.as_ref().filter(|_| trusted);
    match ask(transport, request, target, &realm, service.as_deref(), shown).await {
        Err(Failure::Final(PullError::Denied { registry, .. })) if credentials.is_some() && !trusted => {
            let realm = realm.host_str().unwrap_or_default().to_owned();
            Err(Failure::Final(PullError::Realm { registry, realm }))
        }
        outcome => {
            outcome.map(|(header, life)| Some(Authorization::of(header, credentials.as_ref(), Some(life))))
        }
    }
}

/// Asks a token service; answers a header, and how long it is good for.
async fn ask(
    transport: &Transport,
    request: &Request<'_>,
    target: &Target,
    realm: &Url,
    service: Option<&str>,
    credentials: Option<&Credentials>,
) -> Result<(String, Duration), Failure> {
    let mut url = realm.clone();
    let mut asking =
        Request { accept: Some("application/json"), ..Request::get(request.origin, "", request.what) };
    let scopes = target.scopes();
    if let Some(token) = credentials.and_then(Credentials::token) {
        // RFC 6749, 6: the token goes in the body, where no log of URLs has it.
        let mut form = url.clone();
        let fields = [("grant_type", "refresh_token"), ("refresh_token", token), ("client_id", "roadstead")];
        form.query_pairs_mut().clear().extend_pairs(fields);
        form.query_pairs_mut().append_pair("service", service.unwrap_or_default());
        form.query_pairs_mut().append_pair("scope", &scopes.join(" "));
        let form = form.query().unwrap_or_default().to_owned();
        asking.method = Method::POST;
        asking.body = Some(("application/x-www-form-urlencoded", Bytes::from(form)));
    } else {
        let mut query = url.query_pairs_mut();
        query.extend_pairs(service.map(|service| ("service", service)));
        query.extend_pairs(scopes.iter().map(|scope| ("scope", scope)));
    }
    let header = credentials.and_then(Credentials::header);
    let response = transport.send_once(&url, header.as_deref(), &asking).await?;
    let status = response.status();
    if !status.is_success() {
        let what =
            format!("a token for {}", if target.repository.is_empty() { "it" } else { &target.repository });
        let refusal = refusal::read(response).await;
        let denied = status.is_client_error() && !refusal.is_limit();
        let failure = if denied { Failure::Challenged(Vec::new()) } else { Failure::Refused(refusal) };
        return Err(failure.explained(request.origin, &what));
    }
    let bytes = transport.read_all(response, MAX_ANSWER, request).await?;
    let token = serde_json::from_slice(&bytes).ok().and_then(Answer::token);
    let (token, life) =
        token.ok_or_else(|| Failure::Final(request.unacceptable("its token service sent no token")))?;
    Ok((format!("Bearer {token}"), life))
}

impl Answer {
    /// The token, if it can be a header, and how long we take it to be good: a little less than it is.
    fn token(self) -> Option<(String, Duration)> {
        let usable = |token: &String| !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic());
        let seconds = match &self.expires_in {
            Value::Number(number) => number.as_u64(),
            Value::String(text) => text.trim().parse().ok(),
            _ => None,
        };
        let life = Duration::from_secs(seconds.unwrap_or(LIFE).max(LIFE)) * 9 / 10;
        let token = self.token.filter(|token| !token.is_empty()).or(self.access_token);
        Some((token.filter(usable)?, life))
    }
}

fn checked_realm(realm: &str, request: &Request<'_>) -> Result<Url, Failure> {
    let refuse = |reason: &str| Failure::Final(request.unacceptable(reason));
    let url = Url::parse(realm).map_err(|_| refuse("its token service is not a URL"))?;
    let own = Url::parse(&request.origin.base).map_err(|_| refuse("its name is not valid in a URL"))?;
    if !url.username().is_empty() || url.password().is_some() {
        return Err(refuse("its token service's URL contains a username"));
    }
    let plain_but_own = url.scheme() == "http" && own.scheme() == "http" && url.host_str() == own.host_str();
    if url.scheme() == "https" || plain_but_own {
        Ok(url)
    } else {
        Err(refuse("its token service is neither https nor on the registry's own host"))
    }
}

/// Whether a realm may see the credentials that are for the registry.
fn may_know(realm: &Url, request: &Request<'_>, options: &RegistryOptions) -> bool {
    let Ok(own) = Url::parse(&request.origin.base) else { return false };
    let listed = options.settings.of(&request.origin.name).token_hosts;
    own.scheme() == "https"
        || own.host_str() == realm.host_str()
        || listed.iter().any(|host| Some(host.as_str()) == realm.host_str())
}

#[cfg(test)]
mod tests {
    use super::super::origin::Origin;
    use super::*;

    fn judge(base: &str, realm: &str) -> (bool, bool) {
        let name = base.split_once("://").map(|(_, name)| name.to_owned()).unwrap();
        let origin = Origin { name, base: base.into() };
        let request = Request::get(&origin, "/", "manifest");
        match checked_realm(realm, &request) {
            Ok(url) => (true, may_know(&url, &request, &RegistryOptions::default())),
            Err(_) => (false, false),
        }
    }

    #[test]
    fn realms_are_accepted_and_trusted_by_the_rules() {
        for (base, realm, accepted, trusted) in [
            ("https://registry-1.docker.io", "https://auth.docker.io/token", true, true),
            ("https://ghcr.io", "https://ghcr.io/token", true, true),
            // A GitLab of one's own: https://docs.gitlab.com/administration/packages/container_registry/
            ("https://registry.example.com", "https://gitlab.example.com/jwt/auth", true, true),
            ("https://ghcr.io", "https://user:word@ghcr.io/token", false, false),
            ("https://ghcr.io", "http://ghcr.io/token", false, false),
            ("http://localhost:5000", "http://localhost:5001/token", true, true),
            ("http://localhost:5000", "https://login.example/token", true, false),
            ("http://localhost:5000", "http://evil.example/token", false, false),
            ("http://localhost:5000", "file:///etc/passwd", false, false),
            ("http://localhost:5000", "nonsense", false, false),
        ] {
            assert_eq!(judge(base, realm), (accepted, trusted), "{base} {realm}");
        }
    }

    #[test]
    fn tokens_are_good_for_as_long_as_their_service_says() {
        let read = |text: &str| serde_json::from_str::<Answer>(text).ok().and_then(Answer::token);
        let seconds = |text: &str| read(text).map(|(_, life)| life.as_secs());
        assert_eq!(seconds(r#"{"token":"t","expires_in":300}"#), Some(270));
        assert_eq!(seconds(r#"{"token":"t","expires_in":"3600"}"#), Some(3240));
        // Absent, and less than the specification allows.
        assert_eq!(seconds(r#"{"access_token":"t"}"#), Some(54));
        assert_eq!(seconds(r#"{"token":"","access_token":"t","expires_in":0}"#), Some(54));
        assert_eq!(read(r#"{"token":"a b"}"#), None);
        assert_eq!(read(r#"{"token":null}"#), None);
    }
}
