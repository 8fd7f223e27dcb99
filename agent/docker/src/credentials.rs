//! Credentials as Docker's clients send them: JSON in base64 in the header `X-Registry-Auth`, or the body of a login.
//! They are for the registry that they name and for none that a request happens to be about.

use std::collections::BTreeMap;

use agent_engine::image::{Credentials, Reference};
use axum::http::{HeaderMap, HeaderName};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use proto::v1::RegistryAuth;
use registry_credentials::registry_host;
use serde::{Deserialize, Deserializer};

use crate::error::ApiError;

const HEADER: HeaderName = HeaderName::from_static("x-registry-auth");
const BUILDS: HeaderName = HeaderName::from_static("x-registry-config");

#[derive(Default, Deserialize)]
#[serde(default)]
struct Sent {
    #[serde(deserialize_with = "or_null")]
    username: String,
    #[serde(deserialize_with = "or_null")]
    password: String,
    #[serde(deserialize_with = "or_null")]
    auth: String,
    #[serde(deserialize_with = "or_null")]
    serveraddress: String,
    #[serde(deserialize_with = "or_null")]
    identitytoken: String,
    #[serde(deserialize_with = "or_null")]
    registrytoken: String,
}

/// Reads `null` as an empty string, as Go does: bollard sends every field.
fn or_null<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

/// The credentials of a request, if they are for the image's registry. As with Docker, a malformed header counts as
/// none, so that public images can still be pulled.
pub(crate) fn of(headers: &HeaderMap, image: &Reference) -> Option<Credentials> {
    sent(headers, image)?.credentials()
}

/// The credentials of a request, for the cluster to store. A registry's bearer token is too short-lived for that.
pub(crate) fn for_cluster(headers: &HeaderMap, image: &Reference) -> Option<RegistryAuth> {
    let sent = sent(headers, image)?;
    let (username, password) = sent.login().unwrap_or_default();
    let registry = image.domain().to_owned();
    let identity_token = sent.identitytoken;
    match (identity_token.is_empty(), username.is_empty()) {
        (false, _) => Some(RegistryAuth { registry, identity_token, ..RegistryAuth::default() }),
        (true, false) => Some(RegistryAuth { registry, username, password, identity_token }),
        (true, true) => None,
    }
}

fn sent(headers: &HeaderMap, image: &Reference) -> Option<Sent> {
    let text = headers.get(HEADER)?.to_str().ok()?.trim().trim_end_matches('=');
    if text.is_empty() {
        return None;
    }
    let padded = format!("{text}{}", "=".repeat((4 - text.len() % 4) % 4));
    let bytes = URL_SAFE.decode(&padded).or_else(|_| STANDARD.decode(&padded)).ok()?;
    let Ok(sent) = serde_json::from_slice::<Option<Sent>>(&bytes) else {
        tracing::warn!(%image, "ignoring invalid credentials in X-Registry-Auth");
        return None;
    };
    let sent = sent?;
    let is_meant = sent.serveraddress.is_empty() || registry_host(&sent.serveraddress) == image.domain();
    is_meant.then_some(sent)
}

/// The credentials that a build comes with, by registry.
pub(crate) fn of_builds(headers: &HeaderMap) -> BTreeMap<String, Credentials> {
    let text = headers.get(BUILDS).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let bytes = URL_SAFE.decode(text).or_else(|_| STANDARD.decode(text)).unwrap_or_default();
    let sent: BTreeMap<String, Sent> = serde_json::from_slice(&bytes).unwrap_or_default();
    sent.into_iter()
        .filter_map(|(name, sent)| Some((registry_host(&name).to_owned(), sent.credentials()?)))
        .collect()
}

/// The registry and the credentials of a login.
pub(crate) fn of_login(body: &[u8]) -> Result<(String, Credentials), ApiError> {
    // The parser's message is left out: it may quote a secret.
    let sent: Sent = serde_json::from_slice(body)
        .map_err(|_| ApiError::BadRequest("the body is not a valid login request".to_owned()))?;
    let registry =
        if sent.serveraddress.is_empty() { "docker.io" } else { registry_host(&sent.serveraddress) };
    let named = format!("{registry}/x").parse::<Reference>();
    if !named.is_ok_and(|named| named.domain() == registry) {
        return Err(ApiError::BadRequest(format!("{registry:?} is not a registry")));
    }
    // Without a name it succeeds at a registry that asks for none.
    let anonymous = (!sent.serveraddress.is_empty()).then(|| Credentials::password("", ""));
    let missing = || ApiError::BadRequest("a login needs a username and a password".to_owned());
    Ok((registry.to_owned(), sent.credentials().or(anonymous).ok_or_else(missing)?))
}

impl Sent {
    fn credentials(&self) -> Option<Credentials> {
        if !self.identitytoken.is_empty() {
            return Some(Credentials::identity_token(&self.identitytoken));
        }
        if !self.registrytoken.is_empty() {
            return Some(Credentials::registry_token(&self.registrytoken));
        }
        self.login().map(|(user, password)| Credentials::password(&user, &password))
    }

    fn login(&self) -> Option<(String, String)> {
        if !self.username.is_empty() {
            return Some((self.username.clone(), self.password.clone()));
        }
        let plain = String::from_utf8(STANDARD.decode(&self.auth).ok()?).ok()?;
        plain.split_once(':').map(|(user, password)| (user.to_owned(), password.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(text: &str, image: &str) -> Option<Credentials> {
        let mut headers = HeaderMap::new();
        headers.insert(HEADER, URL_SAFE.encode(text).parse().unwrap());
        of(&headers, &image.parse().unwrap())
    }

    #[test]
    fn credentials_are_for_the_registry_that_they_name() {
        let user = Some(Credentials::password("u", "p?>~"));
        let text = r#"{"username":"u","password":"p?>~","serveraddress":"https://index.docker.io/v1/"}"#;
        assert_eq!(sent(text, "alpine"), user);
        assert_eq!(sent(text, "r.example/alpine"), None);
        assert_eq!(sent(r#"{"username":"u","password":"p?>~"}"#, "r.example/x"), user);
        assert_eq!(sent(r#"{"identitytoken":"t"}"#, "x"), Some(Credentials::identity_token("t")));
        let text = r#"{"registrytoken":"t"}"#;
        assert_eq!(sent(text, "x"), Some(Credentials::registry_token("t")));
        assert_eq!(sent("{}", "x"), None);
        assert_eq!(sent("null", "x"), None);
        // As bollard sends what it has, and what it has not.
        let rest = r#""email":null,"serveraddress":null,"identitytoken":null,"registrytoken":null"#;
        let text = format!(r#"{{"username":"u","password":"p?>~","auth":null,{rest}}}"#);
        assert_eq!(sent(&text, "r.example/x"), user);
        let text = format!(r#"{{"username":null,"password":null,"auth":null,{rest}}}"#);
        assert_eq!(sent(&text, "x"), None);
        assert_eq!(sent("secret", "x"), None);
        assert_eq!(of(&HeaderMap::new(), &"x".parse().unwrap()), None);
    }

    #[test]
    fn a_login_names_its_registry() {
        let (registry, _) =
            of_login(br#"{"username":"u","password":"p","serveraddress":"127.0.0.1:5000"}"#).unwrap();
        assert_eq!(registry, "127.0.0.1:5000");
        for bad in [&b"{}"[..], br#"{"username":"u","serveraddress":"../x"}"#, b"hunter2"] {
            assert!(!of_login(bad).unwrap_err().to_string().contains("hunter2"));
        }
    }
}
