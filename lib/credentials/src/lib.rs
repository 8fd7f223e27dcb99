//! Registry logins where Docker keeps them, so that `docker login` and `ctl login` serve each other: the variable
//! `DOCKER_AUTH_CONFIG` ([`from_environment`], which callers try first), and `config.json` with the credential helpers
//! that it names ([`DockerConfig`]).
//!
//! A registry is named by its host and port, Docker Hub by `docker.io`. Lookups match that name exactly. No error and no
//! `Debug` output contains a secret.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod auths;
mod config;
mod keychain;

use std::fmt;
use std::path::PathBuf;

pub use self::auths::{from_environment, registry_host};
pub use self::config::{DockerConfig, Storage, default_path};
pub use self::keychain::{HelperError, Interaction};

/// A user name with a password, or an identity token.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Login {
    /// May be empty if there is an identity token.
    pub username: String,
    /// May be empty if there is an identity token.
    pub password: String,
    /// An OAuth refresh token. If it is not empty, it is used instead of the password.
    pub identity_token: String,
}

impl Login {
    /// A login with a password.
    pub fn password(username: &str, password: &str) -> Self {
        Self { username: username.to_owned(), password: password.to_owned(), ..Self::default() }
    }
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("username", &self.username).finish_non_exhaustive()
    }
}

/// Why logins could not be read or stored.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// `DOCKER_AUTH_CONFIG` is set, but not to a JSON object.
    #[error("DOCKER_AUTH_CONFIG is not in the format of Docker's config.json")]
    Variable,
    /// The file exists and cannot be read.
    #[error("cannot read {}: {cause}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The system's reason.
        cause: std::io::Error,
    },
    /// The file is not a JSON object. The parser's message is left out because it may quote a secret.
    #[error("cannot read {}: line {line} is not valid in Docker's config.json", path.display())]
    Syntax {
        /// The file.
        path: PathBuf,
        /// Where the parser stopped.
        line: usize,
    },
    /// The file cannot be replaced.
    #[error("cannot write {}: {cause}", path.display())]
    Write {
        /// The file.
        path: PathBuf,
        /// The system's reason.
        cause: std::io::Error,
    },
    /// A credential helper failed.
    #[error("docker-credential-{:.40}: {cause}", name.escape_debug().to_string())]
    Helper {
        /// Its name in `credsStore` or `credHelpers`.
        name: String,
        /// How it failed.
        cause: HelperError,
    },
}
