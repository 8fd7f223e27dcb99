//! The `auths` object, which `config.json` and `DOCKER_AUTH_CONFIG` share: its keys and its entries.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use container_spec::image::DEFAULT_DOMAIN;
use serde_json::{Map, Value, json};

use crate::{Error, Login};

/// The key of Docker Hub in `auths` and for credential helpers.
const HUB_KEY: &str = "https://index.docker.io/v1/";

/// The registry that a key or a login address names. Old clients write URLs, and Docker Hub has several host names.
pub fn registry_host(address: &str) -> &str {
    let bare =
        address.strip_prefix("https://").or_else(|| address.strip_prefix("http://")).unwrap_or(address);
    match bare.split('/').next().unwrap_or_default() {
        "index.docker.io" | "registry-1.docker.io" => DEFAULT_DOMAIN,
        host => host,
    }
}

/// The login for a registry in `DOCKER_AUTH_CONFIG`, which CI jobs set instead of writing a file.
///
/// # Errors
/// When the variable is set to something else than a JSON object. Docker warns and goes on with the file.
pub fn from_environment(registry: &str) -> Result<Option<Login>, Error> {
    from_variable(&std::env::var("DOCKER_AUTH_CONFIG").unwrap_or_default(), registry)
}

fn from_variable(text: &str, registry: &str) -> Result<Option<Login>, Error> {
    if text.trim().is_empty() {
        return Ok(None);
    }
    let config = serde_json::from_str(text).map_err(|_| Error::Variable)?;
    Ok(find(&config, registry))
}

/// The key that Docker stores a registry's login under.
pub(crate) fn key(registry: &str) -> &str {
    if registry == DEFAULT_DOMAIN { HUB_KEY } else { registry }
}

/// A registry's value in an object whose keys are registries, such as `auths` or `credHelpers`.
pub(crate) fn lookup<'a>(object: Option<&'a Value>, registry: &str) -> Option<&'a Value> {
    object?.as_object()?.iter().find(|(key, _)| registry_host(key) == registry).map(|(_, value)| value)
}

/// The login for a registry in the `auths` of a configuration.
pub(crate) fn find(config: &Map<String, Value>, registry: &str) -> Option<Login> {
    let entry = lookup(config.get("auths"), registry)?;
    let field = |name: &str| entry.get(name).and_then(Value::as_str).unwrap_or_default();
    let decoded = STANDARD.decode(field("auth").trim()).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    let mut login = match decoded.as_deref().and_then(|text| text.split_once(':')) {
        Some((username, password)) => Login::password(username, password.trim_end_matches('\0')),
        None => Login::password(field("username"), field("password")),
    };
    login.identity_token = field("identitytoken").to_owned();
    (!login.username.is_empty() || !login.identity_token.is_empty()).then_some(login)
}

/// A login as an entry of `auths`.
pub(crate) fn entry(login: &Login) -> Value {
    let mut entry = json!({ "auth": STANDARD.encode(format!("{}:{}", login.username, login.password)) });
    if !login.identity_token.is_empty() {
        entry["identitytoken"] = login.identity_token.as_str().into();
    }
    entry
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_is_found_for_exactly_its_registry() {
        let text = r#"{"auths":{
            "https://index.docker.io/v1/":{"auth":"dTpw","identitytoken":null},
            "localhost:5000":{"username":"a","password":"b"},
            "token.example":{"identitytoken":"t"},
            "empty.example":{},
            "garbled.example":{"auth":"?"}}}"#;
        let find = |registry| from_variable(text, registry).unwrap();
        assert_eq!(find("docker.io"), Some(Login::password("u", "p")));
        assert_eq!(find("localhost:5000"), Some(Login::password("a", "b")));
        assert_eq!(find("token.example"), Some(Login { identity_token: "t".into(), ..Login::default() }));
        for other in ["localhost", "localhost:50000", "empty.example", "garbled.example", "evil.docker.io"] {
            assert_eq!(find(other), None, "{other}");
        }
    }

    #[test]
    fn an_empty_variable_has_no_logins_and_a_malformed_one_is_an_error() {
        for empty in ["", " ", "{}", r#"{"auths":null}"#] {
            assert_eq!(from_variable(empty, "docker.io").unwrap(), None);
        }
        assert!(matches!(from_variable("dTpw", "docker.io"), Err(Error::Variable)));
    }

    #[test]
    fn debug_output_has_no_secret() {
        let login = Login { identity_token: "hunter2".into(), ..Login::password("u", "hunter2") };
        assert!(!format!("{login:?}").contains("hunter2"));
    }
}
