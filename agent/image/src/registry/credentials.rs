//! Credentials for registries: those given with a request, or the host's own logins, which are read and never written.

use std::fmt;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use registry_credentials::{DockerConfig, Interaction, Login};

use crate::PullError;
use crate::content::Digest;

/// A user with a password, or a token that stands for both. Prints as nothing.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    secret: Secret,
}

#[derive(Clone, PartialEq, Eq)]
enum Secret {
    None,
    /// `user:password` in base64, as `Authorization: Basic` takes it.
    Basic(String),
    /// What a token service gave for both (Docker's identity token).
    Token(String),
    /// What the registry itself takes (Docker's registry token).
    Final(String),
}

impl Credentials {
    /// Nobody's, also where the host has a login of its own.
    pub const ANONYMOUS: Self = Self { secret: Secret::None };

    /// A user's password.
    pub fn password(user: &str, password: &str) -> Self {
        Self { secret: Secret::Basic(STANDARD.encode(format!("{user}:{password}"))) }
    }

    /// A token that a token service takes in place of user and password.
    pub fn identity_token(token: &str) -> Self {
        Self { secret: Secret::Token(token.to_owned()) }
    }

    /// A token that the registry itself takes.
    pub fn registry_token(token: &str) -> Self {
        Self { secret: Secret::Final(token.to_owned()) }
    }

    /// The value of `Authorization`; `None` for what only a token service takes.
    pub(super) fn header(&self) -> Option<String> {
        match &self.secret {
            Secret::Basic(encoded) => Some(format!("Basic {encoded}")),
            Secret::Final(token) => Some(format!("Bearer {token}")),
            Secret::Token(_) | Secret::None => None,
        }
    }

    /// The token for a token service, if it is one.
    pub(super) fn token(&self) -> Option<&str> {
        match &self.secret {
            Secret::Token(token) => Some(token),
            Secret::Basic(_) | Secret::Final(_) | Secret::None => None,
        }
    }

    /// Whether no token service has to be asked first.
    pub(super) fn is_final(&self) -> bool {
        matches!(self.secret, Secret::Final(_))
    }

    /// Tells users apart without being of use to anybody.
    pub(super) fn fingerprint(&self) -> String {
        let (Secret::Basic(text) | Secret::Token(text) | Secret::Final(text)) = &self.secret else {
            return String::new();
        };
        Digest::of(text.as_bytes()).to_string()
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials(..)")
    }
}

impl From<Login> for Credentials {
    fn from(login: Login) -> Self {
        match login.identity_token.as_str() {
            "" => Self::password(&login.username, &login.password),
            token => Self::identity_token(token),
        }
    }
}

/// This host's credentials for a registry, from `DOCKER_AUTH_CONFIG` or else from Docker's `config.json` at `path`.
pub(super) async fn find(path: Option<&Path>, registry: &str) -> Result<Option<Credentials>, PullError> {
    match registry_credentials::from_environment(registry) {
        Ok(Some(login)) => return Ok(Some(login.into())),
        Ok(None) => {}
        Err(error) => tracing::warn!("{error}; ignoring it"),
    }
    let Some(path) = path.map(Path::to_path_buf) else { return Ok(None) };
    let failed = |error: &dyn fmt::Display| PullError::Credentials { reason: error.to_string() };
    let loading = tokio::task::spawn_blocking(move || DockerConfig::load(&path, Interaction::Unattended));
    let config = loading.await.map_err(|error| failed(&error))?.map_err(|error| failed(&error))?;
    Ok(config.find(registry).await.map_err(|error| failed(&error))?.map(Credentials::from))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_token_is_preferred_to_a_password() {
        let login = Login::password("u", "p");
        assert_eq!(Credentials::from(login.clone()).header().as_deref(), Some("Basic dTpw"));
        let with_token = Login { identity_token: "t".into(), ..login };
        assert_eq!(Credentials::from(with_token), Credentials::identity_token("t"));
    }

    #[test]
    fn debug_output_has_no_secret() {
        assert_eq!(format!("{:?}", Credentials::password("user", "secret")), "Credentials(..)");
    }
}
