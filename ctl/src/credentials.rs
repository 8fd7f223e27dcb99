//! This user's registry logins, as the API carries them. [`registry_credentials`] reads and writes them where Docker does.

use container_spec::image::DEFAULT_DOMAIN;
use proto::v1::RegistryAuth;
pub use registry_credentials::Storage as Place;
use registry_credentials::{Error, Interaction, Login, default_path, registry_host};

use crate::error::{CommandError, Kind};
use crate::output;

/// This user's `config.json`.
#[derive(Debug)]
pub struct DockerConfig(registry_credentials::DockerConfig);

/// This user's credentials for an image's registry. Without any, or when they cannot be read, the agent uses its own.
pub async fn for_image(image: &str) -> Option<RegistryAuth> {
    let registry = of_image(image);
    let found = find(&registry).await.unwrap_or_else(|error| {
        output::note(&format!("continuing without credentials for {registry}: {error}"));
        None
    });
    let Login { username, password, identity_token } = found?;
    Some(RegistryAuth { registry, username, password, identity_token })
}

async fn find(registry: &str) -> Result<Option<Login>, Error> {
    match registry_credentials::from_environment(registry) {
        Ok(None) => {}
        Err(error) => output::note(&format!("{error}; ignoring it")),
        found => return found,
    }
    let Some(path) = default_path() else { return Ok(None) };
    registry_credentials::DockerConfig::load(&path, Interaction::Interactive)?.find(registry).await
}

/// This user's credentials for a service to carry. Where there are none they are empty, which says just that.
pub async fn for_service(image: &str) -> RegistryAuth {
    let registry = of_image(image);
    for_image(image).await.unwrap_or_else(|| {
        output::note(&format!(
            "you are not logged in to {registry} (ctl login {registry}): the service carries no credentials for it"
        ));
        RegistryAuth { registry, ..RegistryAuth::default() }
    })
}

/// The registry in an image's name, by Docker's rule: what stands before the first slash, if it can be a host.
fn of_image(image: &str) -> String {
    registry_host(container_spec::image::registry(image)).to_owned()
}

/// A registry as people write it to log in: its host, perhaps as a URL.
pub fn registry(text: &str) -> Result<String, CommandError> {
    let host = registry_host(text);
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b':' | b'[' | b']');
    match host {
        "" => Ok(DEFAULT_DOMAIN.to_owned()),
        host if host.bytes().all(plain) && !host.starts_with(['.', '-', ':']) => Ok(host.to_owned()),
        _ => Err(CommandError::new(Kind::Usage, format!("{text:?} is not a registry"))
            .hint("write its host and port, for example registry.example:5000")),
    }
}

impl DockerConfig {
    /// Reads the file. A missing file counts as empty.
    pub fn load() -> Result<Self, CommandError> {
        let path = default_path().ok_or_else(|| {
            CommandError::new(Kind::Environment, "cannot locate the credentials file")
                .hint("set DOCKER_CONFIG or HOME")
        })?;
        let loaded = registry_credentials::DockerConfig::load(&path, Interaction::Interactive);
        loaded.map(Self).map_err(|error| failed(&error))
    }

    /// Stores credentials with the registry's helper, or in the file.
    pub async fn store(self, auth: &RegistryAuth) -> Result<Place, CommandError> {
        let RegistryAuth { registry, username, password, identity_token } = auth.clone();
        let login = Login { username, password, identity_token };
        self.0.store(&registry, &login).await.map_err(|error| failed(&error))
    }

    /// Erases the credentials for a registry, and returns whether there were any.
    pub async fn erase(self, registry: &str) -> Result<bool, CommandError> {
        self.0.erase(registry).await.map_err(|error| failed(&error))
    }
}

fn failed(error: &Error) -> CommandError {
    let failure = CommandError::new(Kind::Environment, error.to_string());
    match error {
        Error::Helper { .. } => {
            failure.hint("it is named in Docker's config.json as credsStore or credHelpers")
        }
        _ => failure,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registries_are_read_from_images_and_from_what_people_write() {
        for (image, expected) in [
            ("alpine", "docker.io"),
            ("library/alpine:3", "docker.io"),
            ("localhost/x", "localhost"),
            ("localhost:5000/x", "localhost:5000"),
            ("index.docker.io/x/y", "docker.io"),
            ("r.example/x@sha256:0", "r.example"),
        ] {
            assert_eq!(of_image(image), expected);
        }
        for (text, expected) in
            [("", "docker.io"), ("https://r.example/v2/", "r.example"), ("r:5000", "r:5000")]
        {
            assert_eq!(registry(text).unwrap(), expected);
        }
        for bad in ["a b", "-x", ":5000", "x\u{1b}"] {
            assert!(registry(bad).is_err(), "{bad}");
        }
    }
}
